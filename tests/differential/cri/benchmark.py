"""Measures shoald beside containerd with runc, in turns, with the same CNI programs and their data on the same disk."""

from __future__ import annotations

import re
import statistics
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

        time.sleep(SETTLE_SECONDS)
        before = {node: memory(node) for node in nodes}
        starts = time_in_turns(nodes, pods - 1, start_pod)
        time.sleep(SETTLE_SECONDS)
        return {
            ("sandbox and container, ms", 0.35): starts,
            ("memory per pod, MiB", 0.15): [(memory(node) - before[node]) / (pods - 1) for node in nodes],
            ("exec probe, ms", 0.2): time_in_turns(nodes, 50, probe),
            (f"listing {pods} pods and their containers, ms", 0.5): time_in_turns(nodes, 200, relist),
            ("two empty calls, ms", None): time_in_turns(nodes, 200, lambda node: [node.call("Version") for _ in range(2)]),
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
