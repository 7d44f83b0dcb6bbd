"""Three virtual machines with sshd and without Shoal, and a laptop: a network namespace that reaches only them.

Node N is nodeN at 192.0.2.N. Each has the users root and admin, who may use sudo.
A rented node is 10.0.0.N/32 behind a router instead, with an MTU of 1450, no offload, and a ufw that admits only limited ssh.
"""

import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from cluster import SLOWDOWN
from machine import Files, Machine, MachineError, Result

HERE = Path(__file__).resolve().parent
HOSTS = "root@node1 root@node2 admin@node3"
INSTALL = 'mount -o loop,nobarrier "$1" "$2"; cp "$3" "$2/tmp/shoal.deb"; chroot "$2" dpkg -i /tmp/shoal.deb; umount "$2"'
CONTAINED = ("unshare", "--pid", "--kill-child", "--mount-proc")
GATEWAY = "192.0.2.254"
# Like a provider's, it drops packets that are too large without reporting them.
ROUTER = """sysctl -q net.ipv4.ip_forward=1
nft 'table ip router { chain out { type filter hook output priority 0; icmp type 3 icmp code 4 drop; }; }'"""
ROUTED_LINK = "ip link set tap{0} up mtu 1450; ip address add 10.0.0.254 peer 10.0.0.{0} dev tap{0}"
RENTED = (
    "ip link set eth0 up mtu 1450 gso_max_segs 1 && ip address add 10.0.0.{0}/32 dev eth0 && ip route add 10.0.0.254 dev eth0 && "
    "ip route add default via 10.0.0.254 && ufw limit ssh && ufw --force enable"
)


class Laptop:
    """Its clock is not slowed. Its home is empty but for ./release, which has this build, and ./busybox.tar."""

    def __init__(self, tools: Path, stack: ExitStack) -> None:
        self.tools = tools
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shoal-laptop-")))
        self.home, self.world = folder / "home", folder / "world"
        self.home.mkdir()
        for name in ("release", "busybox.tar"):
            (self.home / name).symlink_to(tools / name)
        self.switch = output(self.test_host("switch", GATEWAY))
        stack.callback(output, self.test_host("down"))
        self.add_host("laptop", "192.0.2.100")

    def add_host(self, name: str, address: str) -> None:
        output(self.test_host("up", name, address))
        output(self.test_host("exec", name, "ip", "route", "add", "10.0.0.0/24", "via", GATEWAY))

    def in_switch(self, script: str) -> None:
        output(["nsenter", f"--net={self.switch}", "sh", "-ec", script])

    def test_host(self, verb: str, *arguments: str) -> list[str]:
        return [str(self.tools / "bin/shoal-test-host"), verb, str(self.world), *arguments]

    def run(self, command: str, timeout: float = 600, echo: bool = True) -> Result:
        """Runs bash in the home, with the checks of guest/lib.sh, $HOSTS and $REPOSITORY. All its processes end with it."""
        environment = {
            "HOME": str(self.home),
            "PATH": f"{self.tools}/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOSTS": HOSTS,
            "REPOSITORY": str(HERE.parents[1]),
            "await_seconds": str(120 * SLOWDOWN),
        }
        contained = ("timeout", "--foreground", "-sKILL", str(timeout * SLOWDOWN), *CONTAINED)
        script = f'. "$REPOSITORY/tests/hosts/guest/lib.sh"; {command}\nexit'
        lines = []
        with subprocess.Popen(
            self.test_host("exec", "laptop", *contained, "bash", "-c", script),
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
        ) as shell:
            for line in shell.stdout or ():
                lines.append(line.rstrip("\n"))
                if echo:
                    print(f"  {lines[-1]}", flush=True)
        return Result(shell.returncode, lines)


def output(command: Sequence[str | Path]) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def start(files: Files, stack: ExitStack, package: Path | None = None, rented: bool = False) -> tuple[Laptop, list[Machine]]:
    """`package` is installed before the boot, which takes seconds instead of minutes."""
    scratch = files.disk.parent
    files = replace(files, disk=scratch / "bare.img")
    if not files.disk.exists():
        output(["unshare", "--mount", "--propagation", "private", HERE / "bare-disk", scratch])
    if package:
        disk = scratch / "installed.img"
        output(["cp", "--sparse=always", "--reflink=auto", files.disk, disk])
        output(["unshare", "--mount", "--propagation", "private", "sh", "-ec", INSTALL, "sh", disk, scratch / "bare", package])
        files = replace(files, disk=disk)
    laptop = Laptop(scratch / "laptop", stack)
    in_switch = ["nsenter", f"--net={laptop.switch}"]
    if rented:
        laptop.in_switch(ROUTER)
    nodes = []
    for number in (1, 2, 3):
        tap = f"tap{number}"
        laptop.in_switch(f"ip tuntap add {tap} mode tap")
        laptop.in_switch(ROUTED_LINK.format(number) if rented else f"ip link set {tap} up master br0")
        card = ["-netdev", f"tap,id=lan,ifname={tap},script=no,downscript=no" + (",vnet_hdr=off" if rented else "")]
        card += ["-device", f"virtio-net-pci,netdev=lan,mac=52:54:00:00:00:0{number},romfile="]
        address = "" if rented else f"hosts.address=192.0.2.{number}/24"
        nodes.append(Machine(files, f"node{number}", address, card, slowdown=SLOWDOWN, wrapper=in_switch))
        stack.callback(nodes[-1].close)
    for number, node in enumerate(nodes, 1):
        node.await_boot()
        if rented and not node.run(RENTED.format(number)).passed:
            raise MachineError(f"could not set up the network and the firewall of {node.name}")
        if not node.run("systemctl start ssh" + ("" if package else " && ! command -v shoal shoald docker")).passed:
            raise MachineError(f"{node.name} is not a bare server with sshd")
    return laptop, nodes
