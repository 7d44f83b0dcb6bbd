"""Images and archives that calls upload. Their names are below `.test`, which no registry has, and nothing pulls or pushes."""

import functools
import hashlib
import io
import json
import tarfile
from pathlib import Path

from .sequence import Json

BASE = "calls.test/base:1"
PROGRAMS = ["sh", "sleep", "true", "env", "id", "pwd", "cat", "ls", "hostname", "grep", "touch", "stat", "echo"]
MTIME = 1_600_000_000

# Name (a directory ends in a slash), content or link target, mode, owner.
Entry = tuple[str, bytes | str, int, int]


def archive(entries: list[Entry], salt: str = "") -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        for name, content, mode, owner in entries:
            info = tarfile.TarInfo(name)
            info.mode, info.uid, info.gid, info.mtime = mode, owner, owner, MTIME
            info.uname = salt
            if isinstance(content, str):
                info.type, info.linkname = tarfile.SYMTYPE, content
            elif name.endswith("/"):
                info.type = tarfile.DIRTYPE
            else:
                info.size = len(content)
            tar.addfile(info, io.BytesIO(content) if isinstance(content, bytes) else None)
    return out.getvalue()


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def image(tags: list[str], year: int, layers: list[bytes], config: Json, architecture: str = "amd64") -> tuple[str, bytes]:
    """Returns the ID and the archive for `docker load`."""
    created = f"{year}-01-02T03:04:05Z"
    history: list[Json] = [{"created": created, "created_by": f"layer {n}"} for n in range(len(layers))]
    history.append({"created": created, "created_by": "config", "comment": "last step", "empty_layer": True})
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest(layer)}" for layer in layers]}
    top = {
        "architecture": architecture,
        "os": "linux",
        "created": created,
        "config": config,
        "rootfs": rootfs,
        "history": history,
    }
    text = json.dumps(top).encode()
    names = [f"{digest(layer)}/layer.tar" for layer in layers]
    manifest = [{"Config": f"{digest(text)}.json", "RepoTags": tags or None, "Layers": names}]
    files = {
        **dict(zip(names, layers, strict=True)),
        f"{digest(text)}.json": text,
        "manifest.json": json.dumps(manifest).encode(),
    }
    return digest(text), archive([(name, content, 0o644, 0) for name, content in files.items()])


DATA: list[Entry] = [
    ("data/", b"", 0o750, 1000),
    ("data/file", b"content\n", 0o640, 1000),
    ("data/sub/", b"", 0o755, 0),
    ("etc/", b"", 0o755, 0),
    ("etc/group", b"root:x:0:\napp:x:1000:\nstaff:x:50:app\n", 0o644, 0),
    ("etc/passwd", b"root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n", 0o644, 0),
    ("link", "data", 0o777, 0),
    ("dangling", "/nowhere", 0o777, 0),
    ("tmp/", b"", 0o1777, 0),
]


@functools.cache
def base() -> tuple[str, bytes]:
    programs: list[Entry] = [("bin/", b"", 0o755, 0), ("bin/busybox", Path("/bin/busybox").read_bytes(), 0o755, 0)]
    programs += [(f"bin/{name}", "busybox", 0o777, 0) for name in PROGRAMS]
    return image([BASE], 2019, [archive(programs + DATA)], {"Env": ["PATH=/bin"], "Cmd": ["sleep", "1000"]})


def images(salt: str) -> dict[str, tuple[str, bytes]]:
    """The salt gives each sequence layers of its own: the reference leaks some, and would not report their removal again."""
    data, more = archive(DATA, salt), archive([("more", b"more\n", 0o644, 0)], salt)
    rich = {
        "User": "app",
        "Env": ["PATH=/bin", "A=image", "B=image"],
        "Entrypoint": ["/entry"],
        "Cmd": ["serve"],
        "WorkingDir": "/data",
        "ExposedPorts": {"80/tcp": {}, "53/udp": {}},
        "Volumes": {"/data": {}},
        "Labels": {"team": "a", "tier": "image"},
        "StopSignal": "SIGQUIT",
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 3_600_000_000_000, "Retries": 2},
        "OnBuild": ["RUN true"],
        "Shell": ["/bin/sh", "-ec"],
    }
    return {
        "base": base(),
        "plain": image(["calls.test/plain:latest"], 2020, [data], {"Cmd": ["run"]}),
        "rich": image(["calls.test/rich:1", "calls.test/rich:2"], 2021, [data, more], rich),
        "untagged": image([], 2022, [more], {"Labels": {"team": "b"}}),
        "arm": image(["calls.test/plain:arm"], 2023, [data], {"Cmd": ["run"]}, "arm64"),
        "newer": image(["calls.test/plain:latest"], 2024, [data, more], {"Entrypoint": ["run"], "Labels": {"team": "b"}}),
    }


def uploads(salt: str) -> dict[str, bytes]:
    return {
        "rootfs": archive(DATA, salt),
        "file": archive([("new", b"new\n", 0o600, 1234)], salt),
        "tree": archive([("dir/", b"", 0o700, 7), ("dir/a", b"a", 0o4755, 7), ("dir/l", "a", 0o777, 0)]),
        "file-over-directory": archive([("sub", b"x", 0o644, 0)]),
        "directory-over-file": archive([("file/", b"", 0o755, 0)]),
        "no-entries": archive([]),
        "garbage": b"this is not an archive\n" * 40,
    }
