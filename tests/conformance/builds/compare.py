#!/usr/bin/env python3
"""Builds the Dockerfiles of this folder on an engine and compares images with those of the reference engine.

    compare.py record unix:///run/docker.sock          writes recorded.txt, through `docker build`
    compare.py record-classic unix:///run/docker.sock  writes recorded-classic.txt, through DOCKER_BUILDKIT=0
    compare.py buildkit|classic unix:///run/docker.sock [NAME...]   prints what is different, and fails if something is

The first door needs docker's buildx plugin; the other is that of DOCKER_BUILDKIT=0 and of SDKs. A Dockerfile's last lines
may be `#: OPTION` of docker build, or `#: ignore LINE` for .dockerignore.

The reference's classic builder lacks BuildKit's extensions, and ours has them. For a Dockerfile that uses one, our classic builder
must give the files that BuildKit gives.
"""

from __future__ import annotations

import bz2
import gzip
import hashlib
import http.client
import io
import json
import lzma
import os
import re
import socket
import stat
import subprocess
import sys
import tarfile
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Iterator
from urllib.parse import urlencode

HERE = Path(__file__).parent
RECORDED = {"buildkit": HERE / "recorded.txt", "classic": HERE / "recorded-classic.txt"}
EXTENSIONS = re.compile(r"<<|--(mount|chmod|link|parents|exclude|unpack|network|security)\b|(BUILD|TARGET)(PLATFORM|OS|ARCH)")
DIFFERENCES = HERE.parent / "DIFFERENCES.md"
BASE = "base"
# As the tests make it; see tests/harness/src/image.rs.
BUSYBOX = Path(tempfile.gettempdir()) / "shoal-test-busybox-1.tar"
# What engines put into every container.
MOUNTED = ("dev", "proc", "sys", ".dockerenv", "etc/hosts", "etc/hostname", "etc/resolv.conf", "etc/mtab")

FILES: dict[str, tuple[int, str]] = {
    "a.txt": (0o644, "a\n"),
    "b.txt": (0o644, "b\n"),
    "h1": (0o644, "linked\n"),
    "run.sh": (0o755, "#!/bin/sh\necho run\n"),
    "secret.txt": (0o600, "s\n"),
    "top.md": (0o644, "# top\n"),
    "dir/s.txt": (0o644, "s\n"),
    "dir/t.md": (0o664, "t\n"),
    "dir/sub/u.txt": (0o640, "u\n"),
    "dir/sub/v.md": (0o644, "v\n"),
    "links/file": (0o644, "f\n"),
    "node_modules/x/i.js": (0o644, "1\n"),
    "sp ace/x y.txt": (0o644, "blank\n"),
    "src/main.c": (0o644, "m\n"),
    "src/lib/l.c": (0o644, "l\n"),
}
LINKS = {"lk": "dir", "dir/sl": "s.txt", "links/in": "file", "links/abs": "/etc/passwd", "links/gone": "nowhere"}
DIRECTORIES = {"dir": 0o700, "dir/sub": 0o750, "empty": 0o755}
TIME = 1_000_000_000


