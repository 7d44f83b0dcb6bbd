"""Runs shoal-proxy without a daemon, inside `shoal-test-host isolate`, whose end removes all processes and files."""

import json
import os
import resource
import socket
import subprocess
import time
from pathlib import Path

NAME = "shop.test"
DIRECTORY = Path("/run/proxy")
CERTIFICATE, KEY = DIRECTORY / "certificate.pem", DIRECTORY / "key.pem"
TASK_PORT, GRPC_PORT = 8080, 8081
# The port of the task, by host and path.
HOSTS = {NAME: {"/": TASK_PORT, "/test.Echo": GRPC_PORT}}
Process = subprocess.Popen[bytes]


def enter() -> None:
    if os.getpid() != 1 or output("ip", "-o", "address", "show", "scope", "global"):
        raise SystemExit("this needs its own namespaces: use `tests/run full proxy`, or `tests/run long proxy-perf`")
    output("ip", "link", "set", "lo", "up")
    DIRECTORY.mkdir()
    os.chdir(DIRECTORY)
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("XDG_")]:
        del os.environ[name]
    os.environ["HOME"] = os.environ["TMPDIR"] = str(DIRECTORY)
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={NAME}"
    names = f"subjectAltName=DNS:{NAME},DNS:*.{NAME}"
    output("openssl", *request.split(), "-addext", names, "-keyout", KEY, "-out", CERTIFICATE)


def output(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result
    return result.stdout


def connect(address: str | tuple[str, int]) -> socket.socket:
    """Waits for a server to listen."""
    for _ in range(1200):
        stream = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
        if stream.connect_ex(address) == 0:
            return stream
        stream.close()
        time.sleep(0.05)
    raise TimeoutError(f"nothing listens on {address}")


def start_proxy(
    port: int, hosts: dict[str, dict[str, int]] = HOSTS, access_log: str = "errors", previous: bool = False
) -> Process:
    """Serves HTTPS on the port and HTTP on port 80, or 81 for the previous release. Closes the control connection."""
    directory, socket_path, plain = ("SHOAL_PROXY_EARLIER", "earlier", 81) if previous else ("SHOAL_TEST_BIN", "control", 80)
    process = subprocess.Popen([Path(os.environ[directory], "shoal-proxy"), socket_path])
    routes = {
        host: [{"path": path, "service": str(task), "service_name": str(task)} for path, task in paths.items()]
        for host, paths in hosts.items()
    }
    tasks = {str(task) for paths in hosts.values() for task in paths.values()}
    table = {
        "settings": {"access_log": access_log},
        "hosts": {host: {"certificate": NAME, "routes": routes[host]} for host in hosts},
        "backends": {task: {"service": task, "address": f"127.0.0.1:{task}"} for task in tasks},
        "certificates": {NAME: KEY.read_text() + CERTIFICATE.read_text()},
    }
    listeners = [
        socket.create_server(("::", at), family=socket.AF_INET6, dualstack_ipv6=True, backlog=4096) for at in (plain, port)
    ]
    with connect(socket_path) as control:
        call(control, {"update": table}, [])
        call(control, {"listen": ["http", "https"]}, [listener.fileno() for listener in listeners])
    for listener in listeners:
        listener.close()
    return process


def call(control: socket.socket, request: object, fds: list[int]) -> None:
    message = json.dumps(request).encode()
    socket.send_fds(control, [len(message).to_bytes(4)], fds)
    control.sendall(message)
    response = json.loads(control.recv(int.from_bytes(control.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL))
    assert not response["error"] and not response["refused"], response


def h2load(port: int, options: str) -> int:
    """Returns the number of requests, all of which must succeed."""
    report = output("h2load", f"--connect-to=127.0.0.1:{port}", *options.split(), f"https://{NAME}/")
    assert " 0 failed, 0 errored, 0 timeout" in report and " 0 3xx, 0 4xx, 0 5xx" in report, report
    assert f"Application protocol: {'http/1.1' if '--h1' in options else 'h2'}" in report, report
    return int(report.split(" succeeded")[0].split()[-1])


def memory_mib(process: Process, field: str) -> float:
    return int(Path(f"/proc/{process.pid}/status").read_text().split(f"{field}:")[1].split()[0]) / 1024
