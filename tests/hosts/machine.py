"""One qemu virtual machine, and the command channel to the agent in it (guest/agent)."""

import re
import socket
import subprocess
import time
import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

BOOT_TIMEOUT = 600
MEMORY_MIB = 1536
LIBFAKETIME = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"
# Without address randomization and mitigations, emulated code is translated less often and runs faster.
KERNEL_ARGUMENTS = (
    "console=ttyS0 quiet no_timer_check tsc=reliable mitigations=off nokaslr norandmaps init_on_alloc=0 cryptomgr.notests "
    "nowatchdog systemd.show_status=0 systemd.default_timeout_start_sec=600"
)


class MachineError(Exception):
    """The guest did not answer, so its state is unknown."""


@dataclass(frozen=True)
class Files:
    base: Path
    disk: Path
    logs: Path


@dataclass(frozen=True)
class Result:
    status: int
    lines: list[str]

    @property
    def passed(self) -> bool:
        return self.status == 0 and not any(line.startswith("FAILED: ") for line in self.lines)


class Machine:
    """Writes to the disk survive reboots and are discarded at close. The guest's clocks run `slowdown` times slower than ours."""

    def __init__(
        self,
        files: Files,
        name: str,
        kernel: str = "",
        devices: Sequence[str] = (),
        links: Sequence[socket.socket] = (),
        slowdown: int = 1,
        memory: int = MEMORY_MIB,
        wrapper: Sequence[str] = (),
    ) -> None:
        self.name = name
        self.slowdown = slowdown
        self.console = files.logs / f"{name}.console"
        self.channel, theirs = socket.socketpair()
        self.buffer = b""
        identity = f"systemd.hostname={name} systemd.machine_id={uuid.uuid4().hex}"
        command = [
            *("qemu-system-x86_64", "-nodefaults", "-display", "none", "-accel", "tcg", "-cpu", "Westmere,+rdrand"),
            *("-smp", "1", "-m", str(memory), "-serial", f"file:{self.console}"),
            *("-kernel", str(files.base / "vmlinuz"), "-initrd", str(files.base / "initrd")),
            *("-append", f"{KERNEL_ARGUMENTS} {identity} {kernel}"),
            *("-drive", f"file={files.disk},format=raw,if=virtio,snapshot=on"),
            *("-chardev", f"socket,id=agent,fd={theirs.fileno()}"),
            *("-device", "virtio-serial-pci,max_ports=2", "-device", "virtserialport,chardev=agent"),
            *devices,
        ]
        if slowdown > 1:
            command = ["env", f"LD_PRELOAD={LIBFAKETIME}", f"FAKETIME=+0 x{1 / slowdown}", *command]
        with theirs:
            descriptors = [end.fileno() for end in (theirs, *links)]
            # setpriv ends qemu with this process, however that ends.
            self.qemu = subprocess.Popen(
                [*wrapper, "setpriv", "--pdeathsig", "KILL", *command], stdin=subprocess.DEVNULL, pass_fds=descriptors
            )

    def close(self) -> None:
        self.qemu.kill()
        self.qemu.wait()
        self.channel.close()

    def read_line(self, deadline: float) -> str:
        while b"\n" not in self.buffer:
            self.channel.settimeout(max(deadline - time.monotonic(), 0.001))
            try:
                data = self.channel.recv(65536)
            except OSError as error:
                raise MachineError(f"no answer from {self.name}: {error}; see {self.console}") from error
            if not data:
                raise MachineError(f"qemu of {self.name} has exited; see {self.console}")
            self.buffer += data
        line, self.buffer = self.buffer.split(b"\n", 1)
        return line.decode(errors="replace")

    def await_boot(self) -> None:
        deadline = time.monotonic() + BOOT_TIMEOUT * self.slowdown
        while not self.read_line(deadline).endswith("@@ready"):
            pass

    def run(self, command: str, timeout: float = 600, echo: bool = True) -> Result:
        """Runs one line of bash, with the helpers of guest/lib.sh."""
        self.channel.sendall(command.encode() + b"\n")
        deadline = time.monotonic() + timeout * self.slowdown
        lines: list[str] = []
        while not (line := self.read_line(deadline)).startswith("@@status "):
            if line:
                lines.append(line)
                if echo and not line.startswith("@@"):
                    print(f"  {line}", flush=True)
        return Result(int(line.split()[1]), lines)

    def reboot(self) -> int:
        """Returns the milliseconds from the request to the kernel's restart, by the time stamps of the kernel's log."""
        self.channel.sendall(b"echo '<0>reboot requested' >/dev/kmsg; systemctl reboot\n")
        self.await_boot()
        log = self.console.read_text(errors="replace")
        requested, restarted = (
            re.findall(rf"\[ *([0-9.]+)\] {text}", log) for text in ("reboot requested", "reboot: Restarting system")
        )
        if not requested or len(requested) != len(restarted):
            raise MachineError(f"{self.name} did not shut down in order; see {self.console}")
        return round((float(restarted[-1]) - float(requested[-1])) * 1000)

    def save_journal(self, part: str) -> None:
        path = self.console.with_name(f"{part}.journal")
        path.write_text("\n".join(self.run("journalctl -q -o short-monotonic -n 2000", echo=False).lines) + "\n")
        print(f"  the journal is in {path}", flush=True)
