"""Upgrades a cluster of the previous release from the laptop, and then tries a broken package. The steps are in upgrade.sh."""

from contextlib import ExitStack

import bare
from machine import Files

STEPS = ("form_cluster", "upgrade_under_load", "go_back_and_forth", "stop_at_a_broken_package", "repair")


def run(files: Files) -> bool:
    previous = files.disk.parent / "previous"
    bare.output([bare.HERE / "previous-release", previous])
    with ExitStack() as stack:
        laptop, nodes = bare.start(files, stack, next(previous.glob("*.deb")))
        (laptop.home / "previous").symlink_to(previous)
        passed = all(laptop.run(f'. "$REPOSITORY/tests/hosts/upgrade.sh"; {step}').passed for step in STEPS)
        if not passed:
            for node in nodes:
                node.save_journal(f"upgrade-{node.name}")
    return passed
