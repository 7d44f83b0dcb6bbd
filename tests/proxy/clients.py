"""Checks shoal-proxy with curl, h2load, a gRPC client and Chromium, and its memory during large transfers."""

import base64
import hashlib
import os
import queue
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import grpc  # type: ignore
import lab
from lab import CERTIFICATE, NAME

URL = f"https://{NAME}"
BLOCK, LARGE = bytes(1 << 20), 2 << 30
PAGE = b"""<script type="module">
document.cookie = "a=1"; document.cookie = "b=2";
const message = source => new Promise(resolve => source.onmessage = event => resolve(event.data));
const socket = new WebSocket(`wss://${location.host}/socket`);
socket.onopen = () => socket.send("ping");
const seen = [await message(socket), await message(new EventSource("/events"))];
const responses = await Promise.all(Array.from({length: 300}, (_, index) => fetch(`/?${index}`)));
seen.push(responses.every(response => response.ok), performance.getEntriesByType("navigation")[0].nextHopProtocol);
fetch("/report", {method: "POST", body: seen.join(" ")});
</script>"""
reports: queue.Queue[str] = queue.Queue()


class Task(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        if self.path == "/page":
            self.respond(PAGE)
        elif self.path == "/large":
            self.respond(BLOCK, LARGE // len(BLOCK))
        elif self.path == "/port":
            self.respond(b"%d" % self.client_address[1])
        elif self.path == "/events":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: event\n\n")
        elif self.path == "/socket":
            self.echo_one_message()
        else:
            self.respond(self.headers["X-Forwarded-For"].encode())

    def do_PUT(self) -> None:
        self.respond(b"%d" % sum(self.rfile.read(len(BLOCK)) == BLOCK for _ in range(LARGE // len(BLOCK))))

    def do_POST(self) -> None:
        reports.put(f"{self.rfile.read(int(self.headers['Content-Length'])).decode()} {self.headers['Cookie']}")
        self.respond(b"")

    def respond(self, body: bytes, times: int = 1) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n" % (len(body) * times))
        for _ in range(times):
            self.wfile.write(body)

    def echo_one_message(self) -> None:
        key = self.headers["Sec-WebSocket-Key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n")
        self.wfile.write(b"Sec-WebSocket-Accept: %s\r\n\r\n" % base64.b64encode(hashlib.sha1(key.encode()).digest()))
        kind, length, *mask = self.rfile.read(6)
        text = bytes(byte ^ mask[index % 4] for index, byte in enumerate(self.rfile.read(length & 127)))
        self.wfile.write(bytes([kind, len(text)]) + text)
        self.close_connection = True


def curl(*arguments: str, address: str = "127.0.0.1") -> str:
    return lab.output("curl", "-fsS", "--cacert", CERTIFICATE, "--connect-to", f"::{address}:", *arguments)


def check_curl() -> None:
    assert curl("-L", "-w", " %{url_effective} %{http_version}", f"http://{NAME}/a?b") == f"127.0.0.1 {URL}/a?b 2"
    assert curl("--http1.1", "--tls-max", "1.2", URL, address="[::1]") == "::1"
    assert curl("--http1.0", URL) == "127.0.0.1"


def check_transfers(proxy: lab.Process) -> None:
    with Path("large").open("wb") as sparse:
        sparse.truncate(LARGE)
    before = lab.memory_mib(proxy, "VmHWM")
    for version in ("--http1.1", "--http2"):
        assert int(curl(version, "-T", "large", URL)) * len(BLOCK) == LARGE
        assert int(curl(version, "-o", "/dev/null", "-w", "%{size_download}", f"{URL}/large")) == LARGE
    after = lab.memory_mib(proxy, "VmHWM")
    print(f"peak memory: {before:.1f} MiB before and {after:.1f} MiB after 2 GiB each way over HTTP/1.1 and HTTP/2")
    assert after - before < 8


def check_h2load() -> None:
    for options in ("--h1 -c32", "-c4 -m32"):
        assert lab.h2load(443, f"{options} -n10000") == 10000


def check_silent_connection() -> None:
    """A request on a pooled connection whose packets are lost is sent again."""
    client = HTTPConnection(NAME)
    client.sock = ssl.create_default_context(cafile=CERTIFICATE).wrap_socket(
        lab.connect(("127.0.0.1", 443)), server_hostname=NAME
    )
    client.sock.settimeout(15)
    client.request("GET", "/port")
    port = int(client.getresponse().read())
    lab.output("nft", f"table ip loss {{ chain in {{ type filter hook input priority 0; tcp sport {port} drop; }}; }}")
    client.request("GET", "/port")
    assert int(client.getresponse().read()) != port
    lab.output("nft", "delete table ip loss")


def check_grpc() -> None:
    def once(message: bytes, context: Any) -> bytes:
        context.set_trailing_metadata([("length", str(len(message)))])
        if not message:
            context.abort(grpc.StatusCode.NOT_FOUND, "empty")
        return message

    methods = {
        "Once": grpc.unary_unary_rpc_method_handler(once),
        "Each": grpc.stream_stream_rpc_method_handler(lambda each, _: each),
    }
    server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("test.Echo", methods)])
    server.add_insecure_port(f"127.0.0.1:{lab.GRPC_PORT}")
    server.start()
    credentials = grpc.ssl_channel_credentials(CERTIFICATE.read_bytes())
    with grpc.secure_channel("ipv4:127.0.0.1:443", credentials, [("grpc.ssl_target_name_override", NAME)]) as channel:
        call = channel.unary_unary("/test.Echo/Once")
        messages = [os.urandom(3 << 20), *(os.urandom(length) for length in range(1, 500))]
        for message, future in [(message, call.future(message, timeout=60)) for message in messages]:
            assert future.result() == message and dict(future.trailing_metadata())["length"] == str(len(message))
        failed = call.future(b"", timeout=60)
        assert (failed.code(), failed.details()) == (grpc.StatusCode.NOT_FOUND, "empty")

        outgoing: queue.Queue[bytes] = queue.Queue()
        incoming = channel.stream_stream("/test.Echo/Each")(iter(outgoing.get, b""), timeout=60)
        for message in messages:
            outgoing.put(message)
            assert next(incoming) == message
        outgoing.put(b"")
        assert not list(incoming) and incoming.code() == grpc.StatusCode.OK
    server.stop(None).wait()


def check_chromium() -> None:
    public_key = base64.b64decode(lab.output("openssl", "pkey", "-in", lab.KEY, "-pubout").split("-----")[2])
    pin = base64.b64encode(hashlib.sha256(public_key).digest()).decode()
    options = f"""--headless --no-sandbox --disable-gpu --disable-background-networking --disable-component-update
        --remote-debugging-port=0 --user-data-dir=chromium --ignore-certificate-errors-spki-list={pin}"""
    names = f"--host-resolver-rules=MAP {NAME} 127.0.0.1, MAP * ~NOTFOUND"
    browser = subprocess.Popen(["chromium", *options.split(), names, f"http://{NAME}/page"], stderr=subprocess.DEVNULL)
    report = reports.get(timeout=120)
    browser.kill()
    assert report == "ping event true h2 a=1; b=2", report


def main() -> None:
    lab.enter()
    ThreadingHTTPServer.request_queue_size = 1024
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", lab.TASK_PORT), Task).serve_forever, daemon=True).start()
    check_transfers(lab.start_proxy(443))
    for check in (check_curl, check_silent_connection, check_h2load, check_chromium, check_grpc):
        check()
        print(f"{check.__name__}: passed", flush=True)


if __name__ == "__main__":
    main()
