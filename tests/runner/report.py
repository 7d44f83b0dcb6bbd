"""Prints the last lines of a run.

report.py tests REPORT    a line for each failed test in nextest's JUnit report
report.py leaks LOGS      a line for each test that left something of LOGS/leftovers
report.py slowest LOGS    the five slowest of the tests in LOGS and the steps on standard input (NAME SECONDS)
"""

import re
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from xml.etree import ElementTree


@dataclass
class Test:
    name: str
    start: float
    end: float
    failure: str | None


def read_report(path: Path) -> Iterator[Test]:
    for case in ElementTree.parse(path).iterfind(".//testcase[@timestamp]"):
        start = datetime.fromisoformat(case.attrib["timestamp"]).timestamp()
        failure = None
        for element in case.findall("failure") + case.findall("error"):
            panic = re.search(r"panicked at .*\n(.+)", "".join(case.itertext()))
            failure = panic[1][:200] if panic else element.get("type", "failed")
        name = f"{case.attrib['classname'].split('@')[0]} {case.attrib['name']}"
        yield Test(name, start, start + float(case.attrib["time"]), failure)


def describe_failures(tests: list[Test]) -> Iterator[str]:
    reasons = defaultdict(list)
    for test in tests:
        if test.failure is not None:
            reasons[test.name].append(test.failure)
    for name, found in reasons.items():
        times = f" ({len(found)} times)" if len(found) > 1 else ""
        yield f"FAILED {name}{times}: {found[0]}"


def find_owner(leftover: str, tests: list[Test]) -> str:
    """Names the test behind a line of tests/leftovers: by its world, its environment, or the time of its creation."""
    kind, name = leftover.split()[:2]
    with suppress(OSError):
        if world := re.search(r"shoal-t\d+x\d+", leftover):
            return Path(tempfile.gettempdir(), world[0], ".test").read_text()
    with suppress(OSError):
        if kind == "process":
            environment = Path("/proc", name, "environ").read_text(errors="replace")
            if variable := re.search("NEXTEST_TEST_NAME=([^\0]+)", environment):
                return variable[1]
    with suppress(OSError):
        parent = {"netns": "/run/netns", "link": "/sys/class/net", "process": "/proc"}.get(kind, "/")
        created = Path(parent, name).stat().st_ctime
        # File times come from a coarse clock.
        if running := {test.name for test in tests if test.start - 0.02 <= created <= test.end}:
            return "probably " + " or ".join(sorted(running))
    return "an unknown test"


def describe_leaks(leftovers: list[str], tests: list[Test]) -> Iterator[str]:
    by_owner = defaultdict(list)
    for leftover in leftovers:
        by_owner[find_owner(leftover, tests)].append(leftover[:80])
    for owner, found in by_owner.items():
        more = f", and {len(found) - 3} more" if len(found) > 3 else ""
        yield f"LEAKED {', '.join(found[:3])}{more}: from {owner}"


def describe_slowest(steps: dict[str, float], reports: dict[str, list[Test]]) -> Iterator[str]:
    """A step that has a report is represented by its tests."""
    times = [(seconds, f"step {name}") for name, seconds in steps.items() if name not in reports]
    times += [(test.end - test.start, test.name) for tests in reports.values() for test in tests]
    for seconds, name in sorted(times, reverse=True)[:5]:
        yield "{:4}:{:02}  {}".format(*divmod(round(seconds), 60), name)


def read_reports(logs: Path) -> dict[str, list[Test]]:
    return {report.stem: list(read_report(report)) for report in logs.glob("*.xml")}


def main(command: str, path: Path) -> None:
    if command == "tests":
        lines = describe_failures(list(read_report(path)))
    elif command == "slowest":
        lines = describe_slowest({name: float(seconds) for name, seconds in map(str.split, sys.stdin)}, read_reports(path))
    else:
        tests = [test for report in read_reports(path).values() for test in report]
        lines = describe_leaks((path / "leftovers").read_text(errors="replace").splitlines(), tests)
    for line in lines:
        print(line)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
