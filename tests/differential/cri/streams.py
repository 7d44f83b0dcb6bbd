"""Clients for the URLs of Exec, Attach and PortForward: SPDY like kubectl, and WebSocket like the client libraries."""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import socket
import struct
import zlib
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit

from .node import Node

DICTIONARY = (Path(__file__).parents[3] / "api/streaming/src/spdy/dictionary.bin").read_bytes()
SYN_STREAM, SYN_REPLY, RST_STREAM, PING = (0x8003_0000 | kind for kind in (1, 2, 3, 6))
KUBECTL = ("v5.channel.k8s.io", "v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io")


def summarise_status(content: bytes | bytearray) -> Any:
    """Returns the parts of the error stream that clients act on."""
    if not content.startswith(b"{"):
        return "message" if content else "empty"
    status = json.loads(content)
    return status["details"]["causes"] if status.get("reason") == "NonZeroExitCode" else status["status"]


class Upgrade:
    def __init__(self, node: Node, url: str, method: str, headers: list[str]) -> None:
        parts = urlsplit(url)
        assert parts.hostname == "127.0.0.1" and parts.port, f"{url} is not on loopback"
        self.socket = node.engine.dial(parts.hostname, parts.port)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        lines = [f"{method} {parts.path} HTTP/1.1", f"Host: {parts.netloc}", "Connection: Upgrade", *headers, "", ""]
        self.socket.sendall("\r\n".join(lines).encode())
        self.reader = self.socket.makefile("rb")
        self.status = int(self.reader.readline().split()[1])
        self.headers = http.client.parse_headers(self.reader)
        self.received: defaultdict[int, bytearray] = defaultdict(bytearray)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.reader.close()
        self.socket.close()

    def read(self, length: int) -> bytes:
        if len(data := self.reader.read(length)) < length:
            raise EOFError
        return data

    def read_frame(self) -> None:
        raise NotImplementedError

    def read_until(self, done: Callable[[], object] = lambda: False) -> None:
        """Also returns when the server closes the connection."""
        with suppress(EOFError, ConnectionResetError):
            while not done():
                self.read_frame()

    def expect(self, stream: int, text: bytes) -> bytes:
        self.read_until(lambda: text in self.received[stream])
        return bytes(self.received.pop(stream))


class Spdy(Upgrade):
    def __init__(self, node: Node, url: str, protocols: tuple[str, ...] = KUBECTL) -> None:
        super().__init__(node, url, "POST", ["Upgrade: SPDY/3.1", *(f"X-Stream-Protocol-Version: {name}" for name in protocols)])
        self.compressor, self.decompressor = zlib.compressobj(zdict=DICTIONARY), zlib.decompressobj(zdict=DICTIONARY)
        self.ids = itertools.count(1, 2)
        self.accepted: set[int] = set()
        self.finished: set[int] = set()

    def send(self, stream: int, data: bytes = b"", fin: bool = False) -> None:
        self.socket.sendall(struct.pack(">II", stream, fin << 24 | len(data)) + data)

    def open(self, kind: str, **headers: object) -> int:
        stream = next(self.ids)
        texts = [str(text).encode() for pair in {"streamtype": kind, **headers}.items() for text in pair]
        block = (len(texts) // 2).to_bytes(4) + b"".join(len(text).to_bytes(4) + text for text in texts)
        block = self.compressor.compress(block) + self.compressor.flush(zlib.Z_SYNC_FLUSH)
        self.send(SYN_STREAM, stream.to_bytes(4) + bytes(6) + block)
        self.read_until(lambda: stream in self.accepted or stream in self.finished)
        return stream

    def forward(self, port: int) -> tuple[int, int]:
        """Returns the error and data streams of a new connection."""
        request = len(self.accepted)
        error = self.open("error", port=port, requestid=request)
        self.send(error, fin=True)
        return error, self.open("data", port=port, requestid=request)

    def read_frame(self) -> None:
        word, rest = struct.unpack(">II", self.read(8))
        payload = self.read(rest & 0xFF_FFFF)
        if word == SYN_REPLY:
            assert self.decompressor.decompress(payload[4:]) == bytes(4)
            self.accepted.add(int.from_bytes(payload[:4]))
        elif word == RST_STREAM:
            self.finished.add(int.from_bytes(payload[:4]))
        else:
            self.received[word] += payload
            if rest >> 24 & 1:
                self.finished.add(word)

    def read_all(self, stream: int) -> bytes:
        self.read_until(lambda: stream in self.finished)
        return bytes(self.received[stream])


class WebSocket(Upgrade):
    def __init__(self, node: Node, url: str, protocol: str) -> None:
        headers = ["Upgrade: websocket", "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {'A' * 22}=="]
        super().__init__(node, url, "GET", headers + [f"Sec-WebSocket-Protocol: {protocol}"] * bool(protocol))
        self.base64 = "base64" in protocol

    def send(self, channel: int, data: bytes) -> None:
        message = b"%d%s" % (channel, base64.b64encode(data)) if self.base64 else bytes([channel]) + data
        assert len(message) < 126
        # A mask of zeros leaves the message unchanged.
        self.socket.sendall(bytes([0x81 if self.base64 else 0x82, 0x80 | len(message), 0, 0, 0, 0]) + message)

    def read_frame(self) -> None:
        opcode, length = self.read(2)
        message = self.read(length if length < 126 else int.from_bytes(self.read(2 if length == 126 else 8)))
        if opcode == 0x88:
            raise EOFError
        if opcode == 0x81:
            self.received[int(message[:1])] += base64.b64decode(message[1:])
        elif opcode == 0x82:
            self.received[message[0]] += message[1:]
