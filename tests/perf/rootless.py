"""The measurements of ./rootless: medians of five samples, which the engines take in turn after one round of warm-up."""

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from labapi import Peer

SAMPLES = 5
STREAM_SECONDS = "2"
START_RATIO_MAX = 0.25
THROUGHPUT_RATIO_MIN = 0.9
NETBENCH = "/opt/tools/netbench"


def node(*arguments: str) -> str:
    return subprocess.check_output(["./node", *arguments], text=True).strip()


class Engine:
    """An engine with one of its network modes."""

    def __init__(self, name: str, address: str, network: str, port: int) -> None:
        self.node, self.address, self.network, self.port = f"user-{name}", address, network, str(port)
        self.peer = Peer(f"{name}={node('sock', self.node)},pid={node('pid', self.node)}")
        self.peer.ping_wait(30)
        info = self.peer.api("GET", "/info")
        if "name=rootless" not in info["SecurityOptions"] or "overlay" not in info["Driver"]:
            sys.exit(f"{name} is not rootless on overlayfs: {info}")
        self.title = f"Podman {info['ServerVersion']}, {network}" if name == "podman" else "Shoal"
        self.peer.api("POST", "/images/create?fromSrc=-&repo=busybox", Path(os.environ["LAB_BUSYBOX_ROOTFS"]).read_bytes(), raw=True)
        # It runs throughout, so no start pays for setting up a bridge.
        ports = {"5000/tcp": [{"HostPort": self.port}]}
        host = {"NetworkMode": network, "Binds": ["/opt/tools:/opt/tools:ro"], "PortBindings": ports}
        self.peer.run([NETBENCH, "sink", "5000"], host=host, ExposedPorts={"5000/tcp": {}})

    def time_start(self) -> float:
        began = time.perf_counter()
        container = self.peer.run(["sleep", "1000"], host={"NetworkMode": self.network}, StopSignal="SIGKILL")
        took = time.perf_counter() - began
        self.peer.rm(container)
        # The kernel removes the network namespace in the background.
        time.sleep(0.3)
        return took * 1000

    def stream_from_outside(self) -> float:
        return float(node("sw-exec", "tools/netbench", "tput", self.address, self.port, STREAM_SECONDS))

    def stream_from_host(self) -> float:
        return float(node("exec", self.node, NETBENCH, "tput", "127.0.0.1", self.port, STREAM_SECONDS))


def compare(engines: list[Engine], figure: str, unit: str, measure: Callable[[Engine], float]) -> bool:
    """Prints a row, and returns whether the first engine meets its goal against the best of the others."""
    rounds = [[measure(engine) for engine in engines] for _ in range(SAMPLES + 1)][1:]
    ours, *others = (statistics.median(samples) for samples in zip(*rounds, strict=True))
    ratio: float = ours / (min(others) if unit == "ms" else max(others))
    is_met = ratio <= START_RATIO_MAX if unit == "ms" else ratio >= THROUGHPUT_RATIO_MIN
    cells = " | ".join(f"{value:.1f} {unit}" for value in (ours, *others))
    print(f"| {figure} | {cells} | {ratio:.2f}{'' if is_met else ' (misses the goal)'} |", flush=True)
    return is_met


def main() -> int:
    # pasta is the default of `podman run`; Compose projects get a bridge.
    engines = [
        Engine("shoal", "10.99.0.1", "bridge", 8080),
        Engine("podman", "10.99.0.2", "pasta", 8080),
        Engine("podman", "10.99.0.2", "bridge", 8081),
    ]
    print(f"| figure | {' | '.join(engine.title for engine in engines)} | ratio to Podman's best |\n|---|---|---|---|---|")
    met = [
        compare(engines, "create and start", "ms", Engine.time_start),
        compare(engines, "published port, from another host", "Gbit/s", Engine.stream_from_outside),
        compare(engines, "published port, from localhost", "Gbit/s", Engine.stream_from_host),
    ]
    print(f"\nMedians of {SAMPLES}; {os.cpu_count()} CPUs, Linux {os.uname().release}: `tests/run long rootless-perf`")
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
