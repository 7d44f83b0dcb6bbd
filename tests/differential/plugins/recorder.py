"""A plugin of every kind that appends each call to a journal, one JSON object per line.

    recorder.py SOCKET JOURNAL ROOT KINDS [read-logs] [global-scope] [replay] [open-sandbox]

ROOT is the prefix of the paths that the engine sends. The program uses only the standard library, so that it also runs as a
managed plugin. An option, label or path that contains `refuse` makes the call fail.
"""

from __future__ import annotations

import base64
import contextlib
import ipaddress
import json
import os
import select
import signal
import socket
import socketserver
import struct
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from typing import Any

Json = dict[str, Any]
REFUSAL = "refused by the recorder"


def note(name: str, body: Any) -> None:
    """Calls are named KIND.METHOD; names in lower case are observations."""
    os.write(JOURNAL, json.dumps({"name": name, "body": body}).encode() + b"\n")


def protobuf_fields(data: bytes) -> dict[int, Any]:
    position = 0

    def varint() -> int:
        nonlocal position
        value = shift = 0
        while True:
            byte = data[position]
            position += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    fields: dict[int, Any] = {}
    while position < len(data):
        key, value = varint(), varint()
        if key & 7 == 2:
            fields[key >> 3] = data[position : position + value]
            position += value
        else:
            fields[key >> 3] = value
    return fields


def protobuf_varint(value: int) -> bytes:
    return bytes([value & 127 | 128]) + protobuf_varint(value >> 7) if value > 127 else bytes([value])


class LogSession(threading.Thread):
    """Reads one FIFO. Each line is also appended to JOURNAL.lines, for tests of loss."""

    def __init__(self, path: str, records: list[dict[int, Any]]) -> None:
        super().__init__(daemon=True)
        self.fifo = os.open(ROOT + path, os.O_RDONLY | os.O_NONBLOCK)
        self.records, self.first, self.stopping = records, len(records), False
        self.start()

    def run(self) -> None:
        buffer = b""
        while True:
            stopping = self.stopping
            if not select.select([self.fifo], [], [], 0 if stopping else 0.02)[0]:
                if stopping:
                    break
                continue
            if not (chunk := os.read(self.fifo, 1 << 16)):
                break
            buffer += chunk
            start, lines = 0, []
            while len(buffer) >= (end := start + 4 + int.from_bytes(buffer[start : start + 4], "big")):
                self.records.append(protobuf_fields(buffer[start + 4 : end]))
                lines.append(self.records[-1].get(3, b"") + b"\n")
                start = end
            buffer = buffer[start:]
            os.write(LINES, b"".join(lines))
        os.close(self.fifo)

    def finish(self) -> None:
        self.stopping = True
        self.join()
        # The order of the two streams is not defined.
        for record in sorted(self.records[self.first :][:20], key=lambda record: bytes(record[1])):
            line = record.get(3, b"").decode(errors="replace")
            shown = {"source": record[1].decode(), "line": line if len(line) < 80 else f"{len(line)} bytes"}
            partial = protobuf_fields(record.get(5, b""))
            piece = {"last": bool(partial.get(1)), "id": partial[2].decode(), "ordinal": partial[3]} if partial else None
            note("record", {**shown, "has_time": record[2] > 10**18, "partial": bool(record.get(4)), "piece": piece})


