"""Runs parts of the host tier in as few boots as they allow. Called by ./run with SCRATCH LOGS [PART...]."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import cluster
import tutorial
import up
import up_killed
import upgrade
from machine import MEMORY_MIB, Files, Machine, MachineError

THREE_HOSTS = {"cluster": cluster.run, "tutorial": tutorial.run, "up": up.run, "up-killed": up_killed.run, "upgrade": upgrade.run}
HERE = Path(__file__).parent
DEFAULT_SUITE = os.environ.get("SHOAL_SUITE", "bookworm")


@dataclass(frozen=True)
class Case:
    name: str
    suite: str
    kernel: str
    own_boot: bool
    timeout: int
    memory: int
    slowdown: int
    only_named: bool

    @staticmethod
    def read(path: Path) -> "Case":
        header = dict(re.findall(r"(?m)^# (debian|kernel|boot|timeout|memory|clock|only): (.*)$", path.read_text()))
        return Case(
            name=path.stem,
            suite=header.get("debian", DEFAULT_SUITE),
            kernel=header.get("kernel", ""),
            own_boot=header.get("boot") == "own",
            timeout=int(header.get("timeout", 600)),
            memory=int(header.get("memory", MEMORY_MIB)),
            slowdown=cluster.SLOWDOWN if header.get("clock") == "slow" else 1,
            only_named=header.get("only") == "named",
        )


class Host:
    """The machine for single-host cases. It is replaced when a case needs another kernel line or a fresh boot."""

    def __init__(self, files: Files) -> None:
        self.files = files
        self.machine: Machine | None = None
        self.kernel = ""

    def close(self) -> None:
        if self.machine:
            self.machine.close()
        self.machine = None

    def prepare(self, case: Case) -> Machine:
        if self.machine and not case.own_boot and case.kernel == self.kernel and self.machine.run("clean_up").passed:
            return self.machine
        self.close()
        self.machine = Machine(self.files, case.name.replace("_", "-"), case.kernel, slowdown=case.slowdown, memory=case.memory)
        self.kernel = case.kernel
        self.machine.await_boot()
        if not self.machine.run("load_images").passed:
            self.machine.save_journal(case.name)
            raise MachineError("could not import the images")
        return self.machine

    def run(self, case: Case) -> bool:
        try:
            passed = run_case(self.prepare(case), case)
        except MachineError:
            self.close()
            raise
        if case.own_boot:
            self.close()
        return passed


def run_case(machine: Machine, case: Case) -> bool:
    results = [machine.run(f"boot=1; run_case {case.name}", case.timeout)]
    while "@@reboot" in results[-1].lines:
        took = machine.reboot()
        results.append(machine.run(f"boot={len(results) + 1} shutdown_ms={took}; run_case {case.name}", case.timeout))
    complete = "@@end" in results[-1].lines and any(line.startswith("ok: ") for r in results for line in r.lines)
    if not complete:
        print("  FAILED: the case exited early or checked nothing")
    passed = complete and all(result.passed for result in results)
    if not passed:
        machine.save_journal(case.name)
    return passed


def report(name: str, part: Callable[[], bool]) -> bool:
    print(f"== {name}", flush=True)
    began = time.monotonic()
    try:
        passed = part()
    except MachineError as error:
        print(f"  FAILED: {error}")
        passed = False
    print(f"== {name} {'passed' if passed else 'FAILED'} in {time.monotonic() - began:.0f} s", flush=True)
    return passed


def install(scratch: Path, logs: Path, suite: str, selinux: bool) -> Files:
    """Makes the disk of a Debian release, with the package and the cases."""
    environment = {**os.environ, "SHOAL_SUITE": suite, "SELINUX": "1" if selinux else ""}
    base = Path(subprocess.check_output([HERE / "base-image"], env=environment, text=True).strip())
    subprocess.check_call(["cp", "--sparse=always", "--reflink=auto", str(base / "root.img"), str(scratch)])
    subprocess.check_call(["unshare", "--mount", "--propagation=private", str(HERE / "install"), str(scratch)], env=environment)
    return Files(base, scratch / "root.img", logs)


def main() -> int:
    scratch, logs = (Path(argument).resolve() for argument in sys.argv[1:3])
    logs.mkdir(parents=True, exist_ok=True)
    folder = Path(os.environ["SHOAL_CASES"])
    others = [*THREE_HOSTS, "desktop"]
    parts = sys.argv[3:] or [*sorted(path.stem for path in folder.glob("*.sh") if not Case.read(path).only_named), *others]
    cases = [Case.read(folder / f"{name}.sh") for name in parts if name not in others]
    cases.sort(key=lambda case: (case.own_boot, case.kernel))
    clusters = {name: run for name, run in THREE_HOSTS.items() if name in parts}
    failed: list[str] = []
    for suite in sorted({case.suite for case in cases} | ({DEFAULT_SUITE} if clusters else set())):
        own = [case for case in cases if case.suite == suite]
        files = install(scratch, logs, suite, any("security=selinux" in case.kernel for case in own))
        host = Host(files)
        failed += [case.name for case in own if not report(case.name, partial(host.run, case))]
        host.close()
        if suite == DEFAULT_SUITE:
            failed += [name for name, run in clusters.items() if not report(name, partial(run, files))]
        files.disk.unlink()
    desktop = [HERE / "desktop/run", scratch / "shoal.deb", logs]
    if "desktop" in parts and not report("desktop", lambda: subprocess.call(desktop) == 0):
        failed.append("desktop")
    print(f"failed: {' '.join(failed)}" if failed else f"all {len(parts)} parts passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
