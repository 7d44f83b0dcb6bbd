"""The security context, as a container sees it."""

from __future__ import annotations

import json

from ..node import Fields, Node
from ..transcript import Transcript


def users(node: Node, see: Transcript) -> None:
    pod, app = node.pod(), {"run_as_user": {"value": 1000}}
    contexts: dict[str, tuple[str, Fields]] = {
        "default": ("busybox", {}),
        "uid": ("busybox", app),
        "unknown uid": ("busybox", {"run_as_user": {"value": 4000}}),
        "uid and gid": ("busybox", {**app, "run_as_group": {"value": 7}}),
        "gid alone": ("busybox", {"run_as_group": {"value": 7}}),
        "name": ("busybox", {"run_as_username": "app"}),
        "unknown name": ("busybox", {"run_as_username": "none"}),
        "merged groups": ("busybox", {**app, "supplemental_groups": [5, 6]}),
        "strict groups": ("busybox", {**app, "supplemental_groups": [5, 6], "supplemental_groups_policy": "Strict"}),
        "the image's user": ("username", {}),
        "root instead of it": ("username", {"run_as_user": {"value": 0}}),
    }

    def identity(image: str, context: Fields) -> Fields:
        script = "id -u; id -g; echo $HOME; grep -E 'Groups|CapEff' /proc/self/status >/dev/stdout"
        container = node.start(pod, script, image=node.pull(image), security=context)
        node.wait(container)
        return {"inside": node.output(container), "status": node.status(container).user}

    for name, (image, context) in contexts.items():
        see.attempt(name, identity, image, context)


def privileges(node: Node, see: Transcript) -> None:
    pod = node.pod(security={"privileged": True})
    everything = node.host("grep CapBnd /proc/self/status")[0].split()[1]
    script = f"grep -E '^(Cap|NoNewPrivs)' /proc/self/status | sed s/{everything}/all/"
    capabilities: dict[str, Fields] = {
        "default": {},
        "add and drop": {"add_capabilities": ["NET_ADMIN"], "drop_capabilities": ["chown"]},
        "in both lists": {"add_capabilities": ["NET_ADMIN"], "drop_capabilities": ["NET_ADMIN"]},
        "only one": {"add_capabilities": ["NET_BIND_SERVICE"], "drop_capabilities": ["ALL"]},
        "all": {"add_capabilities": ["ALL"]},
        "unknown": {"drop_capabilities": ["NONE"]},
    }
    for name, lists in capabilities.items():
        see.attempt(f"capabilities: {name}", node.run, pod, script, security={"capabilities": lists})
    see("no new privileges", node.run(pod, script, security={"no_new_privs": True}))
    see("privileged", node.run(pod, script, security={"privileged": True}))
    see.attempt("privileged in an ordinary pod", node.run, node.pod(), "true", security={"privileged": True})

    script = r"""awk '$2 ~ /^\/(|sys|proc\/(sys|keys)|etc\/.*|home|tmp|dev\/shm)$/ {print $2, substr($4, 1, 2)}' /proc/mounts |
        sort; ls /home; wc -c </etc/group; ls /dev/kmsg"""
    paths = {"masked_paths": ["/home", "/etc/group", "/none"], "readonly_paths": ["/tmp", "/none"]}
    contexts: dict[str, Fields] = {
        "none": {},
        "listed": paths,
        "privileged": {**paths, "privileged": True},
        "read-only root": {"readonly_rootfs": True},
    }
    for name, context in contexts.items():
        see.attempt(f"paths: {name}", node.run, pod, script, security=context)


def seccomp(node: Node, see: Transcript) -> None:
    pod, path = node.pod(security={"privileged": True}), node.folder / "seccomp.json"
    rule = {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}
    path.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}))
    local = {"seccomp": {"profile_type": "Localhost", "localhost_ref": str(path)}}
    contexts: dict[str, Fields] = {
        "unset": {},
        "default": {"seccomp": {"profile_type": "RuntimeDefault"}},
        "unconfined": {"seccomp": {"profile_type": "Unconfined"}},
        "file": local,
        "file and privileged": {**local, "privileged": True},
        "missing file": {"seccomp": {"profile_type": "Localhost", "localhost_ref": "/none"}},
        "old default": {"seccomp_profile_path": "runtime/default"},
        "old file": {"seccomp_profile_path": f"localhost/{path}"},
        "old file without prefix": {"seccomp_profile_path": str(path)},
        "missing AppArmor profile": {"apparmor": {"profile_type": "Localhost", "localhost_ref": "none"}},
    }
    for name, context in contexts.items():
        see.attempt(name, node.run, pod, "grep Seccomp: /proc/self/status; mkdir /new; echo $?", security=context)


def user_namespace(node: Node, see: Transcript) -> None:
    def run(options: Fields) -> list[str]:
        pod = node.pod(security={"namespace_options": {"pid": "CONTAINER", "userns_options": options}})
        return node.run(pod, "xargs </proc/self/uid_map; stat -c %u /bin/busybox")

    mapping = [{"host_id": 100000, "container_id": 0, "length": 65536}]
    see.attempt("node", run, {"mode": "NODE"})
    see.attempt("pod", run, {"mode": "POD", "uids": mapping, "gids": mapping})


SCENARIOS = [users, privileges, seccomp, user_namespace]
