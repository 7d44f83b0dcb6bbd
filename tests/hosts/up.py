"""Five commands of a laptop's user turn three bare, rented servers into the example shop, with HTTPS and a backup. They are in up.sh."""

import base64
import os
import shlex
import subprocess
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import bare
from cluster import SLOWDOWN
from machine import LIBFAKETIME, Files, Machine, MachineError

INTERNET = "192.0.2.200"
REFUSED_LOGINS = "iptables -nvxL ufw-user-limit | awk '/REJECT/ {print $1}'"
BACKED_UP = "sleep 4; shoal backup ls --format '{{.Name}} {{.State}} {{.Notes}}' | tee /dev/stderr | grep '^shop_db.1 ok'"
# Each begins with the place where it runs. The servers' consoles only observe, and do the waiting, which would take many logins.
STEPS = (
    "laptop install_client",
    "laptop swarm_up",
    "laptop enable_ingress",
    "laptop add_target",
    "laptop deploy_shop",
    "laptop visit_shop",
    f'node2 await "the first backup is made on schedule" sh -c "{BACKED_UP}"',
    "laptop check_backup",
    *(f'node{n} is "ufw has refused no login" 0 "$({REFUSED_LOGINS})"' for n in (1, 2, 3)),
    "off node1",
    'node2 await "the others go on" sh -c "shoal node ls | grep node1.*Unreachable"',
    "laptop use_context",
)


@dataclass
class Site:
    laptop: bare.Laptop
    nodes: dict[str, Machine]

    def run(self, step: str) -> bool:
        print(f"  {time.strftime('%X')} {step}", flush=True)
        place, _, command = step.partition(" ")
        if place == "laptop":
            return self.laptop.run(as_user(self.laptop, command)).passed
        if place == "off" and command in self.nodes:
            self.nodes.pop(command).close()
            # A provider's router does not report that a server is off.
            self.laptop.in_switch(f"ip route replace blackhole 10.0.0.{command.removeprefix('node')}")
            return True
        return place in self.nodes and self.nodes[place].run(command).passed

    def hold(self, step: str, pipe: Path) -> bool:
        """Keeps the machines after a failed step, and runs the lines that are written to the pipe. Returns whether to continue."""
        pipe.unlink(missing_ok=True)
        os.mkfifo(pipe, 0o600)
        try:
            while True:
                print(f"  HELD: write retry, skip, quit, `laptop COMMAND` or `nodeN COMMAND` to {pipe}", flush=True)
                print(f"  the user's home and the servers' logs are in {self.laptop.home}", flush=True)
                for line in pipe.read_text().splitlines():
                    if line in ("skip", "quit"):
                        return line == "skip"
                    if self.run(step if line == "retry" else line) and line == "retry":
                        return True
        finally:
            pipe.unlink()


def as_user(laptop: bare.Laptop, command: str) -> str:
    """Returns the line that runs a command as the laptop's user."""
    settings = (f"INTERNET={INTERNET}", f"LIBFAKETIME={LIBFAKETIME}", f"CLOCK_RATE={1 / SLOWDOWN}")
    return shlex.join(["env", *settings, str(bare.HERE / "as-user"), str(laptop.tools), command])


def start_internet(laptop: bare.Laptop, nodes: list[Machine], stack: ExitStack) -> None:
    """Starts a registry and an S3 server that the nodes trust."""
    laptop.add_host("internet", INTERNET)
    folder = laptop.home / "internet"
    command = laptop.test_host("exec", "internet", *bare.CONTAINED, str(bare.HERE / "internet"), str(folder), INTERNET)
    servers = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    if not servers.stdout or servers.stdout.readline() != b"ready\n":
        logs = "".join(log.read_text()[-1000:] for log in folder.glob("*.log"))
        raise MachineError(f"could not start the registry and the S3 server: {logs}")
    # It stands for a public CA, which the servers' image would have.
    authority = base64.b64encode((folder / "ca.pem").read_bytes()).decode()
    for node in nodes:
        if not node.run(f"base64 -d <<<{authority} >>/etc/ssl/certs/ca-certificates.crt").passed:
            raise MachineError(f"could not give {node.name} the CA")


def run(files: Files) -> bool:
    with ExitStack() as stack:
        laptop, nodes = bare.start(files, stack, rented=True)
        start_internet(laptop, nodes, stack)
        site, passed = Site(laptop, {node.name: node for node in nodes}), True
        for step in STEPS:
            if not site.run(step):
                passed = False
                for node in site.nodes.values():
                    node.save_journal(f"up-{node.name}")
                if not (os.environ.get("SHOAL_HOLD") and site.hold(step, files.logs / "up.commands")):
                    break
    return passed
