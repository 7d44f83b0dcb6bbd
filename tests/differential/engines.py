"""Starts our daemon or the reference dockerd in private namespaces, and talks to either over its socket.

    with start_ours() as ours, start_reference() as reference:
        for engine in (ours, reference):
            engine.import_image("busybox", busybox_rootfs())
            print(engine.request("GET", "/version").json())

An engine has its own mount, network, PID, UTS and IPC namespaces, no route to the outside, and its data on a tmpfs. The first
process of its PID namespace waits on a pipe from this process, so the engine and its containers end even after a SIGKILL here.
"""

from __future__ import annotations

import ctypes
import functools
import http.client
import io
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

# The newest version that both engines serve.
API_VERSION = "1.51"
START_TIMEOUT = 120
CACHE = Path(os.environ.get("SHOAL_CACHE", Path.home() / ".cache/shoal"))
CLONE_NEWNET = 0x40000000
RESPAWN = ("bash", "-c", 'while true; do "$@"; sleep 0.1; done', "respawn")

# The first process. Arguments: the data directory, the daemon's command.
INIT = """
chmod 711 "$0"
"$@" </dev/null &
cat <&0 >/dev/null &
wait -n
"""


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class ApiError(Exception):
    """A request that had to succeed did not."""


@dataclass(frozen=True)
class Engine:
    """A running daemon. Requests may come from several threads."""

    name: str
    # Has the same path inside the engine's namespaces, so it can hold the sources of bind mounts.
    folder: Path
    # The first process of the engine's namespaces.
    pid: int

    @property
    def socket_path(self) -> Path:
        return self.folder / "api.sock"

    @property
    def url(self) -> str:
        return f"unix://{self.socket_path}"

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def connect(self, timeout: float = 120) -> socket.socket:
        stream = socket.socket(socket.AF_UNIX)
        try:
            stream.settimeout(timeout)
            stream.connect(str(self.socket_path))
        except OSError:
            stream.close()
            raise
        return stream

    def signal_daemon(self, number: int) -> None:
        with self.connect() as stream:
            pid, _, _ = struct.unpack("3i", stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        assert pid > 1, "the daemon is outside this PID namespace"
        os.kill(pid, number)

    def request(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None, timeout: float = 120
    ) -> Response:
        """Sends bytes as a tar and any other body as JSON. A path without a version gets API_VERSION."""
        kind = "application/x-tar" if isinstance(body, bytes) else "application/json"
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        all_headers = {**({} if data is None else {"Content-Type": kind}), **(headers or {})}
        connection = http.client.HTTPConnection("localhost")
        connection.sock = self.connect(timeout)
        try:
            # An engine may respond and close before it has read the whole body.
            with suppress(BrokenPipeError):
                connection.request(method, path if path.startswith("/v1.") else f"/v{API_VERSION}{path}", data, all_headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def require(self, method: str, path: str, body: Any = None) -> Response:
        """Like `request`, but raises ApiError for a status of 400 or more."""
        response = self.request(method, path, body)
        if response.status >= 400:
            raise ApiError(f"{self.name}: {method} {path}: {response.status} {response.body.decode(errors='replace')}")
        return response

    def import_image(self, name: str, rootfs: bytes, changes: Sequence[str] = ('CMD ["sh"]',)) -> None:
        query = urlencode([("fromSrc", "-"), ("repo", name), *(("changes", change) for change in changes)])
        self.require("POST", f"/images/create?{query}", rootfs)
        self.require("GET", f"/images/{name}/json")

    def listen(self, port: int) -> socket.socket:
        """Returns a TCP listener on the engine's own 127.0.0.1."""
        return self._open_socket(lambda: socket.create_server(("127.0.0.1", port)))

    def dial(self, host: str, port: int) -> socket.socket:
        """Returns a TCP connection from the engine's network namespace."""
        return self._open_socket(lambda: socket.create_connection((host, port), timeout=60))

    def _open_socket(self, create: Callable[[], socket.socket]) -> socket.socket:
        def enter_and_create() -> socket.socket:
            with open(f"/proc/{self.pid}/ns/net") as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                    raise OSError(ctypes.get_errno(), f"could not enter the network namespace of {self.name}")
            return create()

        # setns changes only the calling thread.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_create).result()


@functools.cache
def _test_host() -> str:
    return subprocess.check_output([Path(__file__).resolve().parents[1] / "harness/program"], text=True).strip()


def our_daemon() -> str:
    if "SHOAL_TEST_BIN" not in os.environ:
        sys.exit("set SHOAL_TEST_BIN to the folder with shoald and shoal-shim")
    return str(Path(os.environ["SHOAL_TEST_BIN"], "shoald").absolute())


def reference_root() -> Path:
    """Returns LAB_ROOT, or the place where tests/perf/prepare puts it."""
    root = Path(os.environ.get("LAB_ROOT", CACHE / "lab/root"))
    if not (root / ".lab-ready").exists():
        sys.exit(f"no reference engine in {root}: run tests/perf/prepare")
    return root


def start_ours(*arguments: str, respawn: bool = False) -> AbstractContextManager[Engine]:
    """Starts the shoald in SHOAL_TEST_BIN; with `respawn`, again whenever it exits."""
    daemon = [*(RESPAWN if respawn else ()), our_daemon(), *arguments]
    return start("ours", Path("/"), lambda folder: [*_login(folder), *daemon, *daemon_options(folder)])


def _login(folder: Path) -> list[str]:
    """Under tests/harness/rootless-runner, makes the folder a home, and returns the prefix that runs a command as its user."""
    if "SHOAL_TEST_ROOTLESS" not in os.environ:
        return []
    (folder / "xdg").symlink_to("/run")
    (folder / "etc").mkdir()
    (folder / "etc/passwd").write_text(f"tester:x:{os.getuid()}:{os.getgid()}::{folder}:/bin/sh\n")
    for name in ("subuid", "subgid"):
        (folder / "etc" / name).write_text("tester:1000000:65536\n")
    script = Path(__file__).resolve().parents[1] / "harness/as-user"
    return ["setpriv", "--reuid=0", str(script), str(folder), folder.name, str(Path(our_daemon()).parent)]


def start_reference(*arguments: str) -> AbstractContextManager[Engine]:
    return start("reference", reference_root(), lambda folder: ["dockerd", *daemon_options(folder), *arguments])


def daemon_options(folder: Path, data: str = "data") -> list[str]:
    return [
        *("--data-root", f"{folder}/{data}/root", "--exec-root", "/run/engine", "--pidfile", "/run/engine.pid"),
        *("--config-file", f"{folder}/daemon.json", "--cgroup-parent", f"/{folder.name}", "--log-level", "warn"),
        *("-H", f"unix://{folder}/api.sock"),
    ]


def _responds_to_ping(engine: Engine) -> bool:
    return engine.request("GET", "/_ping").status == 200


@contextmanager
def start(
    name: str, root: Path, daemon: Callable[[Path], list[str]], ready: Callable[[Engine], bool] = _responds_to_ping
) -> Iterator[Engine]:
    """Runs the command that `daemon` returns for the engine's folder."""
    if threading.current_thread() is threading.main_thread():
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda received, _: sys.exit(128 + received))
    # Always in /tmp: the reference's root gets a tmpfs there, and socket paths must be short.
    folder = Path(tempfile.mkdtemp(prefix="shoal-differential-", dir="/tmp"))
    try:
        folder.chmod(0o711)
        (folder / "data").mkdir()
        (folder / "daemon.json").write_text("{}")
        (folder / "pid").touch()
        command = [_test_host(), "isolate", "--hostname", "engine", "--cgroup", folder.name, "--pidfile", f"{folder}/pid"]
        if root != Path("/"):
            command += ["--root", str(root), "--tmpfs", "/tmp", "--bind", f"{folder}:{folder}"]
        command += ["--tmpfs", f"{folder}/data", "--", "bash", "-euc", INIT, f"{folder}/data", *daemon(folder)]
        environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": f"{folder}/data"}
        with (
            (folder / "log").open("wb") as log,
            # Leaving this block waits until the processes and cgroups are gone.
            subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment, start_new_session=True
            ) as process,
        ):
            try:
                yield _wait_until_ready(name, folder, process, ready)
            finally:
                process.terminate()
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def _wait_until_ready(name: str, folder: Path, process: subprocess.Popen[bytes], ready: Callable[[Engine], bool]) -> Engine:
    deadline = time.monotonic() + START_TIMEOUT
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(OSError, http.client.HTTPException):
            if (pid := (folder / "pid").read_text()) and ready(engine := Engine(name, folder, int(pid))):
                return engine
        time.sleep(0.05)
    raise RuntimeError(f"could not start the engine '{name}':\n{(folder / 'log').read_text(errors='replace')}")


