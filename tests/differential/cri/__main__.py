"""Tests of the CRI endpoint. README.md lists the commands."""

from __future__ import annotations

import sys

from . import agents, benchmark, compare, faults, kills, shared

match sys.argv[1:]:
    case ["quick" | "compare" | "record" as command, *names]:
        getattr(compare, command)(*names)
    case ["faults", *names]:
        faults.run(*names)
    case ["agents"]:
        agents.run()
    case ["shared"]:
        shared.run()
    case ["kills", *counts]:
        kills.under_pods(*map(int, counts))
    case ["interrupt", *counts]:
        kills.during_calls(*map(int, counts))
    case ["benchmark", *counts]:
        benchmark.run(*map(int, counts))
    case _:
        others = "faults [CASE...] | agents | shared | kills [KILLS PODS] | interrupt [ROUNDS] | benchmark [ROUNDS PODS]"
        sys.exit(f"usage: python -m cri quick|compare|record [SCENARIO...] | {others}")
