"""Mounts, devices and log files."""

from __future__ import annotations

from ..node import Fields, Node, read_log, wait_for
from ..transcript import Transcript


def mounts(node: Node, see: Transcript) -> None:
    pod, source = node.pod(), f"{node.folder}/data/a:b,c"
    node.host(f"mkdir -p {source}/sub; cd {source}; echo content >file; ln -s file link; mount -t tmpfs sub sub")

    def mount(target: str = "/mnt", path: str = "", **fields: object) -> Fields:
        return {"container_path": target, "host_path": source + path, **fields}

    write = "touch /mnt/new; echo $?; touch /mnt/sub/new; echo $?"
    image = {"container_path": "/mnt", "image": {"image": node.pull("busybox")}, "readonly": True}
    cases = {
        "writable": (write, [mount()]),
        "read-only": (write, [mount(readonly=True)]),
        "recursively read-only": (write, [mount(readonly=True, recursive_read_only=True)]),
        "recursive but writable": (write, [mount(recursive_read_only=True)]),
        "symbolic link": ("cat /mnt", [mount(path="/link")]),
        "missing source": ("stat -c %F /mnt", [mount(path="/missing/directory")]),
        "relative target": ("cat /mnt/file", [mount("mnt")]),
        "same target twice": ("ls /mnt/file", [mount(path="/sub"), mount("/mnt/")]),
        "child before parent": ("cat /mnt/sub/file", [mount("/mnt/sub"), mount()]),
        "shared memory": ("cat /dev/shm/file", [mount("/dev/shm")]),
        "image": ("ls /mnt/bin/sh; touch /mnt/new; echo $?", [image]),
        "part of an image": ("ls /mnt", [{**image, "image_sub_path": "home"}]),
    }
    files = ["/etc/hosts", "/etc/resolv.conf", "/etc/hostname", "/dev/termination-log"]
    cases["kubelet's files"] = (f"cat {' '.join(files)}", [mount(file, "/file") for file in files])
    for name, (script, listed) in cases.items():
        see.attempt(name, node.run, pod, script, mounts=listed)
    see("status", list(node.status(node.create(pod, mounts=[mount(path="/link", readonly=True, selinux_relabel=True)])).mounts))
    script = "ls /home; touch /home/new; echo $?"
    see("the image's volume", node.run(pod, script, image=node.pull("volume"), security={"readonly_rootfs": True}))
    see("default shared memory", node.run(pod, "stat -c %a /dev/shm; grep /dev/shm /proc/mounts | grep -o 'size=[0-9]*k'"))
    for name, path in {"device": "/dev/zero", "missing device": "/dev/none"}.items():
        device = {"container_path": "/dev/mine", "host_path": path, "permissions": "r"}
        see.attempt(name, node.run, pod, "stat -c '%F %t:%T' /dev/mine", devices=[device])
    see.attempt("unknown CDI device", node.run, pod, "true", CDI_devices=[{"name": "vendor.test/gpu=0"}])


def propagation(node: Node, see: Transcript) -> None:
    pod = node.pod(security={"privileged": True})
    for mode in ("PRIVATE", "HOST_TO_CONTAINER", "BIDIRECTIONAL"):
        source = f"{node.folder}/data/{mode}"
        node.host(f"mkdir -p {source}/host {source}/container")
        mount: Fields = {"container_path": "/mnt", "host_path": source, "propagation": f"PROPAGATION_{mode}"}
        container = node.start(pod, mounts=[mount], security={"privileged": True})
        node.host(f"mount -t tmpfs host {source}/host; touch {source}/host/from-host")
        inside = node.exec(container, "mount -t tmpfs own /mnt/container && touch /mnt/container/from-container; ls /mnt/host")
        node.call("RemoveContainer", container_id=container)
        see(mode, inside + node.host(f"ls {source}/container"))
    # As monitoring agents do. The source contains the runtime's own data.
    for mode in ("PRIVATE", "HOST_TO_CONTAINER"):
        mount = {"container_path": "/mnt", "host_path": str(node.folder), "readonly": True, "propagation": f"PROPAGATION_{mode}"}
        see.attempt(f"parent of the data root, {mode}", node.run, pod, "ls /mnt/net.d", mounts=[mount])


def logs(node: Node, see: Transcript) -> None:
    pod = node.pod("logs")
    scripts = {
        "lines": r"printf 'a\n\n b \n\377\0\n'",
        "carriage return": r"printf 'a\r\nb\rc\n'",
        "stderr": "echo error >&2",
        "unfinished line": "printf unfinished",
        "long line": "printf '%40000s\n' x",
        "line at the limit": "printf '%16384s\n' x",
    }
    for name, script in scripts.items():
        node.wait(container := node.start(pod, script))
        see(name, [(*entry, text if len(text) < 100 else len(text)) for *entry, text in read_log(node.log_path(container))])
    see("all lines precede the exit", node.run(pod, "seq 20000") == [str(number + 1) for number in range(20000)])
    path = node.log_path(container)
    see("mode", oct(path.stat().st_mode))
    path.rename(path.with_suffix(".old"))
    see.call("reopen after the exit", "ReopenContainerLog", container_id=container)
    see("it creates a file", path.exists())
    see.attempt("missing directory", node.run, pod, "echo text", log_path="app/0.log")
    container = node.start(pod, "seq 50000", log_path="")
    see("no log", [node.wait(container), node.status(container).log_path])

    container = node.start(pod, "while :; do echo $((i++)); usleep 2000; done")
    path = node.log_path(container)
    files = []
    for turn in range(3):
        wait_for("log line", lambda: read_log(path))
        files.append(path.rename(path.with_suffix(f".{turn}")))
        node.call("ReopenContainerLog", container_id=container)
    node.call("RemoveContainer", container_id=container)
    numbers = [int(text) for file in [*files, path] for _, _, text in read_log(file)]
    see("rotation loses nothing", numbers == list(range(len(numbers))))


SCENARIOS = [mounts, propagation, logs]
