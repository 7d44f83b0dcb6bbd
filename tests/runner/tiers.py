"""Decides which tests run for every commit, and which belong to each area of `tests/run full`.

tiers.py LIST COMMAND, where LIST is the JSON of `cargo nextest list`:

check                      fails if a line of tests/system-tests.txt or a pattern of tests/full/areas.toml selects no test
areas                      a line for each area
commit                     the nextest filter of `tests/run`
excluded                   a line for each test that neither command runs
steps [AREA | NAME]...     the areas and scripts that have tests left to run
filters AREA [...]         nextest filters for those tests in one area
fixtures AREA              the fixtures of an area
status [AREA | NAME]...    for each area, how many tests have passed; with arguments, the last commit on which each passed

The file SHOAL_PASSES has a line `REVISION TEST` for each pass. Passes count if SHOAL_REVISIONS lists their revision.
"""

import json
import os
import sys
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

# Their tests start real daemons.
SYSTEM_CRATES = {"tests/cluster": "shoal-tests-cluster", "tests/conformance": "shoal-tests-conformance"}
SCRIPT = "script"
# The pseudo-area of benchmarks, and of the tests that a script runs.
EXCLUDED = "excluded"
COMMIT = "commit"


@dataclass(frozen=True)
class Test:
    directory: str
    binary: str
    name: str
    is_ignored: bool = False

    @property
    def key(self) -> str:
        return f"{self.binary} {self.name}"


@dataclass
class Area:
    about: str
    fixtures: list[str] = field(default_factory=list)
    scripts: list[str] = field(default_factory=list)
    # Three kinds of patterns, from the most specific to the least.
    names: list[str] = field(default_factory=list)
    modules: dict[str, list[str]] = field(default_factory=dict)
    crates: list[str] = field(default_factory=list)

    def list_patterns(self) -> Iterator[tuple[int, str, str]]:
        """Yields each pattern's rank, the beginning of a crate's directory, and the text."""
        yield from ((0, "", name) for name in self.names)
        yield from ((1, directory, f"{module}::") for directory, modules in self.modules.items() for module in modules)
        yield from ((2, directory, "") for directory in self.crates)


def matches(pattern: tuple[int, str, str], test: Test) -> bool:
    rank, directory, text = pattern
    return test.directory.startswith(directory) and (text in test.name if rank == 0 else test.name.startswith(text))


def read_tests(listing: Path) -> Iterator[Test]:
    for binary, suite in json.loads(listing.read_text())["rust-suites"].items():
        for name, case in suite["testcases"].items():
            yield Test(os.path.relpath(suite["cwd"]), binary, name, case["ignored"])


def read_system_tests(text: str) -> list[tuple[str, str]]:
    """Returns the directory and the name of each line. A name that ends with `::` stands for a whole module."""
    lines = [line.partition("#")[0].split() for line in text.splitlines()]
    return [(f"tests/{crate}", name) for crate, name in filter(None, lines)]


def is_named(line: tuple[str, str], test: Test) -> bool:
    directory, name = line
    is_selected = test.name.startswith(name) if name.endswith("::") else test.name == name
    return test.directory == directory and is_selected and not test.is_ignored


def assign(tests: Iterable[Test], named: list[tuple[str, str]], areas: dict[str, Area]) -> dict[str, list[Test]]:
    """Gives each test to `commit` or to the area with the most specific pattern, which is the first among equals."""
    patterns = sorted(((p, name) for name, area in areas.items() for p in area.list_patterns()), key=lambda entry: entry[0][0])
    tiers: dict[str, list[Test]] = {name: [] for name in [COMMIT, *areas]}
    for test in tests:
        is_system = test.directory in SYSTEM_CRATES
        if any(is_named(line, test) for line in named) if is_system else not test.is_ignored:
            tiers[COMMIT].append(test)
        elif found := next((name for pattern, name in patterns if matches(pattern, test)), None):
            tiers[found].append(test)
        else:
            raise SystemExit(f"no area runs {test.key}: add its crate to tests/full/areas.toml")
    for name, area in areas.items():
        tiers[name] += [Test("", SCRIPT, script) for script in area.scripts]
    return tiers


def find_unused(tests: list[Test], named: list[tuple[str, str]], areas: dict[str, Area]) -> Iterator[str]:
    for line in named:
        if not any(is_named(line, test) for test in tests):
            yield f"tests/system-tests.txt names {line[1]}, but {line[0]} has no such test, or ignores it"
    for name, area in areas.items():
        for pattern in area.list_patterns():
            if not any(matches(pattern, test) for test in tests):
                yield f"'{' '.join(filter(None, pattern[1:]))}' selects no test, in [{name}] of tests/full/areas.toml"


def make_commit_filter(named: list[tuple[str, str]]) -> str:
    others = " | ".join(f"package({crate})" for crate in SYSTEM_CRATES.values())
    tests = [
        f"package({SYSTEM_CRATES[directory]}) & test({f'/^{name}/' if name.endswith('::') else f'={name}'})"
        for directory, name in named
    ]
    return " | ".join([f"not ({others})", *tests])


