"""Sends requests over bare sockets. Threads with http.client take 0.4 ms of CPU for a request, as much as a leader does."""
import json
import selectors
import socket

from labapi import ApiError, Peer, now


def request(route: str, fields: dict[str, object] | None = None) -> bytes:
    body = b"" if fields is None else json.dumps(fields).encode()
    head = f"{route} HTTP/1.1\r\nHost: docker\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


def is_whole(answer: bytes) -> bool:
    """All peers give the length of an answer this short."""
    head, end, body = answer.partition(b"\r\n\r\n")
    return bool(end) and len(body) >= int(head.lower().split(b"content-length:")[1].split()[0])


def timed_requests(peer: Peer, requests: list[bytes], clients: int, status: int) -> tuple[float, list[float]]:
    """Seconds for all of them, and milliseconds for each. A client has one request under way at a time."""
    left, times = requests[::-1], []
    attempt = f"{requests[0].partition(b' HTTP')[0].decode()} on {peer.name}"
    pending: dict[socket.socket, tuple[float, bytes]] = {}

    def send(client: socket.socket) -> None:
        if left:
            pending[client] = now(), b""
            client.sendall(left.pop())

    sockets = [socket.socket(socket.AF_UNIX) for _ in range(clients)]
    with selectors.DefaultSelector() as selector:
        for client in sockets:
            client.connect(peer.sock)
            selector.register(client, selectors.EVENT_READ, client)
        start = now()
        for client in sockets:
            send(client)
        while pending:
            ready = selector.select(60)
            if not ready:
                raise ApiError(f"{attempt}: no answer within 60 s")
            for key, _ in ready:
                sent, answer = pending.pop(key.data)
                more = key.data.recv(65536)
                answer += more
                if more and not is_whole(answer):
                    pending[key.data] = sent, answer
                    continue
                if not answer.startswith(b"HTTP/1.1 %d" % status):
                    raise ApiError(f"{attempt}: {answer[:300]!r}")
                times.append((now() - sent) * 1e3)
                send(key.data)
        took = now() - start
    for client in sockets:
        client.close()
    return took, times


def creations(peer: Peer, specs: list[dict[str, object]], clients: int) -> tuple[float, list[float]]:
    return timed_requests(peer, [request("POST /services/create", spec) for spec in specs], clients, 201)
