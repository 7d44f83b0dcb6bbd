"""Exec, attach and port forwarding."""

from __future__ import annotations

import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ..node import Node, wait_for
from ..streams import KUBECTL, PING, Spdy, WebSocket, summarise_status
from ..transcript import Transcript

PIPES: dict[str, Any] = {"stdin": True, "stdout": True, "stderr": True}
TERMINAL: dict[str, Any] = {"stdin": True, "stdout": True, "tty": True}
BULK = random.Random(1).randbytes(4 << 20)
# Prints each size once it has been applied.
SIZES = 'for size in "24 80" "50 132"; do until [ "$(stty size 2>&1)" = "$size" ]; do usleep 10000; done; echo $size; done'


def communicate(node: Node, url: str, data: bytes = b"", protocols: tuple[str, ...] = KUBECTL) -> tuple[bytes, bytes, Any]:
    with Spdy(node, url, protocols) as client, ThreadPoolExecutor(1) as writer:
        error, stdin, stdout, stderr = map(client.open, ("error", *PIPES))
        writer.submit(client.send, stdin, data, fin=True)
        return client.read_all(stdout), client.read_all(stderr), summarise_status(client.read_all(error))


def resize(node: Node, url: str) -> list[Any]:
    with Spdy(node, url) as client:
        error, stdin, stdout, sizes = map(client.open, ("error", "stdin", "stdout", "resize"))
        client.send(stdin, b"go\n")
        seen = [client.expect(stdout, b"started\r\n")[-9:]]
        for size in (b'{"Width":80,"Height":24}\n', b'{"Width":132,"Height":50}\n'):
            client.send(sizes, size)
            seen.append(client.expect(stdout, b"\n"))
        return [*seen, summarise_status(client.read_all(error))]


def exec_streams(node: Node, see: Transcript) -> None:
    container = node.start(node.pod())

    def url(script: str, stdio: dict[str, Any] = PIPES) -> str:
        return str(node.call("Exec", container_id=container, cmd=["sh", "-c", script], **stdio).url)

    script = "read line; echo $line; echo error >&2; exit 3"
    for protocol in KUBECTL[1:]:
        see(protocol, communicate(node, url(script), b"input\n", (protocol,)))
    for protocol in ("v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", ""):
        with WebSocket(node, url(script), protocol) as socket:
            socket.send(0, b"input\n")
            socket.read_until()
            output = [bytes(socket.received[1]), bytes(socket.received[2]), summarise_status(socket.received[3])]
            see(f"WebSocket {protocol}", [socket.headers["Sec-WebSocket-Accept"], *output])
    see("bulk", communicate(node, url("cat"), BULK) == (BULK, b"", "Success"))
    see("terminal", resize(node, url(f"read line; echo started; {SIZES}", TERMINAL)))
    see("missing program", communicate(node, node.call("Exec", container_id=container, cmd=["/none"], **PIPES).url))
    see.attempt("no streams", url, "true", {})
    see.attempt("terminal with stderr", url, "true", {**PIPES, "tty": True})

    with Spdy(node, used := url("seq 100000 >&2; echo done", {"stdout": True})) as client:
        see("negotiated", [client.status, client.headers["Upgrade"], client.headers["X-Stream-Protocol-Version"]])
        client.send(PING, b"\0\0\0\7")
        see("ping", client.expect(PING, b"\7"))
        client.open("error")
        see("only stdout", client.read_all(client.open("stdout")))
    refused = {"token twice": (used, KUBECTL), "unknown protocol": (url("true"), ("none",)), "no protocol": (url("true"), ())}
    for name, arguments in refused.items():
        with Spdy(node, *arguments) as client:
            see(name, client.status)

    with Spdy(node, url("echo ready; exec cat - /disconnected")) as client:
        _, _, stdout, _ = map(client.open, ("error", *PIPES))
        client.expect(stdout, b"ready")
    wait_for("end of the abandoned command", lambda: not node.host("pgrep -f 'cat - /[d]isconnected' || true"))


def attach(node: Node, see: Transcript) -> None:
    pod = node.pod()

    def url(container: str, stdio: dict[str, Any] = PIPES) -> str:
        return str(node.call("Attach", container_id=container, **stdio).url)

    container = node.start(pod, "cat; echo error >&2; exit 3", stdin=True, stdin_once=True)
    see("input once", [communicate(node, url(container), b"input\n"), node.wait(container), node.output(container)])
    see.attempt("after the exit", url, container)

    container = node.start(pod, "cat", stdin=True)
    for turn in ("first", "second"):
        with Spdy(node, url(container)) as client:
            error, stdin, stdout, _ = map(client.open, ("error", *PIPES))
            client.send(stdin, f"{turn}\n".encode())
            echoed = client.expect(stdout, b"\n")
            client.send(stdin, fin=True)
            see(f"{turn} client", [echoed, summarise_status(client.read_all(error))])
    see("terminal", resize(node, url(node.start(pod, f"read line; echo started; {SIZES}", stdin=True, tty=True), TERMINAL)))


def port_forward(node: Node, see: Transcript) -> None:
    for mode in ("POD", "NODE"):
        pod = node.pod(security={"namespace_options": {"network": mode, "pid": "CONTAINER"}})
        container = node.start(pod, "httpd -p '[::1]:81' -h /etc; exec nc -ll -p 80 -e cat")
        node.exec(container, "until netstat -ltn | grep -q ':80 '; do usleep 10000; done")
        with Spdy(node, node.call("PortForward", pod_sandbox_id=pod).url, ("portforward.k8s.io",)) as client:
            error, _ = client.forward(82)
            see(f"{mode}: closed port", b"refused" in client.read_all(error))
            _, idle = client.forward(80)
            error, data = client.forward(80)
            with ThreadPoolExecutor(1) as writer:
                writer.submit(client.send, data, BULK)
                see(f"{mode}: bulk", client.expect(data, BULK[-16:]) == BULK)
            client.send(data, fin=True)
            see(f"{mode}: end", [client.read_all(data), client.read_all(error)])
            client.send(idle, b"still open\n")
            see(f"{mode}: other connection", client.expect(idle, b"\n"))
            _, data = client.forward(81)
            client.send(data, b"GET /group HTTP/1.0\r\n\r\n")
            see(f"{mode}: IPv6", client.read_all(data).splitlines()[-1:])
        with WebSocket(node, node.call("PortForward", pod_sandbox_id=pod, port=[80]).url, "v4.channel.k8s.io") as socket:
            socket.send(0, b"text\n")
            see(f"{mode}: WebSocket", [socket.expect(0, b"\n"), bytes(socket.received[1])])


SCENARIOS = [exec_streams, attach, port_forward]
