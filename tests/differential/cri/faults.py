"""Failing CNI programs, races and malformed streams. After each case nothing may be left behind."""

from __future__ import annotations

import random
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from engines import busybox_rootfs

from . import runtimes
from .client import Status, api
from .node import Node, wait_for, write_network
from .streams import PING, SYN_STREAM, Spdy, WebSocket

RESULT = """echo '{"ips":[{"address":"10.88.9.9/16"}]}'"""
HANG = 'touch "$0.hangs"; sleep 1000'


def install(node: Node, add: str = RESULT, delete: str = "true") -> None:
    """Appends a script to the chain, so that it runs when the pod already has an address."""
    program = node.folder / "cni/faulty"
    program.with_suffix(".hangs").unlink(missing_ok=True)
    program.write_text(f"#!/bin/sh\nif [ $CNI_COMMAND = ADD ]; then {add}; else {delete}; fi\n")
    program.chmod(0o755)
    write_network(node.folder, {"type": "faulty"})


def expect_error(code: str, message: str, action: Callable[[], object]) -> None:
    try:
        action()
    except Status as status:
        assert status.code == code and message in str(status), status
    else:
        raise AssertionError(f"success instead of {code}")


def begin_hanging_pod(node: Node) -> Any:
    install(node, HANG)
    call = node.call.begin("RunPodSandbox", config=node.pod_config())
    wait_for("CNI program", (node.folder / "cni/faulty.hangs").exists)
    return call


def add_fails(node: Node) -> None:
    scripts = {"no route": """echo '{"code":11,"msg":"no route"}'; exit 1""", "invalid result": "echo text", "exceeds": "yes"}
    for message, script in scripts.items():
        install(node, script)
        expect_error("UNKNOWN", message, lambda: node.pod("retried"))
        assert not node.addresses() and not node.call("ListPodSandbox").items


def del_fails(node: Node) -> None:
    install(node, delete="echo busy >&2; exit 1")
    pod = node.pod()
    expect_error("UNKNOWN", "busy", lambda: node.call("StopPodSandbox", pod_sandbox_id=pod))
    expect_error("UNKNOWN", "busy", lambda: node.call("RemovePodSandbox", pod_sandbox_id=pod))
    install(node, "exit 1", "exit 1")
    expect_error("UNKNOWN", "ADD", node.pod)
    node.restart()
    assert [pod.state for pod in node.call("ListPodSandbox").items] == [api.SANDBOX_NOTREADY] * 2
    install(node, delete='echo $CNI_CONTAINERID >>"$0.deleted"')
    (node.folder / "net.d/10-pods.conflist").unlink()
    node.remove_pods()
    assert len(set((node.folder / "cni/faulty.deleted").read_text().split())) == 2


def program_missing(node: Node) -> None:
    write_network(node.folder, {"type": "absent"})
    assert not node.condition("NetworkReady")
    expect_error("UNKNOWN", "absent", node.pod)


def add_cancelled(node: Node) -> None:
    call = begin_hanging_pod(node)
    write_network(node.folder)
    other = node.pod()
    assert not call.done(), "a hanging program must not block other pods"
    call.cancel()
    wait_for("rollback", lambda: node.addresses() == [node.pod_status(other).network.ip], timeout=30)


def add_orphaned(node: Node) -> None:
    call = begin_hanging_pod(node)
    node.restart()
    assert call.code().name == "UNAVAILABLE"
    assert all(pod.state == api.SANDBOX_NOTREADY for pod in node.call("ListPodSandbox").items)


def add_times_out(node: Node) -> None:
    install(node, HANG)
    expect_error("DEADLINE_EXCEEDED", "faulty", node.pod)
    assert not node.addresses()


def races(node: Node) -> None:
    config = node.pod_config()
    calls = [node.call.begin("RunPodSandbox", config=config) for _ in range(4)]
    assert [call.code().name for call in calls].count("OK") == 1
    for seed in range(4):
        pod = node.pod()
        running, created = node.start(pod), node.create(pod)
        requests: list[tuple[str, dict[str, Any]]] = [
            ("CreateContainer", node.create_request(pod)),
            ("StartContainer", {"container_id": created}),
            *((method, {"container_id": running}) for method in ("StopContainer", "RemoveContainer") * 2),
            *((method, {"pod_sandbox_id": pod}) for method in ("StopPodSandbox", "RemovePodSandbox") * 2),
        ]
        random.Random(seed).shuffle(requests)
        for method, call in [(method, node.call.begin(method, **fields)) for method, fields in requests]:
            allowed = ("OK",) if method.startswith(("Stop", "Remove")) else ("OK", "NOT_FOUND", "FAILED_PRECONDITION")
            assert call.code().name in allowed, f"{method}: {call.code()}: {call.details()}"


