"""A container's life, its process, ExecSync and events."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ..client import Status, api, grpc
from ..node import Fields, Node, wait_for
from ..registry import HOST
from ..transcript import Transcript

TRAPS = "trap 'exit 15' TERM; trap 'exit 10' USR1; trap 'exit 12' USR2; echo ready; sleep 1000 & wait"


def lifecycle(node: Node, see: Transcript) -> None:
    pod, metadata = node.pod("web"), {"name": "app", "attempt": 3}
    container = node.create(pod, TRAPS, metadata=metadata, image=node.pull("busybox"), labels={"a": "1"}, annotations={"b": "ü"})
    see("created", node.status(container))
    see.attempt("same name", node.create, pod, metadata=metadata)
    see.attempt("no metadata", node.create, pod, metadata=None)
    see.attempt("unknown image", node.create, pod, image=f"{HOST}/none")
    for turn in ("start", "start again"):
        see.call(turn, "StartContainer", container_id=container)
    see("running", node.status(node.wait_for_output(container)))
    see.call("list", "ListContainers")
    for turn in ("stop", "stop again"):
        see.call(turn, "StopContainer", container_id=container, timeout=60)
    see("exited", status := node.status(container))
    see("times are ordered", status.created_at <= status.started_at <= status.finished_at)
    see.call("start after the exit", "StartContainer", container_id=container)
    see.attempt("exec after the exit", node.exec, container, "true")

    created, running = node.create(pod, name="created", labels={"a": "2"}), node.start(node.pod(), name="running")
    filters: dict[str, Fields] = {
        "id": {"id": container},
        "prefix": {"id": container[:13]},
        "pod": {"pod_sandbox_id": pod},
        "pod prefix": {"pod_sandbox_id": pod[:13]},
        "id in another pod": {"id": running, "pod_sandbox_id": pod},
        "label": {"label_selector": {"a": "1"}},
        **{state: {"state": {"state": state}} for state in api.ContainerState.keys()},
    }
    for name, fields in filters.items():
        see(f"filter by {name}", sorted(item.metadata.name for item in node.call("ListContainers", filter=fields).containers))
    see.call("stop before the start", "StopContainer", container_id=created)
    for name, target in {"exited": container, "again": container, "created": created, "running": running}.items():
        see.call(f"remove {name}", "RemoveContainer", container_id=target)
    see.call("remaining", "ListContainers")
    see.attempt("name is free again", node.create, pod, metadata=metadata)


def exits(node: Node, see: Transcript) -> None:
    pod = node.pod()

    def stop(script: str, timeout: int, **fields: Any) -> Any:
        container = node.wait_for_output(node.start(pod, script, **fields))
        node.call("StopContainer", container_id=container, timeout=timeout)
        return node.status(container).exit_code

    see("success", node.wait(node.start(pod, "true")))
    see("failure", node.wait(node.start(pod, "exit 7")))
    see("no grace period", stop(TRAPS, 0))
    see("the image's signal", stop(TRAPS, 60, image=node.pull("signal")))
    see("the container's signal", stop(TRAPS, 60, stop_signal="SIGUSR2"))
    start = time.monotonic()
    see("ignored signal", [stop("echo ready; exec sleep 1000", 1), time.monotonic() - start >= 1])

    slow = node.wait_for_output(node.start(pod, "trap 'echo stopping' TERM; echo ready; while :; do sleep 1000 & wait; done"))
    patient = node.call.begin("StopContainer", container_id=slow, timeout=1000)
    wait_for("signal", lambda: "stopping" in node.output(slow))
    see.call("exec during a stop", "ExecSync", deadline=30, container_id=slow, cmd=["true"])
    see.call("a shorter stop overtakes", "StopContainer", deadline=30, container_id=slow)
    see("the longer stop", patient.result())

    broken = node.create(pod, command=["/none"])
    see.call("missing program", "StartContainer", container_id=broken)
    see("its status", [*node.wait(broken), "/none" in node.status(broken).message, str(node.status(broken).finished_at)])
    limit = {"memory_limit_in_bytes": 16 << 20, "memory_swap_limit_in_bytes": 16 << 20}
    # The delay lets containerd subscribe to the cgroup's events.
    see("out of memory", node.wait(node.start(pod, "sleep 0.5; exec dd if=/dev/zero of=/dev/null bs=64M", resources=limit)))


def process(node: Node, see: Transcript) -> None:
    pod, image = node.pod("web"), node.pull("entrypoint")
    for command in ([], ["echo", "command"]):
        for args in ([], ["", "args"]):
            see(f"command {command}, args {args}", node.run(pod, image=image, command=command, args=args))
    see.attempt("no command", node.run, pod, image=node.pull("signal"), command=[])
    envs = [{"key": key, "value": value} for key, value in [("A", b"1"), ("B", b""), ("C", b"x=$A"), ("A", b"2")]]
    see("environment", sorted(node.run(pod, image=image, command=["/bin/env"], envs=envs)))
    see("the image's directory", node.run(pod, "pwd; umask", image=image))
    see("new directory", node.run(pod, "pwd", working_dir="/new/directory"))
    see("terminal", node.run(pod, "tty; echo $TERM", tty=True))
    see("no input", node.run(pod, "cat; echo ended"))
    labels = {"shoal.unknown": "x", "com.docker.swarm.task.id": "x", "io.kubernetes.pod.name": "other"}
    see.attempt("labels", lambda: dict(node.status(node.start(pod, image=node.pull("volume"), labels=labels)).labels))


def exec_sync(node: Node, see: Transcript) -> None:
    user = {"run_as_user": {"value": 1000}, "supplemental_groups": [5], "no_new_privs": True}
    container = node.start(node.pod(), envs=[{"key": "A", "value": b"1"}], working_dir="/tmp", security=user, tty=True)

    def run(*cmd: str, timeout: int = 0) -> Any:
        response = node.call("ExecSync", container_id=container, cmd=cmd, timeout=timeout)
        return response.exit_code, response.stdout, response.stderr

    see("output", run("sh", "-c", r"printf 'a\0\377'; echo error >&2; exit 3"))
    see("inherited", node.exec(container, "echo $A $HOME; pwd; id -G; tty; cat; grep NoNewPrivs /proc/self/status"))
    see("signal", run("sh", "-c", "kill -9 $$"))
    see("large output", len(run("head", "-c", "5000000", "/dev/zero")[1]))
    see.attempt("output past kubelet's limit", lambda: run("head", "-c", "20000000", "/dev/zero")[0])
    see.attempt("missing program", run, "/none")
    see.attempt("no command", run)
    see.attempt("timeout", run, "sleep", "4321", timeout=1)
    wait_for("end of the command", lambda: not node.host("pgrep -fx 'sleep 4321' || true"))
    call = node.call.begin("ExecSync", container_id=container, cmd=["sleep", "4322"])
    wait_for("command", lambda: node.host("pgrep -fx 'sleep 4322' || true"))
    call.cancel()
    wait_for("end of the cancelled command", lambda: not node.host("pgrep -fx 'sleep 4322' || true"))
    with ThreadPoolExecutor(10) as pool:
        see("concurrent", [output for _, output, _ in pool.map(lambda number: run("echo", str(number)), range(10))])


def events(node: Node, see: Transcript) -> None:
    stream = node.call.begin("GetContainerEvents")
    container = node.start(node.pod())
    node.call("StopContainer", container_id=container)
    node.call("RemoveContainer", container_id=container)

    def read() -> list[str]:
        kinds: list[str] = []
        try:
            while "CONTAINER_DELETED_EVENT" not in kinds:
                if (event := next(stream)).container_id == container:
                    kinds.append(api.ContainerEventType.Name(event.container_event_type))
        except grpc.RpcError as error:
            raise Status("GetContainerEvents", error) from None
        return kinds

    see.attempt("of a container", read)
    stream.cancel()


SCENARIOS = [lifecycle, exits, process, exec_sync, events]
