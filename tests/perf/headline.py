#!/usr/bin/env python3
"""The part `headline` of side-by-side: a selection of bench.py and swarm.py in one record.

Each step is a process of its own, and new nodes follow a failed one, so that it costs only its own figures.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

from labapi import HERE, Results, node_peer, now
from labcluster import FEW_SAMPLES, SAMPLES, node, wait

# `mem50` needs the daemon that `idle` has restarted. Images come last: deleting them keeps the disk busy.
HOST_STEPS = {
    "idle": f"idle:{FEW_SAMPLES}",
    "mem50": "g_mem:1",
    "containers": f"run:{SAMPLES},life:{SAMPLES},exec:{SAMPLES}",
    "network": f"g_net_c2c:{SAMPLES},g_net_dns:{SAMPLES}",
    "build": f"ten_steps:{SAMPLES}",
    "logs": f"logs50:{FEW_SAMPLES}",
    "images": f"image:{SAMPLES}",
}
CLUSTER_STEPS = {"cluster-idle": "idle", "services": "create10", "update": "update", "worker": "worker", "leader": "elect"}
# These start their own nodes.
DEPLOY_STEPS = {"deploy": "deploy", "traffic": "traffic", "files": "files"}
STEPS = HOST_STEPS | CLUSTER_STEPS | DEPLOY_STEPS
STEP_TIMEOUT_S = 300
DEPLOY_TIMEOUT_S = 2400

Samples = dict[str, dict[str, list[float]]]


class Lab:
    def __init__(self, engines: list[str]) -> None:
        self.engines = engines
        self.launches = dict(engine.split("=") for engine in engines)
        # The script whose last step succeeded, so that its nodes can be reused.
        self.ready: str | None = None

    def measure(self, step: str) -> Samples:
        script = "bench.py" if step in HOST_STEPS else "swarm.py"
        reuse, self.ready = self.ready == script, None
        if not reuse or step in DEPLOY_STEPS:
            node("down-all", check=False)
        if step in DEPLOY_STEPS:
            return run(script, STEPS[step], *self.engines, timeout_s=DEPLOY_TIMEOUT_S)
        if step in HOST_STEPS:
            if not reuse:
                self.start_hosts()
            samples = run(script, STEPS[step], *(f"node:{name}" for name in self.launches))
        else:
            if not reuse:
                run(script, "form", "--keep", *self.engines)
            samples = run(script, STEPS[step], "--keep", "--reuse", *self.engines)
        self.ready = script
        return samples

    def start_hosts(self) -> None:
        for number, (name, launch) in enumerate(self.launches.items(), 11):
            node("up", name, f"10.99.0.{number}/24")
            node("start", name, LAUNCH=launch)
        wait(lambda: all(node_peer(name).api("GET", "/_ping") for name in self.launches), 60)


def run(script: str, groups: str, *arguments: str, timeout_s: int = STEP_TIMEOUT_S) -> Samples:
    with tempfile.NamedTemporaryFile() as output:
        # timeout(1) also ends the script's children, such as a registry.
        command = ["timeout", str(timeout_s), f"{HERE}/{script}", "--only", groups, "--json", output.name, *arguments]
        status = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=False).returncode
        if status:
            raise RuntimeError(f"{script} took over {timeout_s} s" if status == 124 else f"{script} exited with {status}")
        record = json.load(output)
    if record["failed"]:
        raise RuntimeError(json.dumps(record["failed"]))
    return dict(record["samples"])


def newest_record(folder: Path) -> tuple[Samples, dict[str, dict[str, str]]]:
    """Its samples, and the steps that it lacks."""
    paths = sorted(folder.glob("*Z-headline.json"))
    record = json.loads(paths[-1].read_text(encoding="utf-8")) if paths else None
    if not record or record["build"] != os.environ.get("LAB_BUILD"):
        sys.exit(f"could not resume: {folder} has no headline record of this build; run without RESUME")
    return record["samples"], record["failed"]


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("engines", nargs="+", metavar="NAME=LAUNCH")
    parser.add_argument("--json", type=Path, required=True)
    parser.add_argument("--only", type=lambda text: text.split(","), default=[], help=f"some of {','.join(STEPS)}")
    parser.add_argument("--resume", action="store_true", help="complete the newest record in the folder of --json")
    arguments = parser.parse_args()
    if unknown := set(arguments.only) - STEPS.keys():
        parser.error(f"no step is named {', '.join(unknown)}; the steps are {', '.join(STEPS)}")

    lab = Lab(arguments.engines)
    results = Results([SimpleNamespace(name=name) for name in lab.launches])
    if arguments.resume:
        results.d, results.err = newest_record(arguments.json.parent)
    wanted = {*arguments.only, *results.err} if arguments.only or arguments.resume else set(STEPS)
    # An interrupted run can be resumed too.
    results.err = {step: dict.fromkeys(lab.launches, "not run") for step in STEPS if step in wanted}
    for step in list(results.err):
        start = now()
        try:
            results.d |= lab.measure(step)
            del results.err[step]
        except RuntimeError as error:
            results.err[step] = dict.fromkeys(lab.launches, str(error))
            print(f"could not measure {step}: {error}", file=sys.stderr)
        results.notes.append(f"{step} took {now() - start:.0f} s")
        results.write(arguments.json)
    print(results.table())
    return not results.err


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
