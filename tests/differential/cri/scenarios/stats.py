"""Resource limits and statistics."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from ..client import to_dict
from ..node import Fields, Node, wait_for
from ..transcript import Transcript

MIB = 1 << 20
# The same output with both cgroup versions.
LIMITS = """cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes cpu.max cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us |
    xargs; grep Cpus_allowed_list /proc/1/status; cat /proc/1/oom_score_adj"""


def resources(node: Node, see: Transcript) -> None:
    def limits(memory: int, quota: int) -> Fields:
        return {"memory_limit_in_bytes": memory * MIB, "memory_swap_limit_in_bytes": memory * MIB, "cpu_quota": quota}

    pod = node.pod("limited")
    fixed = {"cpu_period": 100000, "cpu_shares": 2, "cpuset_cpus": "0", "oom_score_adj": 900}
    container = node.create(pod, resources={**limits(32, 50000), **fixed, "hugepage_limits": [{"page_size": "2MB"}]})
    see.call("update before the start", "UpdateContainerResources", container_id=container, linux=limits(48, 60000))
    node.call("StartContainer", container_id=container)
    for name, update in {"started": {}, "grown": limits(128, 150000), "shrunk": limits(24, 70000)}.items():
        node.call("UpdateContainerResources", container_id=container, linux=update)
        see(name, {"inside": node.exec(container, LIMITS), "status": node.status(container).resources})
    see.call("invalid update", "UpdateContainerResources", container_id=container, linux={"cpuset_cpus": "9999"})
    see("after it", node.status(container).resources.linux.cpuset_cpus)
    group = f"{node.folder.name}/limited/{container}"
    see("cgroup is below the pod's", any(Path("/sys/fs/cgroup", tree, group).is_dir() for tree in ("", "memory")))

    # kubelet's CPU manager pins containers that already run.
    container = node.start(pod, resources={"oom_score_adj": -997, "cpu_quota": -1, "cpu_period": 100000})
    see.call("pin", "UpdateContainerResources", container_id=container, linux={"cpuset_cpus": "0"})
    see("pinned", node.exec(container, "grep -h Cpus_allowed_list /proc/1/status /proc/self/status"))
    node.call("StopContainer", container_id=container)
    see.call("update after the exit", "UpdateContainerResources", container_id=container, linux=limits(64, 50000))
    see.attempt("small limit", lambda: bool(node.create(pod, resources=limits(5, 50000))))


def present_fields(message: Any, *sections: str) -> Fields:
    # Pressure depends on the kernel, and the rate on earlier calls.
    optional = ("psi", "usage_nano_cores")
    return {name: {key: True for key in to_dict(getattr(message, name)) if key not in optional} for name in sections}


def stats(node: Node, see: Transcript) -> None:
    pod = node.pod("measured", labels={"app": "a"})
    script = "head -c 3000000 /dev/zero >/file; dd if=/dev/zero bs=20M | { head -c 1 >/dev/null; echo ready; sleep 1000; }"
    fields: Fields = {"labels": {"app": "a"}, "annotations": {"b": "c"}, "resources": {"memory_limit_in_bytes": 100 * MIB}}
    container = node.wait_for_output(node.start(pod, script, name="busy", **fields))
    node.wait(exited := node.start(pod, "true", name="exited"))
    node.start(node.pod("other"), name="other")

    def sample() -> Any:
        return node.call("ContainerStats", container_id=container).stats

    wait_for("size of the writable layer", lambda: 3000000 <= sample().writable_layer.used_bytes.value < 4000000)
    usage = sample()
    see("attributes", usage.attributes)
    see("fields", present_fields(usage, "cpu", "memory", "writable_layer"))
    see("times", [str(usage.cpu.timestamp), str(usage.memory.timestamp), str(usage.writable_layer.timestamp)])
    see("CPU is in nanoseconds", 1e6 < usage.cpu.usage_core_nano_seconds.value < 1e10)
    memory = usage.memory
    see("memory", [15 * MIB < size.value < 40 * MIB for size in (memory.working_set_bytes, memory.rss_bytes, memory.usage_bytes)])
    see("available memory", (memory.available_bytes.value + memory.working_set_bytes.value) / MIB)
    see("file system", usage.writable_layer.fs_id == node.call("ImageFsInfo").image_filesystems[0].fs_id)
    see.attempt("exited", lambda: node.call("ContainerStats", container_id=exited).stats.attributes.id)

    def listed(method: str, **selection: Any) -> list[str]:
        return sorted(item.attributes.metadata.name for item in node.call(method, filter=selection or None).stats)

    for kind, target in (("Container", container), ("PodSandbox", pod)):
        see(f"{kind} list", listed(f"List{kind}Stats"))
        see(f"{kind} by id", listed(f"List{kind}Stats", id=target[:13]))
        see(f"{kind} by label", listed(f"List{kind}Stats", label_selector={"app": "a"}))
    see("Container by pod", listed("ListContainerStats", pod_sandbox_id=pod))

    usage = node.call("PodSandboxStats", pod_sandbox_id=pod).stats
    see("pod attributes", usage.attributes)
    see("pod fields", present_fields(usage.linux, "cpu", "memory", "network", "process"))
    see("pod memory", 15 * MIB < usage.linux.memory.working_set_bytes.value < 50 * MIB)
    see("pod processes", 2 <= usage.linux.process.process_count.value <= 5)
    interface = usage.linux.network.default_interface
    see("pod interface", [interface.name, interface.tx_bytes.value > 0])
    see("pod containers", sorted(item.attributes.metadata.name for item in usage.linux.containers))
    see.attempt("metric descriptors", lambda: bool(node.call("ListMetricDescriptors").descriptors))
    see.attempt("metrics", lambda: len(node.call("ListPodSandboxMetrics").pod_metrics))


SCENARIOS = [resources, stats]
