"""The base images and the web server that every case can use."""

from __future__ import annotations

import hashlib
import io
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from engines import Engine, busybox_rootfs

from .case import Entry, pack

TREE = (
    Entry("abs", "symlink", 0o777, data="/srv"),
    Entry("app", "dir", 0o750, 1000, 1000),
    Entry("app/a.txt", "file", 0o600, 1000, 1000, "old a\n", "user.note"),
    Entry("app/b.txt", "symlink", 0o777, data="a.txt"),
    Entry("app/conf", "symlink", 0o777, data="../srv/conf"),
    Entry("app/data", "dir", 0o700, 7, 8, xattr="user.note"),
    Entry("app/data/c.md", "file", 0o444, 7, 8, "old c\n"),
    Entry("app/data/twin", "hardlink", 0o444, 7, 8, "app/data/c.md"),
    Entry("app/lib", "dir", 0o755),
    Entry("app/lib/run.sh", "file", 0o4755, data="old run\n", xattr="security.capability"),
    Entry("dangling", "symlink", 0o777, data="/nowhere/here"),
    Entry("etc", "dir", 0o755),
    Entry("etc/group", data="root:x:0:\napp:x:1000:\nextra:x:2000:app\nstaff:x:50:\n"),
    Entry("etc/passwd", data="root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nweb:x:33:50::/srv:/bin/sh\n"),
    Entry("link", "symlink", 0o777, data="app"),
    Entry("srv", "dir", 0o2775, 33, 50),
    Entry("srv/conf", "dir", 0o755, 33, 50),
    Entry("srv/conf/b.txt", "file", 0o640, 33, 50, "old b\n"),
    Entry("tmp", "dir", 0o1777),
)
APPLETS = "sh cat chmod chown cp env find grep id ln ls mkdir mv rm sort stat touch".split()
# Instructions for `docker import --change`. Only `shell` can run commands.
IMAGES = {
    "tree": ["ENV FROM_IMAGE=yes"],
    "shell": ["ENV FROM_IMAGE=yes", 'CMD ["sh"]'],
    "configured": [
        "ENV PATH=/opt/bin A=image",
        'ENTRYPOINT ["/entry"]',
        'CMD ["serve"]',
        "WORKDIR /app",
        "USER app",
        "LABEL a=image",
        "EXPOSE 80",
        "VOLUME /var/data",
    ],
    "triggers": ["ONBUILD ARG B=trigger", "ONBUILD ENV SEEN=$B", "ONBUILD COPY a.txt /app/"],
}

PORT = 8080
DOWNLOADS = {
    "/files/notes.txt": b"notes\n",
    "/undated.txt": b"undated\n",
    "/files/": b"index\n",
    "/pack.tar.gz": Entry("pack.tar.gz", "archive", members=TREE[1:7]).content(),
}


def checksum(path: str) -> str:
    return f"sha256:{hashlib.sha256(DOWNLOADS[path]).hexdigest()}"


def import_images(engine: Engine) -> None:
    tree = pack(TREE)
    # With the mount points that real base images have. The reference would leave them in the layer of a RUN.
    shell = io.BytesIO(pack([*TREE, *(Entry(name, "dir", 0o755) for name in ("dev", "proc", "sys"))]))
    with (
        tarfile.open(fileobj=shell, mode="a") as archive,
        tarfile.open(fileobj=io.BytesIO(busybox_rootfs(APPLETS))) as busybox,
    ):
        for header in busybox:
            if header.name.startswith("bin"):
                archive.addfile(header, busybox.extractfile(header) if header.isreg() else None)
    for name, changes in IMAGES.items():
        engine.import_image(name, shell.getvalue() if name == "shell" else tree, changes)


class Downloads(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        content = DOWNLOADS.get(self.path.partition("?")[0])
        if content is None:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        if "undated" not in self.path:
            self.send_header("Last-Modified", "Sat, 01 Jan 2005 00:00:00 GMT")
        self.end_headers()
        # A build that fails closes its downloads.
        with suppress(ConnectionError):
            self.wfile.write(content)

    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextmanager
def serve_downloads(engine: Engine) -> Iterator[None]:
    with ThreadingHTTPServer(("127.0.0.1", PORT), Downloads, bind_and_activate=False) as server:
        server.socket.close()
        server.socket = engine.listen(PORT)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
