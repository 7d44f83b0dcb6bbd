"""Runs the scenarios of the recording plugin. README.md lists the commands."""

from __future__ import annotations

import re
import sys
import tomllib
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

from engines import Engine, start_ours, start_reference

from . import faults, network_faults
from .scenarios import SCENARIOS
from .session import Session
from .transcript import Step, differences, parse, render

HERE = Path(__file__).parent


def play(kind: str, start: Callable[..., AbstractContextManager[Engine]]) -> list[Step]:
    scenario, arguments = SCENARIOS[kind]
    with start(*arguments) as engine, ExitStack() as cleanup:
        session = Session(engine, cleanup)
        try:
            scenario(session)
        except Exception:
            print(render(session.steps), *session.new_calls(), engine.log()[-3000:], sep="\n", file=sys.stderr)
            raise
        return session.steps


def check(kind: str, reference: list[Step]) -> bool:
    """Fails on a difference without a rule, and on a rule without a difference."""
    path = HERE / f"accepted/{kind}.toml"
    rules = tomllib.loads(path.read_text())["difference"] if path.exists() else []
    patterns = [pattern for rule in rules if rule["reason"] for pattern in rule["lines"]]
    found = list(differences(reference, play(kind, start_ours)))
    problems = [line for line in found if not any(re.search(pattern, line) for pattern in patterns)]
    problems += [f"unused rule: {pattern}" for pattern in patterns if not any(re.search(pattern, line) for line in found)]
    calls = sum("." in call.name for step in reference for call in step.calls)
    print(*problems, f"{kind}: {calls} calls, {len(found)} differences, {len(problems)} problems", sep="\n")
    return not problems


def main(command: str = "", *kinds: str) -> bool:
    if command in ("restarts", "stall"):
        getattr(faults, command)(*map(int, kinds))
        return True
    if command == "network-faults":
        network_faults.run(*kinds)
        return True
    passed = True
    for kind in kinds or SCENARIOS:
        recording = HERE / f"recorded/{kind}.txt"
        if command == "quick":
            passed &= check(kind, parse(recording.read_text()))
        elif command == "compare":
            passed &= check(kind, play(kind, start_reference))
        elif command == "record":
            recording.write_text(render(play(kind, start_reference)))
        elif command == "show":
            print(render(play(kind, start_ours)))
        else:
            others = "network-faults [CASE...] | restarts | stall [MEGABYTES ROUNDS]"
            sys.exit(f"usage: python3 -m plugins quick|compare|record|show [SCENARIO...] | {others}")
    return passed


sys.exit(0 if main(*sys.argv[1:]) else 1)