class Engine:
    """Docker's API on a Unix socket."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.path = url.removeprefix("unix://")

    def call(self, method: str, path: str, body: bytes | None = None, kind: str = "application/json") -> bytes:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(self.path)
        headers = {"Content-Type": kind} if body is not None else {}
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        data = answer.read()
        connection.close()
        if answer.status >= 300:
            raise RuntimeError(json.loads(data)["message"])
        return data

    def base(self, busybox: Path) -> None:
        changes = [("changes", "ENV FROM_IMAGE=yes"), ("changes", 'CMD ["sh"]')]
        query = urlencode([("fromSrc", "-"), ("repo", BASE), ("tag", "latest"), *changes])
        self.call("POST", f"/images/create?{query}", busybox.read_bytes(), "application/x-tar")


def context(directory: Path) -> None:
    """The files that all Dockerfiles share."""
    for name, (mode, text) in FILES.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)
    for name, target in LINKS.items():
        (directory / name).symlink_to(target)
    os.link(directory / "h1", directory / "h2")
    for name, mode in DIRECTORIES.items():
        (directory / name).mkdir(exist_ok=True)
        (directory / name).chmod(mode)
    for name, pack in {"arc.tgz": gzipped, "arc.tar.bz2": bz2.compress, "arc.tar.xz": lzma.compress}.items():
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for inner in ("in/one.txt", f"in/{name}"):
                entry = tarfile.TarInfo(inner)
                entry.size, entry.mtime, entry.mode = 2, TIME, 0o644
                archive.addfile(entry, io.BytesIO(b"1\n"))
        (directory / name).write_bytes(pack(packed.getvalue()))
    for path in [*directory.rglob("*"), directory]:
        os.utime(path, (TIME, TIME), follow_symlinks=False)


def gzipped(data: bytes) -> bytes:
    """The same bytes each time."""
    return gzip.compress(data, mtime=0)


def options(dockerfile: str) -> tuple[list[str], list[str]]:
    """Options of docker build, and lines of .dockerignore."""
    given = [line.removeprefix("#: ") for line in dockerfile.splitlines() if line.startswith("#: ")]
    ignore = [line.removeprefix("ignore ") for line in given if line.startswith("ignore ")]
    return [word for line in given if not line.startswith("ignore ") for word in line.split(" ", 1)], ignore


def build(engine: Engine, door: str, name: str, directory: Path, given: list[str]) -> None:
    command = ["docker", "-H", engine.url, "build", "-t", name, *given, str(directory)]
    if door == "buildkit":
        command.insert(4, "--provenance=false")
    variables = {**os.environ, "DOCKER_BUILDKIT": str(int(door == "buildkit"))}
    done = subprocess.run(command, capture_output=True, text=True, env=variables, check=False)
    if done.returncode != 0:
        errors = [line for line in done.stderr.splitlines() if line.startswith("ERROR: ")]
        raise RuntimeError(errors[-1].removeprefix("ERROR: ") if errors else done.stderr)


def differences() -> list[re.Pattern[str]]:
    """Rows of DIFFERENCES.md: a Dockerfile, a line of what is made of it, and the reason. `*` stands for anything."""
    rows = (line.strip("| ").split(" | ") for line in DIFFERENCES.read_text().splitlines() if line.startswith("| builds |"))
    return [re.compile(re.escape(f"{row[1].strip('`')} {row[2].strip('`')}").replace(r"\*", ".*")) for row in rows]


def configuration(engine: Engine, name: str) -> Iterator[str]:
    with tarfile.open(fileobj=io.BytesIO(engine.call("GET", f"/images/{name}/get"))) as archive:

        def member(path: str) -> Any:
            found = archive.extractfile(path)
            return json.load(found) if found else {}

        image = member(member("manifest.json")[0]["Config"])
    for key, value in sorted(image["config"].items()):
        if value not in (None, "", [], {}, False):
            yield f"config {key} {json.dumps(value, sort_keys=True)}"
    if author := image.get("author"):
        yield f"author {author}"
    history = image.get("history", [])
    own = [entry for entry in history if not entry.get("comment", "").startswith("Imported from")]
    for entry in own:
        layer = " " if entry.get("empty_layer") else "+"
        yield f"history {layer} {entry.get('created_by', '')!r}"
    layers = sum(not entry.get("empty_layer") for entry in history)
    if layers != len(image["rootfs"].get("diff_ids") or []):
        yield f"history has {layers} layers and the image {len(image['rootfs']['diff_ids'])}"


def tree(engine: Engine, name: str) -> dict[str, str]:
    """One line for each path: type, mode, owner, size, target or content."""
    request = json.dumps({"Image": name, "Cmd": ["none"]}).encode()
    container = json.loads(engine.call("POST", "/containers/create", request))["Id"]
    try:
        exported = engine.call("GET", f"/containers/{container}/export")
    finally:
        engine.call("DELETE", f"/containers/{container}?v=1")
    lines: dict[str, str] = {}
    with tarfile.open(fileobj=io.BytesIO(exported)) as archive:
        for entry in archive:
            path = entry.name.removeprefix("./").strip("/")
            if not path or path.split("/")[0] in MOUNTED or path in MOUNTED:
                continue
            kind = {tarfile.DIRTYPE: "d", tarfile.SYMTYPE: "l", tarfile.LNKTYPE: "-"}.get(entry.type, "-")
            text = f"{kind}{stat.S_IMODE(entry.mode):04o} {entry.uid}:{entry.gid}"
            if entry.issym():
                text += f" -> {entry.linkname}"
            elif not entry.isdir():
                content = archive.extractfile(entry)
                text += shown(content.read() if content else b"")
            lines[path] = text
    return lines


def shown(content: bytes) -> str:
    """Short texts as they are, so that a difference can be read."""
    if len(content) <= 300 and content.isascii():
        return f" {content.decode()!r}"
    return f" {len(content)} {hashlib.sha256(content).hexdigest()[:16]}"


def case(engine: Engine, door: str, path: Path, below: dict[str, str]) -> list[str]:
    dockerfile = path.read_text()
    given, ignore = options(dockerfile)
    name = f"corpus-{path.stem}"
    with tempfile.TemporaryDirectory() as folder:
        directory = Path(folder)
        context(directory)
        (directory / "Dockerfile").write_text(dockerfile)
        if ignore:
            (directory / ".dockerignore").write_text("\n".join(ignore) + "\n")
        try:
            build(engine, door, name, directory, given)
        except RuntimeError as error:
            last = str(error).strip().splitlines()[-1]
            # With the reference engine, a race in the client decides between these two prefixes.
            message = re.split("failed to (?:solve|run Build function): ", last)[-1].removeprefix("Error response from daemon: ")
            message = re.sub(r" \(\S+:\d+\)$", "", message)  # our classic door names the line
            return [f"error {re.sub(r'ref [^ ]+:|/var/lib[^ ]*/merged', '…', message)}"]
    lines = list(configuration(engine, name))
    own = tree(engine, name)
    # An empty image gets /etc from the engine, for the files that are mounted there.
    inherited = below if "bin/busybox" in own else {"etc": own.get("etc", "")}
    lines += [f"file /{at} {own[at]}" for at in sorted(own) if inherited.get(at) != own[at]]
    lines += [f"gone /{at}" for at in sorted(inherited) if at not in own and at != "etc"]
    engine.call("DELETE", f"/images/{name}?force=1")
    return lines


def comparable(lines: list[str], classic: bool, extended: bool) -> list[str]:
    """Leaves out what a classic build cannot share with the recording."""
    if not classic:
        return lines
    if extended:
        return ["error" if line.startswith("error ") else line for line in lines if not line.startswith(("config ", "history "))]
    # The reference names an intermediate image, hashes the sources of a COPY, and writes no layer for a step without changes.
    lines = [re.sub(r"^history . ", "history ", line) for line in lines if not line.startswith("config Image ")]
    return [re.sub(r"(#\(nop\) (COPY|ADD)) .*", r"\1", line) for line in lines]


def read(door: str) -> dict[str, list[str]]:
    blocks = RECORDED[door].read_text().split("== ")[1:]
    return {block.split("\n", 1)[0]: block.strip("\n").split("\n")[1:] for block in blocks}


def main() -> int:
    command, url, *names = sys.argv[1:]
    door = "classic" if command.endswith("classic") else "buildkit"
    engine = Engine(url)
    engine.base(BUSYBOX)
    below = tree(engine, BASE)
    paths = [path for path in sorted(HERE.glob("*.Dockerfile")) if not names or path.stem in names]
    extended = {path.stem for path in paths if door == "classic" and EXTENSIONS.search(path.read_text())}
    if command == "record-classic":
        paths = [path for path in paths if path.stem not in extended]
    with ThreadPoolExecutor(4) as pool:
        lines = pool.map(lambda path: case(engine, door, path, below), paths)
        found = dict(zip([path.stem for path in paths], lines, strict=True))
    if command.startswith("record"):
        known = read(door) if names else {}
        blocks = {**known, **found}
        RECORDED[door].write_text("".join(f"== {name}\n" + "\n".join(blocks[name]) + "\n" for name in sorted(blocks)))
        return 0
    rows = differences()
    recorded = read(door) | {name: lines for name, lines in read("buildkit").items() if name in extended}
    found, recorded = (
        {name: comparable(lines, door == "classic", name in extended) for name, lines in side.items()} for side in (found, recorded)
    )
    wrong = [
        f"{name} | {sign} {line}"
        for name, lines in found.items()
        for sign, some, others in (("-", recorded[name], lines), ("+", lines, recorded[name]))
        for line in some
        if line not in others and not any(row.fullmatch(f"{name} {scope}{line}") for row in rows for scope in ("", f"{door}: "))
    ]
    print("\n".join(wrong))
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
