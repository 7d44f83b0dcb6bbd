"""Everyday use of a host and of a cluster, divided into the groups whose functions are linked together."""
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from traced import Node, wait_until

# A function belongs to the first group that runs it.
GROUPS = ["containers", "cluster", "stop", "start", "join", "services", "builds"]
# Long enough for the daemon's frequent timers.
IDLE_SECONDS = 16
DOCKERFILE = 'FROM busybox\nENV A=b\nWORKDIR /app\nCOPY . .\nRUN echo $A > a\nCMD ["cat", "a"]\n'


def containers(node: Node) -> None:
    node.docker("run --rm busybox true")
    node.docker("run -d --init --name web -p 8080:80 busybox sleep 1000")
    for command in ("exec web true", "ps -a", "inspect web", "logs web", "version", "info", "stop web", "start web"):
        node.docker(command)
    time.sleep(IDLE_SECONDS)
    node.docker("rm -fv web")


def builds(node: Node) -> None:
    context, archive = node.folder / "context", str(node.folder / "image.tar")
    context.mkdir()
    (context / "Dockerfile").write_text(DOCKERFILE)
    (context / "data").write_bytes(os.urandom(10_000_000))
    for buildkit in "0011":
        node.docker("build -q -t app", str(context), DOCKER_BUILDKIT=buildkit)
    node.docker("save app -o", archive)
    for command in ("images", "rmi app", "image prune -f", "builder prune -af"):
        node.docker(command)
    node.docker("load -i", archive)


def join(nodes: list[Node]) -> None:
    first = nodes[0]
    first.docker(f"swarm init --advertise-addr {first.address}")
    for node, role in zip(nodes[1:], ("manager", "manager", "worker"), strict=True):
        token = first.docker(f"swarm join-token -q {role}")
        node.docker(f"swarm join --advertise-addr {node.address} --token {token} {first.address}")
    wait_until("all nodes", lambda: first.docker("node ls").count("Ready") == len(nodes))


def services(node: Node) -> None:
    node.docker("service create -q --no-resolve-image --init --name app --replicas 8 -p 8081:80 --update-monitor 1s busybox sleep 1000")
    for command in ("ls", "ps app", "inspect app", "update -q --env-add A=b --replicas 4 app", "rm app"):
        node.docker(f"service {command}")


def trace(nodes: list[Node]) -> dict[str, set[int]]:
    """The addresses of the functions that each group runs."""
    hits: dict[str, set[int]] = {group: set() for group in GROUPS}

    @contextmanager
    def tracing(group: str, *traced: Node) -> Iterator[None]:
        for node in traced:
            node.reset()
        yield
        hits[group].update(*(node.hits() for node in traced))

    host = nodes[0]
    for node in nodes:
        node.control("up", f"{node.address}/24")
        node.start()
        hits["start"] |= node.hits()
    host.docker("import", os.environ["LAB_BUSYBOX_ROOTFS"], "busybox")
    with tracing("containers", host):
        containers(host)
    with tracing("builds", host):
        builds(host)
    for flag in ("--live-restore=true", "--live-restore=false", "--live-restore=true"):
        host.docker("run -d --init busybox sleep 1000")
        with tracing("stop", host):
            host.control("stop")
        host.start(flag)
        hits["start"] |= host.hits()
    with tracing("join", *nodes):
        join(nodes)
    with tracing("services", *nodes):
        for node in nodes[:2]:
            services(node)
        wait_until("the tasks' removal", lambda: not any(node.docker("ps -aq -f name=app.") for node in nodes))
    with tracing("cluster", *nodes):
        for node in nodes:
            node.docker("node ls")
        time.sleep(IDLE_SECONDS)
    return hits
