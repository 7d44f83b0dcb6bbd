"""Kills `swarm up` at each of its steps, and repeats it until three bare servers are a cluster. The steps are in up-killed.sh."""

from contextlib import ExitStack

import bare
from machine import Files


def run(files: Files) -> bool:
    with ExitStack() as stack:
        laptop, nodes = bare.start(files, stack)
        passed = laptop.run('. "$REPOSITORY/tests/hosts/up-killed.sh"; form_despite_kills').passed
        if not passed:
            for node in nodes:
                node.save_journal(f"up-killed-{node.name}")
    return passed
