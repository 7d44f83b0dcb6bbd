"""A read-only registry with the tests' images, on a node's own loopback interface."""

from __future__ import annotations

import base64
import hashlib
import json
import platform
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from engines import busybox_rootfs

PORT = 5000
HOST = f"127.0.0.1:{PORT}"
BUSYBOX = f"{HOST}/busybox:latest"
# For the repository "private".
USERNAME, PASSWORD = "user", "pass:word"
AUTH = base64.b64encode(f"{USERNAME}:{PASSWORD}".encode()).decode()
OCI = "application/vnd.oci.image"
# Each repository has the tags "latest" and "other", for the same image.
CONFIGS: dict[str, dict[str, Any]] = {
    "busybox": {"Cmd": ["sh"]},
    "pause": {"Entrypoint": ["sleep", "1000000"]},
    "private": {"Cmd": ["true"]},
    "entrypoint": {"Entrypoint": ["echo", "entrypoint"], "Cmd": ["cmd"], "WorkingDir": "/home", "Env": ["PATH=/bin", "A=image"]},
    "uid": {"User": "1002:1003"},
    "username": {"User": "app"},
    "signal": {"StopSignal": "SIGUSR1"},
    "volume": {"Volumes": {"/home": {}}, "Labels": {"from": "image"}, "Healthcheck": {"Test": ["CMD", "false"]}},
}
BLOBS: dict[str, bytes] = {}
# Replace digests in recordings, as they depend on the machine's busybox.
NAMES: dict[str, str] = {}


def _store(name: str, kind: str, content: Any) -> dict[str, Any]:
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
    BLOBS[digest], NAMES[digest] = data, name
    return {"mediaType": f"{OCI}.{kind}", "digest": digest, "size": len(data)}


def _build() -> Iterator[tuple[str, str]]:
    layer = _store("layer", "layer.v1.tar", busybox_rootfs())
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    base = {"os": "linux", "architecture": architecture, "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}
    for name, settings in CONFIGS.items():
        config = _store(f"id of {name}", "config.v1+json", {**base, "config": {"Env": ["PATH=/bin"], **settings}})
        manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": [layer]}
        yield name, _store(f"digest of {name}", "manifest.v1+json", manifest)["digest"]


DIGESTS = dict(_build())


class Handler(BaseHTTPRequestHandler):
    def handle(self) -> None:
        # Clients try TLS first, and wait for a response to a hello that has no line break.
        if self.connection.recv(1, socket.MSG_PEEK) == b"\x16":
            self.connection.recv(1 << 16)
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self) -> None:
        repository, _, reference = [*self.path.partition("?")[0].split("/"), "", ""][2:5]
        digest = DIGESTS.get(repository, "") if reference in ("latest", "other") else reference
        if repository == "private" and self.headers["Authorization"] != f"Basic {AUTH}":
            self.respond(401, b"{}", {"WWW-Authenticate": 'Basic realm="test"'})
        elif digest in BLOBS:
            self.respond(200, BLOBS[digest], {"Content-Type": f"{OCI}.manifest.v1+json", "Docker-Content-Digest": digest})
        elif repository:
            self.respond(404, b'{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}', {})
        else:
            self.respond(200, b"{}", {})

    do_HEAD = do_GET

    def respond(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def log_message(self, *_: Any, **__: Any) -> None:
        pass


class Server(ThreadingHTTPServer):
    def handle_error(self, *_: Any, **__: Any) -> None:
        """A killed daemon resets its connections."""


@contextmanager
def serve(listener: socket.socket) -> Iterator[None]:
    with Server(listener.getsockname(), Handler, bind_and_activate=False) as server:
        server.socket.close()
        server.socket = listener
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
