"""A running runtime: the calls that kubelet combines, and a view of its host."""

from __future__ import annotations

import itertools
import json
import os
import re
import signal
import socket
import struct
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

from engines import Engine

from .client import Client, Status, api
from .registry import BUSYBOX, HOST, NAMES

T = TypeVar("T")
Fields = dict[str, Any]
SLEEP = "exec sleep 1000000"
GATEWAY = "10.88.0.1"


def wait_for(what: str, probe: Callable[[], T], timeout: float = 60) -> T:
    deadline = time.monotonic() + timeout
    while not (value := probe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"no {what} after {timeout} s")
        time.sleep(0.02)
    return value


def write_network(folder: Path, *further_plugins: Fields) -> None:
    ipam = {"type": "host-local", "subnet": "10.88.0.0/16", "routes": [{"dst": "0.0.0.0/0"}], "dataDir": f"{folder}/ipam"}
    plugins = [
        {"type": "bridge", "bridge": "cni0", "isGateway": True, "ipam": ipam},
        {"type": "portmap", "capabilities": {"portMappings": True}},
        *further_plugins,
    ]
    (folder / "net.d/10-pods.conflist").write_text(json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": plugins}))


def read_log(path: Path) -> list[tuple[str, str, str]]:
    """Returns the stream, tag and text of each complete line."""
    entries = []
    for line in path.read_bytes().decode("latin-1").split("\n")[:-1]:
        match = re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d) (stdout|stderr) ([FP]) (.*)", line)
        assert match, f"invalid line in {path}: {line[:200]!r}"
        entries.append((match[1], match[2], match[3]))
    return entries


