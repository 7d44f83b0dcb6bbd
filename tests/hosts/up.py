"""Turns three bare servers into a cluster from the laptop, and deploys the example shop. The steps are in up.sh."""

import os
from contextlib import ExitStack

import bare
from machine import Files

STEPS = ("form_despite_kills", "deploy_shop")


def run(files: Files) -> bool:
    with ExitStack() as stack:
        laptop, nodes = bare.start(files, stack)
        (laptop.home / "postgres.tar").symlink_to(os.environ["SHOAL_TEST_POSTGRES"])
        (laptop.home / "docker-compose").symlink_to(os.environ["SHOAL_TEST_COMPOSE"])
        passed = all(laptop.run(f'. "$REPOSITORY/tests/hosts/up.sh"; {step}').passed for step in STEPS)
        if not passed:
            for node in nodes:
                node.save_journal(f"up-{node.name}")
    return passed