class Logs:
    def __init__(self) -> None:
        self.sessions: dict[str, LogSession] = {}
        self.records: dict[str, list[dict[int, Any]]] = {}

    def call(self, method: str, body: Json) -> Json | Iterator[bytes]:
        if method == "Capabilities":
            return {"Cap": {"ReadLogs": "read-logs" in sys.argv}}
        if method == "StartLogging":
            if "refuse" in body["Info"]["Config"]:
                return {"Err": REFUSAL}
            self.sessions[body["File"]] = LogSession(body["File"], self.records.setdefault(body["Info"]["ContainerID"], []))
        if method == "StopLogging" and (session := self.sessions.pop(body["File"], None)):
            session.finish()
        if method == "ReadLogs":
            return self.read(body["Info"]["ContainerID"], body["Config"]["Tail"])
        return {}

    def read(self, container: str, tail: int) -> Iterator[bytes]:
        records = self.records.get(container, [])
        for record in records if tail < 0 else records[max(0, len(records) - tail) :]:
            line = b"from the plugin: " + record.get(3, b"") + b"\n"
            frame = b"\x0a\x06" + record[1] + b"\x10" + protobuf_varint(record[2]) + b"\x1a" + protobuf_varint(len(line)) + line
            yield struct.pack(">I", len(frame)) + frame


