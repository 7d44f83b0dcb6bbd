"""Measures shoald beside containerd with runc, in turns, with the same CNI programs and their data on the same disk."""

from __future__ import annotations

import itertools
import re
import socket
import statistics
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from . import runtimes
from .node import Fields, Node

# The least that kubelet sends; the lists return all of it.
LABELS = {f"io.kubernetes.{key}": "x" * 36 for key in ("pod.name", "pod.namespace", "pod.uid", "container.name")}
METADATA: Fields = {"labels": LABELS, "annotations": {f"io.kubernetes.container.field{index}": "x" * 20 for index in range(5)}}
WORKLOAD = ["sleep", "999999"]
# Lets both daemons finish their background work and return memory.
SETTLE_SECONDS = 5


class BareClient:
    """Sends requests without fields over plain HTTP/2 and decodes nothing, so that nearly all of the time is the runtime's."""

    DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
    END_STREAM, ACK, END_HEADERS = 1, 1, 4

    def __init__(self, node: Node) -> None:
        self.socket, self.ids = socket.socket(socket.AF_UNIX), itertools.count(1, 2)
        self.socket.connect(str(node.folder / "cri.sock"))
        self.reader, window = self.socket.makefile("rb", 1 << 18), (1 << 30).to_bytes(4)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(self.SETTINGS, 0, 0, b"\0\4" + window))
        self.socket.sendall(self.frame(self.WINDOW_UPDATE, 0, 0, window))

    @staticmethod
    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload

    def call(self, method: bytes) -> int:
        """Returns the size of the response."""
        stream, size, path = next(self.ids), 0, b"/runtime.v1.RuntimeService/" + method
        # HPACK: POST, http, and literal values for the path, authority and content type.
        headers = b"\x83\x86\x04%c%s\x01\x09localhost\x0f\x10\x10application/grpc" % (len(path), path)
        request = self.frame(self.HEADERS, self.END_HEADERS, stream, headers)
        self.socket.sendall(request + self.frame(self.DATA, self.END_STREAM, stream, bytes(5)))
        while True:
            length, kind, flags = struct.unpack("3sBB4x", self.reader.read(9))
            payload = self.reader.read(int.from_bytes(length))
            if kind == self.DATA:
                size += len(payload)
            elif kind == self.HEADERS and flags & self.END_STREAM:
                return size
            elif kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
                self.socket.sendall(self.frame(kind, self.ACK, 0, payload if kind == self.PING else b""))


def start_pod(node: Node) -> str:
    resources = {"cpu_shares": 2, "cpu_period": 100000, "oom_score_adj": 1000}
    return node.start(node.pod(**METADATA), command=WORKLOAD, resources=resources, **METADATA)


def descendants(pid: str) -> Iterator[Path]:
    for children in Path("/proc", pid).glob("task/*/children"):
        with suppress(FileNotFoundError, ProcessLookupError):
            for child in children.read_text().split():
                yield Path("/proc", child)
                yield from descendants(child)


def memory(node: Node) -> float:
    """Returns the proportional set size of the daemon, shims and pause processes, in MiB."""
    total = 0
    for process in descendants(str(node.engine.pid)):
        with suppress(FileNotFoundError, ProcessLookupError):
            if (process / "cmdline").read_text().split("\0")[:-1] != WORKLOAD:
                total += sum(map(int, re.findall(r"^Pss: +(\d+)", (process / "smaps_rollup").read_text(), re.MULTILINE)))
    return total / 1024


def time_in_turns(nodes: list[Node], count: int, action: Callable[[Node], object]) -> list[float]:
    """Returns each node's median in milliseconds."""
    samples: dict[Node, list[float]] = {node: [] for node in nodes}
    for turn in range(count):
        for node in nodes[:: 1 if turn % 2 else -1]:
            start = time.perf_counter()
            action(node)
            samples[node].append((time.perf_counter() - start) * 1000)
    return [statistics.median(samples[node]) for node in nodes]


def measure(pods: int) -> dict[tuple[str, float | None], list[float]]:
    """Returns the figures of both runtimes, by name and target ratio."""
    with runtimes.start("containerd", benchmark=True) as reference, runtimes.start("shoal", benchmark=True) as ours:
        nodes = [reference, ours]
        # The first pod also pays for the bridge, the pause image and the programs' pages.
        first = {node: start_pod(node) for node in nodes}

        def probe(node: Node) -> None:
            assert node.call("ExecSync", container_id=first[node], cmd=["true"], timeout=10).exit_code == 0

        def relist(node: Node) -> None:
            assert len(node.call("ListPodSandbox").items) == len(node.call("ListContainers").containers) == pods

        bare = {node: BareClient(node) for node in nodes}

        def relist_bare(node: Node) -> None:
            assert min(bare[node].call(b"ListPodSandbox"), bare[node].call(b"ListContainers")) > 500 * pods

        time.sleep(SETTLE_SECONDS)
        before = {node: memory(node) for node in nodes}
        starts = time_in_turns(nodes, pods - 1, start_pod)
        time.sleep(SETTLE_SECONDS)
        return {
            ("sandbox and container, ms", 0.35): starts,
            ("memory per pod, MiB", 0.15): [(memory(node) - before[node]) / (pods - 1) for node in nodes],
            ("exec probe, ms", 0.2): time_in_turns(nodes, 50, probe),
            (f"listing {pods} pods and their containers, ms", 0.5): time_in_turns(nodes, 200, relist),
            ("the same without a gRPC library, ms", None): time_in_turns(nodes, 200, relist_bare),
            ("statistics of all containers, ms", None): time_in_turns(nodes, 5, lambda node: node.call("ListContainerStats")),
        }


def run(rounds: int = 5, pods: int = 110) -> None:
    results, missed = [measure(pods) for _ in range(rounds)], []
    print(f"| median of {rounds} rounds | containerd | Shoal | ratio | target |\n|---|---|---|---|---|")
    for name, target in results[0]:
        reference, ours = (statistics.median(result[name, target][index] for result in results) for index in range(2))
        print(f"| {name} | {reference:.2f} | {ours:.2f} | {ours / reference:.2f} | {target or ''} |")
        if target and ours / reference > target:
            missed.append(name)
    assert not missed, f"missed targets: {missed}"
