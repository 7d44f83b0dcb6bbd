"""The input of one build, and its forms as a tar, as a directory and as JSON."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import io
import json
import os
import posixpath
import tarfile
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Literal

Builder = Literal["buildkit", "classic"]
# One time for all files: a cache key leaves times out, so other times would depend on the order of cases.
MTIME = 1_000_000_000
XATTRS = {
    "user.note": b"hello",
    # cap_net_bind_service=ep
    "security.capability": bytes.fromhex("0100000200040000000000000000000000000000"),
}
TAR_TYPES = {"dir": tarfile.DIRTYPE, "symlink": tarfile.SYMTYPE, "hardlink": tarfile.LNKTYPE}


@dataclass(frozen=True)
class Entry:
    path: str
    # "file", "archive" or a key of TAR_TYPES.
    kind: str = "file"
    mode: int = 0o644
    uid: int = 0
    gid: int = 0
    # The content of a file, or the target of a link.
    data: str = ""
    # A key of XATTRS.
    xattr: str = ""
    members: tuple[Entry, ...] = ()

    def content(self) -> bytes:
        if self.kind != "archive":
            return self.data.encode()
        packed = pack(self.members)
        if self.path.endswith("gz"):
            # Level 0 and a fixed OS byte give the same bytes with every zlib and Python.
            stored = gzip.compress(packed, compresslevel=0, mtime=0)
            return stored[:8] + b"\0\3" + stored[10:]
        return bz2.compress(packed) if self.path.endswith("bz2") else packed

    def describe(self) -> str:
        members = f"[{'; '.join(member.describe() for member in self.members)}]" if self.members else ""
        data = repr(self.data) if self.data else ""
        words = (self.path, self.kind, f"{self.mode:04o} {self.uid}:{self.gid}", data, self.xattr, members)
        return " ".join(filter(None, words))


@dataclass(frozen=True)
class Case:
    instructions: tuple[str, ...]
    files: tuple[Entry, ...] = ()
    # Options of `docker build`, each as `--name=value`.
    options: tuple[str, ...] = ()
    builders: tuple[Builder, ...] = ("buildkit",)

    @property
    def dockerfile(self) -> str:
        return "".join(f"{instruction}\n" for instruction in self.instructions)

    def context(self) -> tuple[Entry, ...]:
        return (Entry("Dockerfile", data=self.dockerfile), *self.files)

    def values(self, option: str) -> list[str]:
        return [given.partition("=")[2] for given in self.options if given.startswith(f"--{option}=")]

    def fingerprint(self) -> str:
        text = json.dumps([self.instructions, [asdict(entry) for entry in self.files], self.options])
        return hashlib.sha256(text.encode()).hexdigest()[:20]

    def describe(self) -> str:
        notes = [*self.options, *(entry.describe() for entry in self.files)]
        return self.dockerfile + "".join(f"#: {note}\n" for note in notes)

    def to_json(self) -> dict[str, Any]:
        return asdict(self, dict_factory=lambda fields: {name: value for name, value in fields if value or name == "mode"})

    @staticmethod
    def from_json(fields: dict[str, Any]) -> Case:
        def entries(listed: list[dict[str, Any]]) -> tuple[Entry, ...]:
            return tuple(Entry(**{**entry, "members": entries(entry.get("members", []))}) for entry in listed)

        options, builders = tuple(fields.get("options", ())), tuple(fields["builders"])
        return Case(tuple(fields["instructions"]), entries(fields.get("files", [])), options, builders)


def without_orphans(entries: Iterable[Entry]) -> list[Entry]:
    """Leaves out hard links whose target was removed by shrinking."""
    listed = list(entries)
    paths = {entry.path for entry in listed}
    return [entry for entry in listed if entry.kind != "hardlink" or entry.data in paths]


def pack(entries: Iterable[Entry]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for entry in without_orphans(entries):
            header = tarfile.TarInfo(entry.path)
            header.type = TAR_TYPES.get(entry.kind, tarfile.REGTYPE)
            header.mode, header.uid, header.gid, header.mtime = entry.mode, entry.uid, entry.gid, MTIME
            content = entry.content() if header.isreg() else b""
            header.size, header.linkname = len(content), "" if header.isreg() else entry.data
            if entry.xattr:
                header.pax_headers = {f"SCHILY.xattr.{entry.xattr}": XATTRS[entry.xattr].decode()}
            archive.addfile(header, io.BytesIO(content))
    return packed.getvalue()


def write(entries: Iterable[Entry], directory: Path) -> None:
    """Creates the entries in an empty directory. No generated entry is below a symbolic link."""
    listed = without_orphans(entries)
    for entry in listed:
        path = directory / entry.path
        path.parent.mkdir(parents=True, exist_ok=True)
        if entry.kind == "hardlink":
            os.link(directory / entry.data, path)
            continue
        if entry.kind == "dir":
            path.mkdir(exist_ok=True)
        elif entry.kind == "symlink":
            path.symlink_to(entry.data)
        else:
            path.write_bytes(entry.content())
        os.lchown(path, entry.uid, entry.gid)
        if entry.kind != "symlink":
            path.chmod(entry.mode)
        if entry.xattr:
            os.setxattr(path, entry.xattr, XATTRS[entry.xattr])
    for name in {*(entry.path for entry in listed), *(posixpath.dirname(entry.path) for entry in listed)}:
        os.utime(directory / name, (MTIME, MTIME), follow_symlinks=False)