def attribute(kind: int, data: bytes) -> bytes:
    return struct.pack("HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)


def link(name: str) -> bytes:
    """An ifinfomsg with IFLA_IFNAME."""
    return bytes(16) + attribute(3, name.encode() + b"\0")


def netlink(kind: int, flags: int, payload: bytes) -> None:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as route:
        # NLM_F_REQUEST | NLM_F_ACK
        route.send(struct.pack("IHHII", 16 + len(payload), kind, flags | 5, 1, 0) + payload)
        if error := -struct.unpack_from("i", route.recv(4096), 16)[0]:
            raise OSError(error, os.strerror(error))


class Networks:
    """Gives each endpoint one end of a veth pair."""

    def __init__(self) -> None:
        self.gateways: dict[str, str] = {}
        self.refused: set[str] = set()
        # The endpoint option `join` holds JSON that replaces fields of the response to Join.
        self.overrides: dict[str, Json] = {}

    def call(self, method: str, body: Json) -> Json:
        inner, outer = (prefix + body.get("EndpointID", "")[:8] for prefix in ("reci", "reco"))
        options = json.dumps(body.get("Options"))
        if method == "GetCapabilities":
            return {"Scope": "global" if "global-scope" in sys.argv else "local", "ConnectivityScope": "local"}
        if method == "CreateNetwork":
            if "refuse-network" in options:
                return {"Err": REFUSAL}
            self.gateways[body["NetworkID"]] = body["IPv4Data"][0].get("Gateway", "0.0.0.0").split("/")[0]
        if method == "CreateEndpoint":
            if "refuse-join" in options:
                self.refused.add(inner)
            self.overrides[inner] = json.loads(body["Options"].get("join", "{}"))
            # RTM_NEWLINK with NLM_F_CREATE; IFLA_LINKINFO holds the kind and the peer.
            netlink(16, 0x400, link(outer) + attribute(18, attribute(1, b"veth") + attribute(2, attribute(1, link(inner)))))
            if "address" in body["Options"]:
                return {"Interface": {"Address": body["Options"]["address"], "MacAddress": "02:00:00:00:00:07"}}
        if method == "Join":
            note("sandbox", {"exists": os.path.lexists(ROOT + body["SandboxKey"].replace("/var/run/", "/run/"))})
            if "open-sandbox" in sys.argv:
                with open(ROOT + body["SandboxKey"], "rb") as sandbox:
                    note("namespace", {"inode": os.fstat(sandbox.fileno()).st_ino})
            if inner in self.refused:
                return {"Err": REFUSAL}
            gateway = self.gateways[body["NetworkID"]]
            route = {"Destination": f"10.200.{gateway.split('.')[1]}.0/24", "RouteType": 0, "NextHop": gateway}
            joined = {"InterfaceName": {"SrcName": inner, "DstPrefix": "eth"}, "Gateway": gateway, "StaticRoutes": [route]}
            return {**joined, **self.overrides[inner]}
        if method == "EndpointOperInfo":
            return {"Value": {}}
        if method == "DeleteEndpoint":
            note("link", {"is_back_in_host": inner in dict(socket.if_nameindex()).values()})
            with contextlib.suppress(OSError):
                netlink(17, 0, link(outer))
        return {}


class Addresses:
    """Assigns the lowest free address, from the hundredth on."""

    def __init__(self) -> None:
        self.used: set[str] = set()

    def call(self, method: str, body: Json) -> Json:
        if method == "GetCapabilities":
            return {"RequiresMACAddress": False, "RequiresRequestReplay": "replay" in sys.argv}
        if method == "GetDefaultAddressSpaces":
            return {"LocalDefaultAddressSpace": "near", "GlobalDefaultAddressSpace": "far"}
        if method == "RequestPool":
            if "refuse" in (body["Options"] or {}):
                return {"Error": REFUSAL}
            pool = body["Pool"] or ("fd00:77::/64" if body["V6"] else "10.77.0.0/24")
            return {"PoolID": f"pool:{pool}", "Pool": pool}
        if method == "RequestAddress":
            network = ipaddress.ip_network(body["PoolID"].removeprefix("pool:"))
            address = body["Address"] or next(free for n in range(100, 200) if (free := str(network[n])) not in self.used)
            if address in self.used:
                return {"Error": REFUSAL}
            self.used.add(address)
            return {"Address": f"{address}/{network.prefixlen}"}
        if method == "ReleaseAddress":
            self.used.discard(body["Address"])
        return {}


def secret(_method: str, body: Json) -> Json:
    labels = body.get("SecretLabels") or {}
    if "refuse" in labels:
        return {"Err": REFUSAL}
    return {"Value": base64.b64encode(f"value of {body['SecretName']}".encode()).decode(), "DoNotReuse": "per-task" in labels}


def authorize(method: str, body: Json) -> Json:
    refused = ("refuse-request" if method == "AuthZReq" else "refuse-response") in body["RequestUri"]
    return {"Allow": not refused, "Msg": REFUSAL if refused else ""}


def metrics(method: str, _body: Json) -> Json:
    if method == "StartMetrics":
        try:
            with socket.socket(socket.AF_UNIX) as stream:
                stream.settimeout(10)
                stream.connect(ROOT + "/run/docker/metrics.sock")
                stream.sendall(b"GET /metrics HTTP/1.0\r\nHost: plugin\r\n\r\n")
                text = stream.makefile("rb").read()
            note("metrics", {"status": text[9:12].decode(), "has_container_states": b"engine_daemon_container_states" in text})
        except OSError as error:
            note("metrics", {"error": str(error)})
    return {}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null") or {}
        name = self.path.lstrip("/")
        kind, method = name.split(".")
        # The records of a session come before its end.
        if name != "LogDriver.StopLogging":
            note(name, body)
        response = {"Implements": KINDS} if kind == "Plugin" else SERVICES[kind](method, body)
        if name == "LogDriver.StopLogging":
            note(name, body)
        self.send_response(200)
        self.end_headers()
        self.wfile.writelines([json.dumps(response).encode()] if isinstance(response, dict) else response)

    def log_message(self, *_: Any) -> None:
        pass


class Server(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True
    request_queue_size = 128


if __name__ == "__main__":
    SOCKET, ROOT, KINDS = sys.argv[1], sys.argv[3].rstrip("/"), sys.argv[4].split(",")
    JOURNAL, LINES = (os.open(sys.argv[2] + suffix, os.O_WRONLY | os.O_CREAT | os.O_APPEND) for suffix in ("", ".lines"))
    SERVICES: dict[str, Any] = {
        "LogDriver": Logs().call,
        "NetworkDriver": Networks().call,
        "IpamDriver": Addresses().call,
        "SecretProvider": secret,
        "AuthZPlugin": authorize,
        "MetricsCollector": metrics,
    }
    # As the first process of a PID namespace, it would ignore SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    os.makedirs(os.path.dirname(SOCKET), exist_ok=True)
    # The socket gets its name once it accepts connections.
    server = Server(SOCKET + "~", Handler)
    os.rename(SOCKET + "~", SOCKET)
    server.serve_forever()
