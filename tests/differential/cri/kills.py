"""Kills the daemon under running pods, and in the middle of each call that changes state."""

from __future__ import annotations

import os
import random
import signal
import time
from collections import Counter
from typing import Any

from . import runtimes
from .client import api
from .node import Node, read_log, wait_for
from .registry import HOST

# Marks its end, so that the loss of the last lines is noticed too.
COUNT = "trap 'stop=1' TERM; i=0; until [ $stop ]; do echo $((i++)); usleep 50000; done; echo $i; echo end"


def seeded_dice() -> random.Random:
    seed = int(os.environ.get("SHOAL_SEED", 1))
    print(f"SHOAL_SEED={seed}")
    return random.Random(seed)


def under_pods(kills: int = 20, count: int = 30) -> None:
    dice = seeded_dice()
    with runtimes.start("shoal") as node:
        modes = [{"namespace_options": {"pid": "CONTAINER" if index % 3 else "POD"}} for index in range(count)]
        pods = [node.pod(security=mode, labels={"a": "b"}, annotations={"c": "d"}) for mode in modes]
        containers = [node.wait_for_output(node.start(pod, COUNT, labels={"e": "f"})) for pod in pods]
        logs = {container: [node.log_path(container)] for container in containers}

        def statuses() -> list[Any]:
            return [*map(node.pod_status, pods), *map(node.status, containers)]

        before = statuses()
        for turn, number in enumerate([signal.SIGKILL] * kills + [signal.SIGTERM]):
            pod, container = dice.choice(list(zip(pods, containers, strict=True)))
            ending = node.start(pod, "usleep 50000; exit 7")
            current = logs[container][-1]
            logs[container].insert(-1, current.rename(current.with_suffix(f".{turn}")))
            node.restart(number)
            for old, new in zip(before, statuses(), strict=True):
                assert old == new, f"restart {turn} changed\n{old}\nto\n{new}"
            node.call("ReopenContainerLog", container_id=container)
            assert node.wait(ending) == (7, "Error")
            address = node.pod_status(dice.choice(pods)).network.ip
            assert node.exec(container, f"ping -c 1 {address} >/dev/null; echo $?") == ["0"]
        total = 0
        for container, files in logs.items():
            node.call("StopContainer", container_id=container, timeout=60)
            lines = [text for file in files for _, _, text in read_log(file)]
            assert lines == [*map(str, range(len(lines) - 1)), "end"], f"{files} lost or repeated a line"
            total += len(lines)
        node.clean_up()
        print(f"{kills} kills and one shutdown under {count} pods: no restart, all {total} log lines present")


class Interrupter:
    """Plays a pod's life. It times each call once, and from then on kills the daemon at a random moment of it."""

    def __init__(self, node: Node) -> None:
        self.node, self.dice = node, seeded_dice()
        self.durations: dict[str, float] = {}
        self.interrupted: Counter[str] = Counter()

    def call(self, method: str, **fields: Any) -> bool:
        """Returns whether the call was acknowledged."""
        start, call = time.monotonic(), self.node.call.begin(method, **fields)
        if method in self.durations:
            time.sleep(self.dice.uniform(0, self.durations[method]))
            self.node.restart()
        code: str = call.code().name
        self.durations.setdefault(method, time.monotonic() - start)
        assert code in ("OK", "UNAVAILABLE"), f"{method}: {code}: {call.details()}"
        self.interrupted[method] += code != "OK"
        return code == "OK"

    def retry(self, method: str, **fields: Any) -> None:
        if not self.call(method, **fields):
            self.node.call(method, **fields)

    def run_pod(self) -> str:
        node, namespaces = self.node, {"namespace_options": {"pid": self.dice.choice(["POD", "CONTAINER"])}}
        config = node.pod_config(security=namespaces, port_mappings=[{"container_port": 80, "host_port": 8080}])
        ready = {"state": {"state": "SANDBOX_READY"}}
        if not self.call("RunPodSandbox", config=config) and not node.call("ListPodSandbox", filter=ready).items:
            node.remove_pods()
            node.call("RunPodSandbox", config=config)
        (pod,) = node.call("ListPodSandbox", filter=ready).items
        assert node.addresses() == [node.pod_status(pod.id).network.ip]
        node.configs[pod.id] = config
        return str(pod.id)

    def run_container(self, pod: str, image: str) -> str:
        node, request = self.node, self.node.create_request(pod, image=image)
        if not self.call("CreateContainer", **request) and not node.call("ListContainers").containers:
            node.call("CreateContainer", **request)
        (container,) = node.call("ListContainers").containers
        if not self.call("StartContainer", container_id=container.id):
            # The process may run or not, but the status must say which.
            if node.status(container.id).state != api.CONTAINER_RUNNING:
                wait_for("end of the process", lambda: not node.host("pgrep -fx 'sleep 1000000' || true"))
                return node.start(pod, image=image)
        return str(container.id)

    def play(self) -> None:
        node, image = self.node, f"{HOST}/signal"
        self.retry("PullImage", image={"image": image})
        pod = self.run_pod()
        container = self.run_container(pod, image)
        self.retry("ExecSync", container_id=container, cmd=["true"])
        self.retry("ReopenContainerLog", container_id=container)
        self.retry("UpdateContainerResources", container_id=container, linux={"cpu_shares": 77})
        assert node.status(container).resources.linux.cpu_shares == 77
        self.retry("StopContainer", container_id=container)
        assert node.status(container).exit_code == 137
        self.retry("RemoveContainer", container_id=container)
        node.start(pod)
        self.retry("StopPodSandbox", pod_sandbox_id=pod)
        assert not node.addresses()
        self.retry("RemovePodSandbox", pod_sandbox_id=pod)
        assert not node.call("ListPodSandbox").items
        self.retry("RemoveImage", image={"image": image})
        assert not node.call("ImageStatus", image={"image": image}).HasField("image")
        node.clean_up()


def during_calls(rounds: int = 20) -> None:
    with runtimes.start("shoal") as node:
        interrupter = Interrupter(node)
        for _ in range(1 + rounds):
            interrupter.play()
        print(f"{rounds * len(interrupter.durations)} kills; calls that they interrupted: {dict(interrupter.interrupted)}")
