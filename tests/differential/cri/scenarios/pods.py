"""The runtime's status, sandboxes, and their networks and namespaces."""

from __future__ import annotations

import json
from typing import Any

from ..client import METHODS
from ..node import GATEWAY, Fields, Node, wait_for, write_network
from ..transcript import Transcript

UNKNOWN = "f" * 64


def runtime(node: Node, see: Transcript) -> None:
    version = node.call("Version", version="v1")
    see("version", [version.version, version.runtime_api_version, version.runtime_name, bool(version.runtime_version)])
    status = node.call("Status")
    see("conditions", [node.condition("RuntimeReady"), node.condition("NetworkReady")])
    see("features", status.features)
    see("default handler", [handler for handler in status.runtime_handlers if not handler.name])
    see.call("configuration", "RuntimeConfig")
    see.call("pod range", "UpdateRuntimeConfig", runtime_config={"network_config": {"pod_cidr": "10.88.0.0/16"}})
    see.call("no pod range", "UpdateRuntimeConfig")
    for name in ("PodSandboxes", "Containers", "ContainerStats", "PodSandboxStats", "PodSandboxMetrics", "Images"):
        see.call(f"Stream{name}", f"Stream{name}")

    for name in """StopPodSandbox RemovePodSandbox PodSandboxStatus PodSandboxStats UpdatePodSandboxResources PortForward
        StartContainer StopContainer RemoveContainer ContainerStatus ContainerStats UpdateContainerResources
        ReopenContainerLog CheckpointContainer ExecSync Exec Attach""".split():
        fields: Fields = {"container_id": UNKNOWN, "pod_sandbox_id": UNKNOWN, "cmd": ["true"], "stdout": True, "linux": {}}
        known = METHODS[name].input_type.fields_by_name
        see.call(f"{name} of an unknown id", name, **{key: value for key, value in fields.items() if key in known})


def sandboxes(node: Node, see: Transcript) -> None:
    metadata = {"name": "web", "uid": "uid", "namespace": "shop", "attempt": 2}
    pod = node.pod("web", metadata=metadata, labels={"app": "web", "empty": ""}, annotations={"a/b": 'ü\n"x"'})
    see("status", node.pod_status(pod))
    see.call("list", "ListPodSandbox")
    see.attempt("status by prefix", lambda: node.pod_status(pod[:13]).id)
    see.attempt("status of an empty id", node.pod_status, "")
    see.attempt("same name", node.pod, metadata=metadata)
    see.attempt("no metadata", node.pod, metadata=None)
    see.call("unknown handler", "RunPodSandbox", config=node.pod_config(), runtime_handler="none")
    see.attempt("unknown sysctl", node.pod, linux={"sysctls": {"net.none": "1"}})
    see.call("resize", "UpdatePodSandboxResources", pod_sandbox_id=pod, resources={"cpu_shares": 100})
    running, created = node.start(pod), node.create(pod)
    for turn in ("stop", "stop again"):
        see.call(turn, "StopPodSandbox", pod_sandbox_id=pod)
    see("stopped", node.pod_status(pod))
    see("its container", node.wait(running))
    see("its addresses", node.addresses())
    see.call("start in a stopped pod", "StartContainer", container_id=created)
    see.attempt("create in a stopped pod", node.create, pod)
    see.call("forward to a stopped pod", "PortForward", pod_sandbox_id=pod)

    successor = node.pod(metadata={**metadata, "attempt": 3}, labels={"app": "web"})
    filters: dict[str, Fields] = {
        "id": {"id": pod},
        "prefix": {"id": pod[:13]},
        "unknown id": {"id": UNKNOWN},
        "ready": {"state": {"state": "SANDBOX_READY"}},
        "not ready": {"state": {"state": "SANDBOX_NOTREADY"}},
        "label": {"label_selector": {"app": "web"}},
        "two labels": {"label_selector": {"app": "web", "empty": ""}},
        "id and state": {"id": pod, "state": {"state": "SANDBOX_READY"}},
    }
    for name, fields in filters.items():
        see(f"filter by {name}", sorted(item.metadata.attempt for item in node.call("ListPodSandbox", filter=fields).items))
    node.start(successor)
    for name, target in (("remove", pod), ("remove again", pod), ("remove while running", successor)):
        see.call(name, "RemovePodSandbox", pod_sandbox_id=target)
    see("remaining", [node.call("ListPodSandbox"), node.call("ListContainers")])
    see.attempt("create in a removed pod", node.create, pod)