def make_filters(tests: list[Test]) -> Iterator[str]:
    by_binary = defaultdict(list)
    for test in tests:
        if test.binary != SCRIPT:
            by_binary[test.binary].append(test.name)
    for binary, names in by_binary.items():
        yield f"--filterset=binary_id(={binary}) & test(/^({'|'.join(names)})$/)"


def select(tiers: dict[str, list[Test]], arguments: list[str]) -> dict[str, list[Test]]:
    """Returns the full tier's tests by area. Each argument is an area, a script, or else a part of a test's name."""
    full = {area: tests for area, tests in tiers.items() if area not in (COMMIT, EXCLUDED)}
    exact = {*full, *(test.name for tests in full.values() for test in tests if test.binary == SCRIPT)}

    def is_selected(argument: str, area: str, test: Test) -> bool:
        return argument in (area, test.name) if argument in exact else argument in test.name

    for argument in arguments:
        if not any(is_selected(argument, area, test) for area, tests in full.items() for test in tests):
            raise SystemExit(f"'{argument}' is neither an area nor in the name of a test of the full tier: see 'tests/run full list'")
    return {
        area: [test for test in tests if not arguments or any(is_selected(argument, area, test) for argument in arguments)]
        for area, tests in full.items()
    }


@dataclass
class Record:
    # The revisions on which each test has passed, oldest first.
    passes: dict[str, list[str]]
    accepted: set[str]

    @staticmethod
    def parse(text: str, accepted: Iterable[str]) -> "Record":
        passes = defaultdict(list)
        for line in text.splitlines():
            revision, _, key = line.partition(" ")
            passes[key].append(revision)
        return Record(dict(passes), set(accepted))

    def list_remaining(self, tests: list[Test]) -> list[Test]:
        return [test for test in tests if self.accepted.isdisjoint(self.passes.get(test.key, []))]


def plan(tiers: dict[str, list[Test]], arguments: list[str], record: Record) -> dict[str, list[Test]]:
    """Returns the tests to run. An area continues, but a test that is named runs even if it has passed."""
    return {
        area: record.list_remaining(tests) if not arguments or area in arguments else tests
        for area, tests in select(tiers, arguments).items()
    }


def list_steps(remaining: dict[str, list[Test]]) -> list[str]:
    """The scripts come last, because they take longest for what they check."""
    areas = [area for area, tests in remaining.items() if any(test.binary != SCRIPT for test in tests)]
    return areas + [test.name for tests in remaining.values() for test in tests if test.binary == SCRIPT]


def describe_status(selected: dict[str, list[Test]], record: Record, with_tests: bool) -> Iterator[str]:
    for area, tests in selected.items():
        if with_tests:
            yield from (f"{record.passes.get(test.key, ['never'])[-1]:<18} {test.key}" for test in tests)
        if tests:
            yield f"{area:<12} {len(tests) - len(record.list_remaining(tests)):4} of {len(tests):4} passed"


def is_supported(test: Test) -> bool:
    return not (test.name.endswith("_on_cgroup_v1") and has_cgroup_v2())


def has_cgroup_v2() -> bool:
    return Path("/sys/fs/cgroup/cgroup.controllers").exists()


def run_command(listing: Path, command: str, arguments: list[str]) -> Iterable[str]:
    named = read_system_tests(Path("tests/system-tests.txt").read_text())
    areas = {name: Area(**table) for name, table in tomllib.loads(Path("tests/full/areas.toml").read_text()).items()}
    if command == COMMIT:
        return [f"({make_commit_filter(named)})" + (" - test(/_on_cgroup_v1$/)" if has_cgroup_v2() else "")]
    if command == "areas":
        return [f"{name:<12} {area.about}" for name, area in areas.items() if name != EXCLUDED]
    if command == "fixtures":
        return areas[arguments[0]].fixtures

    tests = list(read_tests(listing))
    tiers = assign(filter(is_supported, tests), named, areas)
    if command == "check":
        if unused := list(find_unused(tests, named, areas)):
            raise SystemExit("\n".join(unused))
        return [f"{len(tiers[COMMIT])} tests run for every commit, and {sum(map(len, select(tiers, []).values()))} in the full tier"]
    if command == EXCLUDED:
        return [f"{test.directory} {test.name}" for test in tiers[EXCLUDED]]

    record = Record.parse(Path(os.environ["SHOAL_PASSES"]).read_text(), os.environ["SHOAL_REVISIONS"].split())
    if command == "filters":
        return make_filters(plan(tiers, arguments[1:], record)[arguments[0]])
    if command == "steps":
        return list_steps(plan(tiers, arguments, record))
    return describe_status(select(tiers, arguments), record, with_tests=bool(arguments))


if __name__ == "__main__":
    for output in run_command(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]):
        print(output)
