"""Plays the scenarios, and compares our observations with containerd's."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from . import runtimes
from .client import METHODS
from .node import Node
from .scenarios import SCENARIOS
from .transcript import Transcript, differences, render

HERE = Path(__file__).parent


def play(runtime: str, names: Sequence[str]) -> Iterator[tuple[str, Transcript]]:
    called: set[str] = set()

    def observe(name: str, node: Node) -> Transcript:
        SCENARIOS[name](node, transcript := Transcript(node))
        called.update(node.call.stubs)
        return transcript

    yield from runtimes.run_each(runtime, names or SCENARIOS, observe)
    if not names:
        print(f"{runtime}: called {len(called)} of {len(METHODS)} methods", *sorted(set(METHODS) - called))


def check(expected: dict[str, Any], names: Sequence[str]) -> None:
    """Fails on a difference without a rule and, if all scenarios run, on a rule without a difference."""
    rules = tomllib.loads((HERE / "accepted.toml").read_text())["difference"]
    patterns = {pattern for rule in rules if rule["reason"] for pattern in rule["lines"]}
    unused, observations, accepted, problems = set(patterns), 0, 0, 0
    for name, ours in play("shoal", names):
        for key in {**expected[name], **ours.values}:
            observations += 1
            for line in differences(f"{name}/{key}", expected[name].get(key), ours.values.get(key)):
                if matching := {pattern for pattern in patterns if re.fullmatch(pattern, line)}:
                    unused -= matching
                    accepted += 1
                else:
                    print(line, ours.messages.get(key, ""), flush=True)
                    problems += 1
    print(f"{observations} observations, {accepted} accepted differences")
    assert not problems, f"{problems} differences are not in accepted.toml"
    assert names or not unused, f"unused rules: {unused}"


def quick(*names: str) -> None:
    check({name: json.loads((HERE / f"recorded/{name}.json").read_text()) for name in names or SCENARIOS}, names)


def compare(*names: str) -> None:
    check({name: transcript.values for name, transcript in play("containerd", names)}, names)


def record(*names: str) -> None:
    for name, transcript in play("containerd", names):
        (HERE / f"recorded/{name}.json").write_text(render(transcript.values))
