"""A managed volume, authorization and metrics plugin. Each volume is a tmpfs; its status describes this process."""

import ctypes
import json
import os
import signal
import socket
import socketserver
import sys
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

INSTANCE = os.urandom(8).hex()


def record(event: str) -> None:
    with open("/state/journal", "a") as journal:
        print(time.monotonic(), event, file=journal)


def status_of(path: str, target: str) -> str:
    """The status code of a GET on one of the daemon's sockets."""
    try:
        with socket.socket(socket.AF_UNIX) as stream:
            stream.connect(path)
            stream.sendall(f"GET {target} HTTP/1.0\r\n\r\n".encode())
            return stream.recv(100).split()[1].decode()
    except OSError as error:
        return str(error)


def describe() -> dict[str, str]:
    return {
        "instance": INSTANCE,
        "version": Path("/version").read_text(),
        "colour": os.environ["COLOUR"],
        "api": status_of("/api.sock", "/_ping"),
        "metrics": status_of("/run/docker/metrics.sock", "/metrics"),
    }


def respond(method: str, request: Any) -> dict[str, Any]:
    if method.startswith("AuthZ"):
        return {"Allow": "forbidden" not in request["RequestUri"], "Msg": "not here"}
    name = (request or {}).get("Name", "")
    path = f"/mnt/{name}"
    if method == "Get":
        found = {"Name": name, "Mountpoint": path, "Status": describe() if name == "probe" else {}}
        return {"Volume": found} if os.path.isdir(path) else {"Err": "no such volume"}
    if method == "List":
        return {"Volumes": [{"Name": name} for name in os.listdir("/mnt")]}
    record(method)
    if method == "Create":
        if name == "crash":
            os._exit(3)
        os.mkdir(path)
    elif method == "Mount" and not os.path.ismount(path):
        assert ctypes.CDLL(None).mount(b"volume", path.encode(), b"tmpfs", 0, None) == 0
    elif method == "Remove":
        ctypes.CDLL(None).umount(path.encode())
        os.rmdir(path)
    return {"Mountpoint": path}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps(respond(self.path.split(".")[1], request)).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


def stop(*_: object) -> None:
    record("stop")
    os._exit(0)


signal.signal(signal.SIGTERM, stop)
record("start")
if os.path.exists("/state/fail"):
    sys.exit("told to fail")
if sys.argv[1:] == ["silent"]:
    signal.pause()
socketserver.ThreadingUnixStreamServer("/run/docker/plugins/test.sock", Handler).serve_forever()
