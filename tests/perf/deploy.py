"""The phases `deploy` and `deploy2g` of swarm.py: from `docker build` until all tasks run the new image.

Each sample has new nodes and a new registry, so nothing is cached. Each node has a file system of its own, which is discarded
whole: deleting 200,000 files can take minutes, and would disturb the next sample.
"""
import os
import resource
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from application import Application
from labapi import STATE, Peer, Registry, now
from labcluster import SAMPLES, Cluster, node, switch_registry, wait

Add = Callable[[str, float], None]
Note = Callable[[str], None]

SERVICE = "app"
REPLICAS_PER_NODE = 2
# The registry of `spread` may still have port 5000.
REGISTRY_PORT = 5001
# Shoal syncs unpacked layers 5 s after they arrive. That work is no part of the redeploy.
SETTLE_S = 6
# The answers count as the engine's CPU time, and the slower engine gives more of them.
POLL_S = 0.1


def received_mib(peer: Peer) -> float:
    """All that arrived by the node's link, including headers and the cluster's own messages."""
    return int(Path(f"/proc/{peer.pid}/net/dev").read_text().split(" eth0:")[1].split()[0]) / 2**20


class Deployment:
    def __init__(self, cluster: Cluster, registry: Registry, application: Application) -> None:
        self.cluster, self.registry, self.application = cluster, registry, application
        self.nodes: list[Peer] = list(cluster.p.values())
        self.builder = self.nodes[0]
        self.holders = [int(node("holder", name)) for name in cluster.names]
        self.replicas = REPLICAS_PER_NODE * len(self.nodes)
        self.pushes = not cluster.is_shoal()
        self.version = 0
        if self.pushes:
            # Docker would transfer the base image again, unless it has pushed or pulled those layers.
            self.builder.docker("tag", "labbench", self.image)
            self.builder.docker("push", "-q", self.image)
            for peer in self.nodes[1:]:
                peer.docker("rmi", "labbench", "busybox")
                peer.docker("pull", "-q", self.image)

    @property
    def image(self) -> str:
        return f"{self.registry.addr}/{SERVICE}:{self.version}"

    def stages(self) -> Iterator[str]:
        """Prepares each version for the caller to deploy, and verifies it afterwards."""
        self.application.read()
        settled = now()
        for stage in ("deploy", "redeploy"):
            self.version += 1
            self.application.edit()
            os.sync()
            time.sleep(max(0, settled - now()))
            yield stage
            settled = now() + SETTLE_S
            self.verify()

    def build(self) -> None:
        self.builder.docker("build", "-q", "-t", self.image, self.application.folder, env={"DOCKER_BUILDKIT": "1"})

    def roll_out(self) -> None:
        if self.pushes:
            self.builder.docker("push", "-q", self.image)
        if self.version == 1:
            self.builder.docker("service", "create", "--detach", "--name", SERVICE, f"--replicas={self.replicas}", self.image)
        else:
            self.builder.docker("service", "update", "--detach", "--image", self.image, SERVICE)
        wait(self.all_tasks_run, 600, POLL_S)

    def all_tasks_run(self) -> bool:
        images = [task["Spec"]["ContainerSpec"]["Image"].partition("@")[0] for task in self.cluster.running(SERVICE)]
        return images.count(self.image) == self.replicas

    def verify(self) -> None:
        for peer in self.nodes:
            running = [found["Id"] for found in self.cluster.containers(peer.name, SERVICE) if found["State"] == "running"]
            if not running:
                raise RuntimeError(f"{peer.name} runs no task of version {self.version}")
            if any(peer.docker("exec", task, "cat", f"/{self.application.edited}") != self.application.text for task in running):
                raise RuntimeError(f"a task on {peer.name} lacks the edit of version {self.version}")

    def cpu_s(self) -> float:
        """Of nodes, registry and clients. A node's holder has the time of the shims that have ended."""
        pids = [*(pid for peer in self.nodes for pid in peer.procs()), *self.holders, self.registry.pr.pid]
        clients = resource.getrusage(resource.RUSAGE_CHILDREN)
        return float(self.builder.cpu(pids)) + clients.ru_utime + clients.ru_stime


@contextmanager
def new_deployment(cluster: Cluster, application: Application, disk: str) -> Iterator[Deployment]:
    try:
        cluster.up(NODE_DISK=disk)
        cluster.form()
        with switch_registry(REGISTRY_PORT) as registry:
            yield Deployment(cluster, registry, application)
    finally:
        cluster.down()


def deploy(cluster: Cluster, add: Add, _note: Note) -> Iterator[None]:
    for _ in range(SAMPLES):
        yield
        with new_deployment(cluster, Application(Path(STATE), 200, 20_000), "6G") as deployment:
            for stage in deployment.stages():
                before = {peer: received_mib(peer) for peer in deployment.nodes}
                cpu, start = deployment.cpu_s(), now()
                deployment.build()
                built = now()
                deployment.roll_out()
                add(f"{stage}_ms", (now() - start) * 1e3)
                add(f"{stage}_build_ms", (built - start) * 1e3)
                add(f"{stage}_cpu_s", deployment.cpu_s() - cpu)
                received = [received_mib(peer) - earlier for peer, earlier in before.items()]
                add(f"{stage}_received_max_MiB", max(received))
                add(f"{stage}_received_total_MiB", sum(received))


def deploy2g(cluster: Cluster, add: Add, _note: Note) -> None:
    """How far Shoal's daemons grow while a layer of 2 GB goes from one node to another."""
    if not cluster.is_shoal():
        return
    with new_deployment(cluster.first(2), Application(Path(STATE), 2000, 2000), "20G") as deployment:
        sender, receiver = deployment.nodes
        for stage in deployment.stages():
            before, start = received_mib(receiver), now()
            building, _ = sender.peak(deployment.build)
            sending, (receiving, _) = sender.peak(lambda: receiver.peak(deployment.roll_out))
            add(f"{stage}_2GB_ms", (now() - start) * 1e3)
            add(f"{stage}_2GB_build_growth_MiB", building)
            add(f"{stage}_2GB_sender_growth_MiB", sending)
            add(f"{stage}_2GB_receiver_growth_MiB", receiving)
            add(f"{stage}_2GB_received_MiB", received_mib(receiver) - before)


# These start and remove their own nodes.
DEPLOY_PHASES = {"deploy": deploy, "deploy2g": deploy2g}