def malformed_frames(node: Node) -> None:
    container, dice = node.start(node.pod()), random.Random(1)
    for word in (0, 1, 3, 99, SYN_STREAM, PING, 0xFFFF_FFFF) * 2:
        url = node.call("Exec", container_id=container, cmd=["cat"], stdin=True).url
        with Spdy(node, url) as client:
            client.open("error")
            client.open("stdin")
            with suppress(OSError):
                client.send(word, dice.randbytes(dice.randrange(40)))
                client.socket.sendall(dice.randbytes(50))
                client.socket.shutdown(socket.SHUT_WR)
            client.read_until()
    wait_for("end of the commands", lambda: not node.exec(container, "pidof cat"))
    assert [line.split()[3] for line in node.host(f"ss -Hltn sport = {urlsplit(url).port}")] == [urlsplit(url).netloc]


def cleanups(node: Node) -> None:
    """Neither kubelet's garbage collection nor Docker's prune removes what belongs to the other."""
    node.engine.import_image("mine", busybox_rootfs())
    image = node.call("ImageStatus", image={"image": "mine"}).image
    assert image.pinned and image.repo_tags == ["docker.io/library/mine:latest"], image
    with suppress(Status):
        node.call("RemoveImage", image={"image": image.id})
    docker = node.engine.require("POST", "/containers/create", {"Image": "mine"}).json()["Id"]
    node.call("RemoveContainer", container_id=docker)
    pod = node.pod()
    node.wait(exited := node.start(pod, "true", image=image.id))
    created = node.create(pod)
    assert node.engine.require("POST", "/containers/prune").json()["ContainersDeleted"] == [docker]
    assert {container.id for container in node.call("ListContainers").containers} == {exited, created}


def background_child(node: Node) -> None:
    """A lifecycle hook may leave a process that holds its output open."""
    container = node.start(node.pod())
    response = node.call("ExecSync", deadline=30, container_id=container, cmd=["sh", "-c", "sleep 4321 & echo done"])
    assert (response.exit_code, response.stdout) == (0, b"done\n")
    assert node.host("pgrep -fx 'sleep 4321'")


def shim_killed(node: Node) -> None:
    pod = node.pod(security={"namespace_options": {"pid": "POD"}})
    container = node.start(pod)
    # The script sees only this node's processes. One shim may exit with another before it is signalled.
    node.host("kill -9 $(pidof shoal-shim) || true")
    assert node.wait(container)[0] != 0
    wait_for("SANDBOX_NOTREADY", lambda: node.pod_status(pod).state == api.SANDBOX_NOTREADY)


def input_before_disconnect(node: Node) -> None:
    """Client libraries copy a file by sending it and closing, because their protocol has no end of input."""
    container = node.start(node.pod())
    url = node.call("Exec", container_id=container, cmd=["sh", "-c", "echo ready; wc -c >/size"], stdin=True, stdout=True).url
    with WebSocket(node, url, "v4.channel.k8s.io") as client:
        client.expect(1, b"ready\n")
        for _ in range(1000):
            client.send(0, bytes(100))
    size = wait_for("end of input", lambda: node.exec(container, "cat /size"))
    assert size == ["100000"], size


def large_requests(node: Node) -> None:
    """kubelet adds seven variables per service, and allows 256 KiB of annotations."""
    annotations = {"large": "x" * (256 << 10)}
    envs = [{"key": f"SERVICE_{index}", "value": b"x" * 40} for index in range(14000)]
    mounts = [{"container_path": f"/mnt/{index}", "host_path": f"{node.folder}/net.d"} for index in range(500)]
    pod = node.pod(annotations=annotations, metadata={"name": "n" * 253, "namespace": "s" * 63, "uid": "uid"})
    container = node.start(pod, name="c" * 63, command=["sleep", "1000"], envs=envs, mounts=mounts, annotations=annotations)
    node.restart()
    assert node.status(container).annotations == node.pod_status(pod).annotations == annotations
    assert node.exec(container, "env | grep -c SERVICE_; ls /mnt | wc -l") == ["14000", "500"]
    container = node.wait_for_output(node.start(pod, "trap exit TERM; echo ready; sleep 1000 & wait"))
    probes = [node.call.begin("ExecSync", container_id=container, cmd=["sleep", "1"], timeout=2**63 - 1) for _ in range(200)]
    assert {probe.result().exit_code for probe in probes} == {0}
    node.call("StopContainer", container_id=container, timeout=2**63 - 1)


QUICK = [add_fails, del_fails, program_missing, races, malformed_frames, cleanups, shim_killed, input_before_disconnect]
SLOW = [add_cancelled, add_orphaned, background_child, large_requests, add_times_out]
CASES = {case.__name__: case for case in QUICK + SLOW}


def run(*names: str) -> None:
    def play(name: str, node: Node) -> None:
        write_network(node.folder)
        CASES[name](node)

    selected = [case.__name__ for case in QUICK] if names == ("quick",) else names or CASES
    for name, _ in runtimes.run_each("shoal", selected, play):
        print(f"{name}: passed", flush=True)