def network(node: Node, see: Transcript) -> None:
    dns = {"servers": ["10.96.0.10", "10.96.0.11"], "searches": ["a.test", "b.test"], "options": ["ndots:5", "edns0"]}
    ports = [{"container_port": 80, "host_port": 8080}, {"container_port": 81}]
    sysctls = {"net.ipv4.tcp_keepalive_time": "77", "kernel.shm_rmid_forced": "1", "fs.mqueue.msg_max": "33"}
    pod = node.pod("web", dns_config=dns, port_mappings=ports, linux={"sysctls": sysctls})
    server = node.wait_for_output(node.start(pod, "httpd -h /etc; echo ready; exec sleep 1000"))
    client, address = node.start(pod), node.pod_status(pod).network.ip
    see("resolv.conf", sorted(node.exec(server, "cat /etc/resolv.conf")))
    see("hostname", node.exec(server, "hostname; cat /etc/hostname; echo $HOSTNAME"))
    see("hosts exists", node.exec(server, "test -f /etc/hosts; echo $?"))
    see("sysctls", node.exec(server, f"sysctl -n {' '.join(sysctls)}"))
    see("default sysctls", node.exec(server, "sysctl -n net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range"))
    see("address is on eth0", node.exec(server, f"ip address show eth0 | grep -c {address}/"))
    see("over loopback", node.exec(client, "wget -qO- http://127.0.0.1/hostname"))
    see("from another pod", node.run(node.pod(), f"wget -qO- http://{address}/hostname"))
    for name, target in {"container port": (address, 80), "host port": (GATEWAY, 8080)}.items():
        with node.engine.dial(*target) as stream, stream.makefile("rb") as response:
            stream.sendall(b"GET /hostname HTTP/1.0\r\n\r\n")
            see(name, response.readlines()[-1])


def cni_input(node: Node, see: Transcript) -> None:
    program = node.folder / "cni/record"
    program.write_text("""#!/bin/sh
        cat >"$0.$CNI_COMMAND"; echo "$CNI_ARGS;$CNI_CONTAINERID;$CNI_IFNAME;$(stat -fc %t "$CNI_NETNS")" >"$0.$CNI_COMMAND.env"
        echo '{"cniVersion":"1.0.0","ips":[{"address":"fd00::5/64"},{"address":"10.88.9.9/16"}]}'""")
    program.chmod(0o755)
    (node.folder / "net.d/10-pods.conflist").unlink()
    try:
        wait_for("NetworkReady=false", lambda: not node.condition("NetworkReady"))
        see.attempt("pod without a network", node.pod)
        see.attempt("host pod without a network", node.pod, security={"namespace_options": {"network": "NODE"}})
        capabilities = dict.fromkeys(
            ("portMappings", "bandwidth", "dns", "cgroupPath", "io.kubernetes.cri.pod-annotations"), True
        )
        write_network(node.folder, {"type": "record", "capabilities": capabilities})
        wait_for("NetworkReady", lambda: node.condition("NetworkReady"))
        ports = [{"protocol": "UDP", "container_port": 53, "host_port": 5353, "host_ip": GATEWAY}]
        dns = {"servers": ["10.96.0.10"], "searches": ["test"], "options": ["ndots:5"]}
        pod = node.pod("web", port_mappings=ports, dns_config=dns, annotations={"kubernetes.io/egress-bandwidth": "10M"})
        see("addresses", node.pod_status(pod).network)
        node.call("StopPodSandbox", pod_sandbox_id=pod)
        for command in ("ADD", "DEL"):
            # Go's programs match keys without regard to case, and containerd relies on it.
            config = json.loads(program.with_suffix(f".{command}").read_text().lower())
            see(command, {**config, "prevresult": config["prevresult"]["ips"]})
            *arguments, sandbox, interface, magic = program.with_suffix(f".{command}.env").read_text().split(";")
            see(f"environment of {command}", [sorted(arguments), sandbox, interface, magic])
    finally:
        write_network(node.folder)
        # containerd reloads in the background, with no sign of completion.
        node.restart()


def namespaces(node: Node, see: Transcript) -> None:
    kinds = ("net", "ipc", "uts", "pid", "shm")
    script = "for kind in net ipc uts pid; do readlink /proc/self/ns/$kind; done; stat -c %d /dev/shm"

    def sharing(first: str, second: str) -> Any:
        rows = zip(kinds, node.exec(first, script), node.exec(second, script), node.host(script), strict=True)
        return {kind: "node" if one == host else "shared" if one == other else "own" for kind, one, other, host in rows}

    modes = {"host": dict.fromkeys(("network", "pid", "ipc"), "NODE"), "shared": {"pid": "POD"}, "default": {"pid": "CONTAINER"}}
    for name, options in modes.items():
        pod = node.pod(name, security={"namespace_options": options})
        first, second = node.start(pod), node.wait_for_output(node.start(pod, "sleep 4321 & echo $$; wait"))
        see(name, sharing(first, second))
        see(f"{name}: status", [node.pod_status(pod).linux, node.pod_status(pod).network.ip])
        see(f"{name}: hostname", node.exec(first, "hostname; cat /etc/hostname; echo $HOSTNAME"))
        see(f"{name}: is process 1", node.output(second) == ["1"])
        node.call("StopContainer", container_id=second)
        wait_for("end of the container's children", lambda: not node.host("pgrep -fx 'sleep 4321' || true"))
        see(f"{name}: the other container", node.exec(first, "echo runs"))

    def debug(target: str) -> Fields:
        return {"namespace_options": {"pid": "TARGET", "target_id": target}}

    see("target", sharing(first, node.start(pod, security=debug(first))))
    see.attempt("stopped target", node.start, pod, security=debug(second))
    see.attempt("target in another pod", node.start, node.pod(), security=debug(first))


SCENARIOS = [runtime, sandboxes, network, cni_input, namespaces]
