"""Runs the commands of docs/start/tutorial.md on a laptop and three bare servers."""

import re
from contextlib import ExitStack
from pathlib import Path

import bare
from machine import Files

PAGE = Path(__file__).resolve().parents[2] / "docs/start/tutorial.md"
# Stands in for the pull of the base image.
IMPORT = "shoal -H ssh://root@node1 import busybox.tar busybox"


def steps() -> list[tuple[str, str, str]]:
    """The node's number (empty for the laptop), the command, and the output if the page shows it."""
    page = PAGE.read_text().replace("\\\n", "").replace("10.0.0.", "192.0.2.")
    return re.findall(r"^    (?:laptop|node(\d))\$ (.*)(?:\n    (?!\w+\$)(.*))?", page, re.MULTILINE)


def run(files: Files) -> bool:
    with ExitStack() as stack:
        laptop, nodes = bare.start(files, stack)
        compared = 0
        for number, command, expected in steps():
            if number:
                result = nodes[int(number) - 1].run(f"[ ! -d web ] || cd web; {command}", echo=False)
            else:
                result = laptop.run(f"SHOAL_RELEASE_URL=release {command}", echo=False)
            output = "\n".join(result.lines)
            # The page's next commands check whether the right update was rolled back.
            if not (result.passed or "service rolled back" in output) or expected not in ("", output):
                print(f"  FAILED: {command}: status {result.status}: {output}")
                for node in nodes:
                    node.save_journal(f"tutorial-{node.name}")
                return False
            print(f"  ok: {command[:70]}", flush=True)
            compared += bool(expected)
            if "swarm up" in command and not laptop.run(IMPORT, echo=False).passed:
                return False
    return compared >= 5
