"""Behaviour that kubelet and node agents rely on, and that containerd's recordings do not cover."""

from __future__ import annotations

import json

from . import runtimes
from .client import Status
from .node import SLEEP, Node


def named_namespaces(node: Node) -> None:
    for pid in ("CONTAINER", "POD"):
        pod = node.pod(security={"namespace_options": {"pid": pid}})
        assert node.host(f"stat -c %i /run/netns/shoal-{pod}") == node.run(pod, "stat -Lc %i /proc/self/ns/net")
    node.host("ip netns add other; ip netns del other")
    node.remove_pods()
    assert node.host("ls /run/netns") == []


def metrics(node: Node) -> None:
    limits = {"memory_limit_in_bytes": 1 << 26, "cpu_shares": 20, "cpu_quota": 50000, "cpu_period": 100000}
    node.wait_for_output(node.start(node.pod(), f"echo up; {SLEEP}", resources=limits))
    labels = {metric.name: len(metric.label_keys) for metric in node.call("ListMetricDescriptors").descriptors}
    (pod,) = node.call("ListPodSandboxMetrics").pod_metrics
    series = [*pod.metrics, *pod.container_metrics[0].metrics]
    # kubelet drops a series with other labels than its descriptor's, and fails the scrape for a duplicate.
    assert all(len(metric.label_values) == labels[metric.name] for metric in series)
    assert len({(metric.name, *metric.label_values) for metric in series}) == len(series)
    missing = labels.keys() - {metric.name for metric in series}
    assert missing <= {"container_blkio_device_usage_total", "container_memory_swap"}, missing
    values = {metric.name.removeprefix("container_"): metric.value.value for metric in series}
    assert [values[name] for name in ("spec_memory_limit_bytes", "spec_cpu_shares", "processes")] == [1 << 26, 20, 1]
    assert all(values[name] for name in ("start_time_seconds", "last_seen", "file_descriptors", "fs_limit_bytes"))
    assert "network_receive_packets_dropped_total" in values


def image_volumes(node: Node) -> None:
    pod, mount = node.pod(), {"container_path": "/mnt", "image": {"image": node.pull("busybox")}, "readonly": True}
    try:
        node.create(pod, mounts=[{**mount, "image_sub_path": "absent"}])
    except Status as status:
        assert "absent" in str(status), status
    else:
        raise AssertionError("a missing subpath was accepted")
    shown = node.status(node.create(pod, mounts=[mount]))
    # As bytes: definitions before Kubernetes 1.35 lack the field `image_ref`.
    assert "@sha256:" in shown.image_ref and shown.image_ref.encode() in shown.mounts[0].image.SerializeToString()


def daemon_defaults(node: Node) -> None:
    """Only those apply for which a pod has no setting."""
    profile, denied = node.folder / "profile.json", {"names": ["symlink", "symlinkat"], "action": "SCMP_ACT_ERRNO"}
    profile.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [denied]}))
    applied = {"default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1234, "Hard": 2345}}, "seccomp-profile": str(profile)}
    ignored = {"init": True, "no-new-privileges": True, "dns": ["192.0.2.53"], "log-driver": "none"}
    (node.folder / "daemon.json").write_text(json.dumps({**applied, **ignored}))
    node.restart()
    script = "ulimit -n; ln -s a /b || echo denied; cat /proc/1/comm /proc/1/status /etc/resolv.conf | grep -cE 'init|Privs:.1|192.0.2.53'"
    pod, security = node.pod(), {"seccomp": {"profile_type": "RuntimeDefault"}}
    assert node.run(pod, script, security=security) == node.exec(node.start(pod, security=security), script) == ["1234", "denied", "0"]


CASES = {case.__name__: case for case in (named_namespaces, metrics, image_volumes, daemon_defaults)}


def run() -> None:
    for name, _ in runtimes.run_each("shoal", CASES, lambda name, node: CASES[name](node)):
        print(f"{name}: passed", flush=True)
