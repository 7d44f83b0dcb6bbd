"""Pods beside Docker's API in one daemon: lists, images, the trust policy, reloads and a reboot."""

from __future__ import annotations

import json
import signal
from typing import Any
from urllib.parse import quote

import engines

from . import runtimes
from .client import api, grpc
from .faults import expect_error
from .node import SLEEP, Node, wait_for
from .registry import HOST

SHARED_PID = {"namespace_options": {"pid": "POD"}}


def reload(node: Node, config: dict[str, Any]) -> None:
    """Returns when the daemon has applied the configuration."""
    labels = [f"reload={next(node.counter)}"]
    (node.folder / "daemon.json").write_text(json.dumps({**config, "labels": labels}))
    node.engine.signal_daemon(signal.SIGHUP)
    wait_for("reload", lambda: node.engine.require("GET", "/info").json()["Labels"] == labels)


def docker_commands(node: Node) -> None:
    def listed(filters: dict[str, list[str]]) -> list[str]:
        return [item["Id"] for item in node.engine.require("GET", f"/containers/json?all=1&filters={quote(json.dumps(filters))}").json()]

    container = node.wait_for_output(node.start(node.pod(), f"echo hello; {SLEEP}"))
    path = f"/containers/{container}"
    assert listed({}) == []
    # The second filter is the dashboard's.
    assert listed({"label": ["io.kubernetes.pod.name"]}) == listed({"is-task": ["false"]}) == [container]
    assert node.engine.require("GET", f"{path}/logs?stdout=1").body[8:] == b"hello\n"
    for read in ("json", "top", "stats?stream=0&one-shot=1", "archive?path=/etc/passwd", "archive?path=/etc/hostname"):
        node.engine.require("GET", f"{path}/{read}")
    for change in ("start", "restart", "rename?name=other"):
        assert node.engine.request("POST", f"{path}/{change}").status == 409, change
    assert node.engine.request("POST", "/networks/bridge/connect", {"Container": container}).status == 409
    node.engine.require("DELETE", f"{path}?force=1")
    wait_for("removal", lambda: not node.call("ListContainers").containers)


def secret_variables(node: Node) -> None:
    container = node.create(node.pod(), f"echo $TOKEN; {SLEEP}", envs=[{"key": "TOKEN", "value": b"not-on-disk"}])
    node.restart()
    node.call("StartContainer", container_id=container)
    assert node.output(node.wait_for_output(container)) == node.exec(container, "echo $TOKEN") == ["not-on-disk"]
    assert node.host(f"grep -rl not-on-disk {node.folder}/data/root || [ $? = 1 ]") == []


def pinned_images(node: Node) -> None:
    def is_pinned(image: str) -> bool:
        return bool(node.call("ImageStatus", image={"image": image}).image.pinned)

    node.engine.require("POST", f"/images/create?fromImage={HOST}/signal:latest")
    before, after, tagged, only_pods = map(node.pull, ("signal", "uid", "username", "entrypoint"))
    node.engine.require("POST", f"/images/create?fromImage={HOST}/uid:latest")
    node.engine.require("POST", f"/images/{tagged}/tag?repo=mine")
    node.restart()
    assert [*map(is_pinned, (before, after, tagged, only_pods))] == [True, True, True, False]
    expect_error("FAILED_PRECONDITION", "pinned", lambda: node.call("RemoveImage", image={"image": after}))
    node.call("RemoveImage", image={"image": only_pods})
    assert node.engine.request("GET", f"/images/{only_pods}/json").status == 404


def trust_policy(node: Node) -> None:
    image, pod = node.pull("volume"), node.pod()
    reload(node, {"trust-policy": {"rules": [{"scope": f"{HOST}/busybox", "action": "accept"}]}})
    assert node.run(pod, "echo trusted", image=node.pull("busybox")) == ["trusted"]
    expect_error("UNKNOWN", "SignatureValidationFailed", lambda: node.pull("volume"))
    expect_error("PERMISSION_DENIED", "trust policy", lambda: node.create(pod, image=image))
    reload(node, {})


def restart_without_live_restore(node: Node) -> None:
    container = node.start(pod := node.pod(security=SHARED_PID))
    before = node.pod_status(pod), node.status(container)
    reload(node, {"live-restore": False})
    node.restart(signal.SIGTERM)
    assert (node.pod_status(pod), node.status(container)) == before
    assert node.run(pod, "cat /proc/1/comm; kill 1") == ["pause"]
    wait_for("end of the sandbox", lambda: node.pod_status(pod).state == api.SANDBOX_NOTREADY)


def reboot(node: Node) -> None:
    """Imitates one: the shims die while no daemon sees it, and the run directories disappear."""
    container = node.start(pod := node.pod())
    pid = json.loads(node.call("ContainerStatus", container_id=container, verbose=True).info["info"])["pid"]
    node.engine.signal_daemon(signal.SIGSTOP)
    node.host(f"kill -9 $(ps -o ppid= -p {pid}); cd /run/engine/pods/{pod}; umount net ipc uts shm; rm -r /run/engine/pods/{pod}")
    node.restart()
    assert (node.pod_status(pod).state, node.status(container).state) == (api.SANDBOX_NOTREADY, api.CONTAINER_EXITED)
    wait_for("release of the address", lambda: not node.addresses())


def default_authority(node: Node) -> None:
    with grpc.insecure_channel(f"unix://{node.folder}/cri.sock") as channel:
        for _ in range(2):
            assert b"shoal" in channel.unary_unary("/runtime.v1.RuntimeService/Version")(b"", timeout=60)


def switch_by_reload(node: Node) -> None:
    socket = node.folder / "cri.sock"
    on = {"cri-socket": str(socket), "cni-conf-dir": f"{node.folder}/none"}
    reload(node, on)
    pod = node.pod(security={"namespace_options": {"network": "NODE", "pid": "CONTAINER"}})
    assert socket.stat().st_mode & 0o777 == 0o600
    reload(node, {})
    wait_for("removal of the socket", lambda: not socket.exists())
    reload(node, on)
    node.wait_until_ready()
    assert node.pod_status(pod).state == api.SANDBOX_READY


CASES = [default_authority, docker_commands, secret_variables, pinned_images, trust_policy, restart_without_live_restore, reboot]


def run() -> None:
    with runtimes.start("shoal") as node:
        for case in CASES:
            case(node)
            node.clean_up()
            print(f"{case.__name__}: passed", flush=True)
    with engines.start_ours() as engine:
        switch_by_reload(Node(engine))
        print("switch_by_reload: passed")