def busybox_rootfs(applets: Sequence[str] | None = None) -> bytes:
    """Returns a tar with the machine's static busybox, its applets (all by default), and the users of tests/harness."""
    if applets is None:
        applets = subprocess.run(["/bin/busybox", "--list"], capture_output=True, text=True, check=True).stdout.split()
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:

        def add(name: str, kind: bytes, mode: int, content: bytes = b"", owner: int = 0) -> None:
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode, entry.size, entry.uid, entry.gid = kind, mode, len(content), owner, owner
            entry.linkname = "busybox" if kind == tarfile.SYMTYPE else ""
            archive.addfile(entry, io.BytesIO(content))

        for directory in ("bin", "etc", "home", "root"):
            add(directory, tarfile.DIRTYPE, 0o755)
        add("home/app", tarfile.DIRTYPE, 0o755, owner=1000)
        add("tmp", tarfile.DIRTYPE, 0o1777)
        add("bin/busybox", tarfile.REGTYPE, 0o755, Path("/bin/busybox").read_bytes())
        for applet in sorted(set(applets) - {"busybox"}):
            add(f"bin/{applet}", tarfile.SYMTYPE, 0o777)
        add("etc/passwd", tarfile.REGTYPE, 0o644, b"root:x:0:0:root:/root:/bin/sh\napp:x:1000:1000:app:/home/app:/bin/sh\n")
        add("etc/group", tarfile.REGTYPE, 0o644, b"root:x:0:\napp:x:1000:\nextra:x:2000:app\n")
    return packed.getvalue()
