"""A lab host without a daemon, which reaches one node through that node's sshd."""
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from labapi import STATE
from labcluster import node

NAME, ADDRESS = "laptop", "10.99.0.200"
LINK_MBIT, ROUND_TRIP_MS = 20, 40
# As Docker's manual recommends. Shoal and rsync log in for each command.
SHARED_CONNECTION = "ControlMaster auto\nControlPath /run/ssh-%C\nControlPersist 30m\n"
SSHD_CONFIG = """HostKey /run/sshd/host
AuthorizedKeysFile /run/sshd/user.pub
StrictModes no
SetEnv PATH=/run/sshd/bin:/usr/bin DOCKER_HOST=unix:///var/lib/peer-lab/{name}/api.sock
"""


def root_of(name: str) -> Path:
    """The host's file system, with its own mounts."""
    return Path(f"/proc/{node('holder', name)}/root")


class Link:
    """A host's counters, which include headers and acknowledgements."""

    def __init__(self, name: str) -> None:
        self.counters = root_of(name) / "sys/class/net/eth0/statistics"

    def received_mb(self) -> float:
        return int((self.counters / "rx_bytes").read_text()) / 1e6

    def sent_mb(self) -> float:
        return int((self.counters / "tx_bytes").read_text()) / 1e6


class Server:
    """Starts an sshd with new keys on a node. It ends with the node."""

    def __init__(self, name: str, address: str, docker: str) -> None:
        self.address, self.folder = address, root_of(name) / "run/sshd"
        (self.folder / "bin").mkdir(parents=True)
        (self.folder / "bin/docker").symlink_to(docker)
        (self.folder / "config").write_text(SSHD_CONFIG.format(name=name))
        for key in ("host", "user"):
            node("exec", name, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", f"/run/sshd/{key}")
        node("exec", name, "/usr/sbin/sshd", "-f", "/run/sshd/config", "-E", "/run/sshd/log")

    def admit(self, home: Path, ssh_config: str) -> None:
        ssh = home / ".ssh"
        ssh.mkdir()
        shutil.copy(self.folder / "user", ssh / "id_ed25519")
        (ssh / "known_hosts").write_text(f"{self.address} {(self.folder / 'host.pub').read_text()}")
        (ssh / "config").write_text(ssh_config)


class Laptop:
    def __init__(self, server: Server, home: Path) -> None:
        self.server, self.home, self.link = server, home, Link(NAME)
        self.holder = node("holder", NAME)
        self.folder = "/project"

    def check_out(self) -> None:
        """Continues in a copy of the project, whose files have new times and inodes."""
        node("exec", NAME, "cp", "-r", "/project", "/run/checkout")
        self.folder = "/run/checkout"

    def start(self, *commands: list[str]) -> "Command":
        """Runs the commands in turn, in the project's folder."""
        script = " && ".join(map(shlex.join, commands))
        environment = ["HOME=/root", "PATH=/usr/bin", f"DOCKER_HOST=ssh://root@{self.server.address}"]
        enter = ["nsenter", "-t", self.holder, "-m", "-n", "-u", "-i", "-p", "env", "-i", "-C", self.folder, *environment]
        return Command([*enter, "time", "-f", "%M", "-o", "/root/peak", "sh", "-c", script], self.home)


class Command:
    def __init__(self, arguments: list[str], home: Path) -> None:
        self.script, self.home = arguments[-1], home
        # A pipe would stay open in the process of a shared ssh connection.
        with (home / "output").open("w") as output:
            self.process = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def has_ended(self) -> bool:
        """Raises an error if it has failed."""
        if status := self.process.poll():
            raise RuntimeError(f"exit status {status}: {(self.home / 'output').read_text()[-1000:]}\nof {self.script}")
        return status == 0

    def peak_mib(self) -> float:
        """The resident size of its largest process, which may be Compose or buildx."""
        return int((self.home / "peak").read_text()) / 1024


@contextmanager
def new_laptop(server: Server, project: Path, ssh_config: str, distant: bool) -> Iterator[Laptop]:
    """It has nothing but the project and a login."""
    with tempfile.TemporaryDirectory(dir=STATE) as home:
        try:
            server.admit(Path(home), ssh_config)
            node("up", NAME, f"{ADDRESS}/24", NODE_BIND=f"{os.environ['NODE_BIND']},{project}:/project,{home}:/root")
            if distant:
                node("distant", NAME, str(LINK_MBIT), str(ROUND_TRIP_MS))
            yield Laptop(server, Path(home))
        finally:
            node("down", NAME, check=False)