class Node:
    def __init__(self, engine: Engine) -> None:
        self.engine, self.folder = engine, engine.folder
        self.call = Client(self.folder / "cri.sock")
        # Stable names for ids and paths.
        self.names = {**NAMES, str(self.folder): "folder", self.folder.name: "cgroup"}
        self.configs: dict[str, Fields] = {}
        self.counter = itertools.count()
        # The mount namespace began as a copy of the host's, where other programs mount namespaces too.
        self.inherited_mounts = set(self.mounts())

    def pull(self, repository: str) -> str:
        return str(self.call("PullImage", image={"image": f"{HOST}/{repository}"}).image_ref)

    def pod_config(self, name: str = "", security: Fields | None = None, linux: Fields | None = None, **fields: Any) -> Fields:
        name = name or f"pod{next(self.counter)}"
        security = {"namespace_options": {"pid": "CONTAINER"}, **(security or {})}
        (self.folder / "logs" / name).mkdir(parents=True, exist_ok=True)
        return {
            "metadata": {"name": name, "uid": f"uid-{name}", "namespace": "test"},
            "hostname": "" if security["namespace_options"].get("network") == "NODE" else name,
            "log_directory": f"{self.folder}/logs/{name}",
            "linux": {"cgroup_parent": f"/{self.folder.name}/{name}", "security_context": security, **(linux or {})},
            **fields,
        }

    def pod(self, name: str = "", **fields: Any) -> str:
        config = self.pod_config(name, **fields)
        pod: str = self.call("RunPodSandbox", config=config).pod_sandbox_id
        self.configs[pod], self.names[pod] = config, config["metadata"]["name"]
        return pod

    def create_request(
        self,
        pod: str,
        script: str = SLEEP,
        name: str = "",
        image: str = BUSYBOX,
        security: Fields | None = None,
        resources: Fields | None = None,
        **fields: Any,
    ) -> Fields:
        name = name or f"container{next(self.counter)}"
        namespaces = self.configs[pod]["linux"]["security_context"]["namespace_options"]
        config = {
            "metadata": {"name": name},
            "image": {"image": image},
            "command": ["sh", "-c", script],
            "log_path": f"{name}.log",
            "linux": {"security_context": {"namespace_options": namespaces, **(security or {})}, "resources": resources},
            **fields,
        }
        return {"pod_sandbox_id": pod, "config": config, "sandbox_config": self.configs[pod]}

    def create(self, pod: str, script: str = SLEEP, **fields: Any) -> str:
        request = self.create_request(pod, script, **fields)
        container: str = self.call("CreateContainer", **request).container_id
        self.names[container] = request["config"]["metadata"]["name"]
        return container

    def start(self, pod: str, script: str = SLEEP, **fields: Any) -> str:
        container = self.create(pod, script, **fields)
        self.call("StartContainer", container_id=container)
        return container

    def run(self, pod: str, script: str = "", **fields: Any) -> list[str]:
        """Runs a container to its end, and returns its standard output."""
        container = self.start(pod, script, **fields)
        self.wait(container)
        return self.output(container)

    def status(self, container: str) -> Any:
        return self.call("ContainerStatus", container_id=container).status

    def pod_status(self, pod: str) -> Any:
        return self.call("PodSandboxStatus", pod_sandbox_id=pod).status

    def wait(self, container: str) -> tuple[int, str]:
        wait_for("exit", lambda: self.status(container).state == api.CONTAINER_EXITED)
        status = self.status(container)
        return status.exit_code, status.reason

    def log_path(self, container: str) -> Path:
        return Path(self.status(container).log_path)

    def output(self, container: str) -> list[str]:
        return [text for stream, _, text in read_log(self.log_path(container)) if stream == "stdout"]

    def wait_for_output(self, container: str) -> str:
        wait_for("output", lambda: self.output(container))
        return container

    def exec(self, container: str, script: str) -> list[str]:
        output: bytes = self.call("ExecSync", container_id=container, cmd=["sh", "-c", script]).stdout
        return output.decode().splitlines()

    def host(self, script: str) -> list[str]:
        """Runs a script in the runtime's namespaces."""
        pid = self.engine.pid
        assert os.readlink(f"/proc/{pid}/ns/mnt") != os.readlink("/proc/self/ns/mnt")
        enter = ["nsenter", f"-t{pid}", "-m", "-n", "-u", "-i", f"--pid=/proc/{pid}/ns/pid_for_children"]
        return subprocess.check_output([*enter, "sh", "-ec", script], text=True).splitlines()

    def daemon_pid(self) -> int:
        with socket.socket(socket.AF_UNIX) as stream:
            stream.connect(str(self.folder / "cri.sock"))
            pid: int = struct.unpack("3i", stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        assert pid > 1, "the daemon is outside this PID namespace"
        return pid

    def restart(self, number: int = signal.SIGKILL) -> None:
        pid = self.daemon_pid()
        os.kill(pid, number)
        wait_for("exit of the daemon", lambda: not Path(f"/proc/{pid}").exists())
        self.wait_until_ready()

    def condition(self, kind: str) -> bool:
        with suppress(Status):
            return any(condition.type == kind and condition.status for condition in self.call("Status").status.conditions)
        return False

    def wait_until_ready(self) -> None:
        wait_for("RuntimeReady", lambda: self.condition("RuntimeReady"))

    def remove_pods(self) -> None:
        for pod in self.call("ListPodSandbox").items:
            self.call("StopPodSandbox", pod_sandbox_id=pod.id)
            self.call("RemovePodSandbox", pod_sandbox_id=pod.id)

    def addresses(self) -> list[str]:
        return sorted(path.name for path in self.folder.glob("ipam/pods/10.*"))

    def mounts(self) -> list[str]:
        return self.host("cat /proc/mounts")

    def leftovers(self) -> list[str]:
        """Lists all that only a pod should hold."""
        found = self.host(f"""
            ip -o link show type veth
            iptables -t nat -S | grep CNI-DN- || true
            ps -eo comm= | grep -E 'shim|sleep|pause' || true
            find /sys/fs/cgroup/{self.folder.name} /sys/fs/cgroup/*/{self.folder.name} -mindepth 2 -type d 2>/dev/null || true
        """)
        of_pods = re.compile(rf" (/run/(engine|netns)|{self.folder}/(data|disk)/root)/.*[0-9a-f]{{12}}| nsfs ")
        found += [mount for mount in self.mounts() if of_pods.search(mount) and mount not in self.inherited_mounts]
        return [*self.addresses(), *(container.id for container in self.call("ListContainers").containers), *found]

    def clean_up(self) -> None:
        """Removes all pods, and checks that nothing of them remains."""
        self.remove_pods()
        try:
            wait_for("cleanup", lambda: not self.leftovers(), timeout=15)
        except TimeoutError:
            raise AssertionError(f"left behind: {self.leftovers()[:20]}") from None
