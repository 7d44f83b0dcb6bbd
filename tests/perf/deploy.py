"""The phases of swarm.py that deploy a Compose project from a laptop over ssh. README.md has the method.

Each node has a file system of its own, which is discarded whole: deleting 200,000 files can take minutes, and would disturb
the next sample.
"""
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from application import Application
from labapi import STATE, Peer, Registry, now, sh
from labcluster import FEW_SAMPLES, SAMPLES, Cluster, node, wait
from laptop import SHARED_CONNECTION, Command, Laptop, Link, Server, new_laptop, root_of

Add = Callable[[str, float], None]
Note = Callable[[str], None]

SERVICE = "app_web"
REPLICAS_PER_NODE = 2
NODE_MBIT, SLOW_NODE_MBIT = 1000, 100
# Large, because the limits of both engines' build caches follow the disk's size.
DISK = "64G"
# Shoal syncs unpacked layers 5 s after they arrive. That work is no part of the next deploy.
SETTLE_S = 6
# The responses count as the engine's CPU time, and the slower engine gives more of them.
POLL_S = 0.1
TIMEOUT_S = 900


def application(cluster: Cluster, megabytes: int, files: int, folder: str = STATE) -> Application:
    divisor = 20 if os.environ.get("QUICK") else 1
    return Application(Path(folder), megabytes // divisor, files // divisor, REPLICAS_PER_NODE * len(cluster.names))


def duration_ms(command: Callable[[], Command]) -> float:
    start = now()
    wait(command().has_ended, TIMEOUT_S, 0.005)
    return float(now() - start) * 1e3


class Deployment:
    """Shoal's deploys. The laptop logs in to the first node, which is the leader and builds."""

    ssh_config = ""

    def __init__(self, cluster: Cluster, project: Application) -> None:
        self.cluster, self.project = cluster, project
        self.nodes: list[Peer] = list(cluster.p.values())
        self.builder, *self.receivers = self.nodes
        self.address = cluster.addr[self.builder.name]
        self.server = Server(self.builder.name, self.address, self.client())
        # A node's holder has the CPU time of the shims that have ended.
        self.helpers = [int(node("holder", name)) for name in cluster.names]
        self.version, self.tasks, self.settled = 0, set[str](), now()

    def client(self) -> str:
        return "/opt/earlier/shoal" if self.cluster.launch == "earlier" else "/opt/shoal/shoal"

    def commands(self, changed: bool) -> list[list[str]]:
        return [[self.client(), "stack", "deploy"]]

    def upload(self) -> list[list[str]]:
        """The least that sends the project to the node."""
        return self.commands(changed=True)

    def laptop(self, distant: bool) -> AbstractContextManager[Laptop]:
        return new_laptop(self.server, self.project.folder, self.ssh_config, distant)

    def edit(self) -> None:
        self.version += 1
        self.project.edit()

    def settle(self) -> None:
        os.sync()
        time.sleep(max(0, self.settled - now()))

    def deploy(self, laptop: Laptop) -> dict[str, float]:
        """Deploys the edited project, and returns the figures by the ends of their names."""
        self.settle()
        links = [Link(peer.name) for peer in self.receivers]
        received, sent, cpu = [link.received_mb() for link in links], laptop.link.sent_mb(), self.cpu_s()
        figures: dict[str, float] = {}
        start = now()
        command = laptop.start(*self.commands(changed=True))

        def is_done() -> bool:
            if "command_ms" not in figures and command.has_ended():
                figures["command_ms"] = (now() - start) * 1e3
            if "ms" not in figures and len(self.running() - self.tasks) == self.project.replicas:
                figures["ms"] = (now() - start) * 1e3
                self.settled = now() + SETTLE_S
            return len(figures) == 2

        wait(is_done, TIMEOUT_S, POLL_S)
        figures["cpu_s"] = self.cpu_s() - cpu
        figures["sent_MB"] = laptop.link.sent_mb() - sent
        figures["client_peak_MiB"] = command.peak_mib()
        if links:
            figures["received_max_MB"] = max(link.received_mb() - before for link, before in zip(links, received, strict=True))
        self.tasks = self.running()
        self.verify()
        return figures

    def deploy_unchanged(self, laptop: Laptop) -> float:
        self.settle()
        duration = duration_ms(lambda: laptop.start(*self.commands(changed=False)))
        if self.running() != self.tasks:
            raise RuntimeError("an unchanged deploy has replaced a task")
        return duration

    def running(self) -> set[str]:
        return {task["ID"] for task in self.cluster.running(SERVICE)}

    def verify(self) -> None:
        url = f"http://127.0.0.1/{self.project.edited}"
        for peer in self.nodes:
            running = [found["Id"] for found in self.cluster.containers(peer.name, SERVICE) if found["State"] == "running"]
            if not running:
                raise RuntimeError(f"{peer.name} runs no task of version {self.version}")
            if any(peer.docker("exec", task, "wget", "-qO-", url) != self.project.text for task in running):
                raise RuntimeError(f"a task on {peer.name} does not serve version {self.version}")

    def cpu_s(self) -> float:
        """Of the nodes with their sshd and registry."""
        return float(self.builder.cpu([*(pid for peer in self.nodes for pid in peer.procs()), *self.helpers]))


class DockerDeployment(Deployment):
    """Docker builds on the first node, and pushes to a registry there."""

    ssh_config = SHARED_CONNECTION

    def __init__(self, cluster: Cluster, project: Application, cleanup: ExitStack) -> None:
        super().__init__(cluster, project)
        enter, log = ["nsenter", "-t", str(self.builder.pid), "-n"], f"{STATE}/registry.log"
        registry = Registry(enter, f"{self.address}:5000", "docker-registry", os.environ["LAB_ROOT"], log)
        self.helpers.append(cleanup.enter_context(registry).pr.pid)
        # Docker would transfer the base image again, unless it has pushed or pulled those layers.
        self.builder.docker("tag", "labbench", self.image())
        self.builder.docker("push", "-q", self.image())
        for peer in self.receivers:
            peer.docker("rmi", "labbench", "busybox")
            peer.docker("pull", "-q", self.image())

    def client(self) -> str:
        return "/usr/bin/docker"

    def image(self) -> str:
        return f"{self.address}:5000/app:{self.version}"

    def commands(self, changed: bool) -> list[list[str]]:
        if self.tasks:
            # Even without a change, it would otherwise watch the tasks for 5 s.
            service = ["update", *([] if changed else ["--detach"]), "--image", self.image(), SERVICE]
        else:
            service = ["create", "--name", SERVICE, f"--replicas={self.project.replicas}", self.image()]
        return [*self.upload(), ["docker", "push", "-q", self.image()], ["docker", "service", service[0], "-q", *service[1:]]]

    def upload(self) -> list[list[str]]:
        return [["docker", "build", "-q", "-t", self.image(), "."]]


@contextmanager
def new_deployment(cluster: Cluster, project: Application, node_mbit: int) -> Iterator[Deployment]:
    """On new nodes, which have only the base image. The first version is ready to be deployed."""
    with ExitStack() as cleanup:
        cleanup.callback(cluster.down)
        cluster.up(NODE_DISK=DISK)
        for name in cluster.names:
            node("limit", name, str(node_mbit))
        cluster.form()
        deployment = Deployment(cluster, project) if cluster.is_shoal() else DockerDeployment(cluster, project, cleanup)
        project.read()
        deployment.edit()
        yield deployment


class Floor:
    """`rsync -z` to a copy of the project in the node's memory."""

    def __init__(self, deployment: Deployment, laptop: Laptop) -> None:
        sh(["cp", "-a", deployment.project.folder, root_of(deployment.builder.name) / "run/copy"])
        self.laptop, self.command = laptop, ["rsync", "-az", "--delete", "./", f"root@{deployment.address}:/run/copy/"]

    def measure(self, add: Add, stage: str) -> None:
        sent = self.laptop.link.sent_mb()
        add(f"{stage}_floor_ms", duration_ms(lambda: self.laptop.start(self.command)))
        add(f"{stage}_floor_sent_MB", self.laptop.link.sent_mb() - sent)


def add_all(add: Add, stage: str, figures: dict[str, float]) -> None:
    for name, value in figures.items():
        add(f"{stage}_{name}", value)


def deploy(cluster: Cluster, add: Add, _note: Note) -> Iterator[None]:
    """The times. A first deploy needs new nodes, and the samples of the later ones are spread over those clusters."""
    for first in range(FEW_SAMPLES):
        yield
        project = application(cluster, 200, 20_000)
        with new_deployment(cluster, project, NODE_MBIT) as deployment, deployment.laptop(distant=True) as laptop:
            add_all(add, "deploy", deployment.deploy(laptop))
            floor = Floor(deployment, laptop) if cluster.is_shoal() else None
            for _ in range(first, SAMPLES, FEW_SAMPLES):
                deployment.edit()
                add_all(add, "redeploy", deployment.deploy(laptop))
                add("unchanged_ms", deployment.deploy_unchanged(laptop))
                if floor:
                    floor.measure(add, "redeploy")
                    floor.measure(add, "unchanged")


def traffic(cluster: Cluster, add: Add, _note: Note) -> None:
    """The bytes that nodes receive over slow links, and that a new machine sends. The laptop's link has no limit here."""
    with new_deployment(cluster, application(cluster, 200, 20_000), SLOW_NODE_MBIT) as deployment:
        with deployment.laptop(distant=False) as laptop:
            add("deploy_100Mbit_received_max_MB", deployment.deploy(laptop)["received_max_MB"])
        deployment.edit()
        with deployment.laptop(distant=False) as laptop:
            laptop.check_out()
            duration_ms(lambda: laptop.start(*deployment.upload()))
            add("checkout_sent_MB", laptop.link.sent_mb())
        if cluster.is_shoal():
            deployment.verify()


def files(cluster: Cluster, add: Add, _note: Note) -> None:
    """The memory of Shoal's client with ten times the files, in a first deploy or the next. One node is enough for that."""
    if not cluster.is_shoal():
        return
    cluster = cluster.first(1)
    with (
        # In memory, because deleting that many files from a disk can take over ten minutes.
        tempfile.TemporaryDirectory(dir="/dev/shm") as folder,
        new_deployment(cluster, application(cluster, 200, 200_000, folder), NODE_MBIT) as deployment,
        deployment.laptop(distant=False) as laptop,
    ):
        first = deployment.deploy(laptop)["client_peak_MiB"]
        deployment.edit()
        add("many_files_client_peak_MiB", max(first, deployment.deploy(laptop)["client_peak_MiB"]))


def deploy2g(cluster: Cluster, add: Add, _note: Note) -> None:
    """How far Shoal's daemons grow while a layer of 2 GB is built on one node and goes to another."""
    if not cluster.is_shoal():
        return
    cluster = cluster.first(2)
    with new_deployment(cluster, application(cluster, 2000, 2000), NODE_MBIT) as deployment:
        sender, receiver = deployment.nodes
        with deployment.laptop(distant=False) as laptop:
            for stage in ("deploy_2GB", "redeploy_2GB"):
                sending, (receiving, figures) = sender.peak(lambda: receiver.peak(lambda: deployment.deploy(laptop)))
                add_all(add, stage, figures | {"sender_growth_MiB": sending, "receiver_growth_MiB": receiving})
                deployment.edit()


# These start and remove their own nodes.
DEPLOY_PHASES = {"deploy": deploy, "traffic": traffic, "files": files, "deploy2g": deploy2g}
