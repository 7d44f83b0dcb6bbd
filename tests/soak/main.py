"""Deploys again and again to a cluster with every feature on, and fails if a node's use of anything grows without a limit."""

import json
import math
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import cluster
import figures
import verdict
from cluster import NODES, STACKS, WORLD

SECONDS = int(os.environ.get("SHOAL_PLATEAU_SECONDS", "3600"))
ROUNDS = math.ceil(int(os.environ.get("SHOAL_PLATEAU_DEPLOYS", "300")) / len(STACKS))


def soak(pool: ThreadPoolExecutor, stop: threading.Event) -> list[dict[str, figures.Sample]]:
    """Each round deploys all stacks side by side, and then takes a sample."""
    list(pool.map(cluster.deploy, STACKS, [0] * len(STACKS)))
    (WORLD / "root.pem").write_text(cluster.admin("node1", "ingress ca"))
    users = [pool.submit(cluster.visit_slowly, node, stack, stop) for node, stack in zip(NODES, STACKS)]
    users += [pool.submit(cluster.follow, line, stop) for line in ("events", f"stack logs --follow {STACKS[0]}")]
    begun, samples = time.monotonic(), []
    for number in range(1, ROUNDS + 1):
        list(pool.map(cluster.deploy, STACKS, [number] * len(STACKS)))
        cluster.look_around(number)
        time.sleep(max(0, begun + SECONDS * number / ROUNDS - time.monotonic()))
        samples.append({node: figures.measure(node) for node in NODES})
        progress = {"deploys": number * len(STACKS), "seconds": round(time.monotonic() - begun)}
        # For SHOAL_TEST_KEEP.
        with (WORLD / "samples.jsonl").open("a") as file:
            print(json.dumps(progress | samples[-1]), file=file)
        print(progress, flush=True)
    stop.set()
    for user in users:
        user.result()
    return samples


def main() -> None:
    stop = threading.Event()
    pool = ThreadPoolExecutor(max_workers=16)
    try:
        cluster.form()
        samples = soak(pool, stop)
    finally:
        stop.set()
    if faults := verdict.report(samples):
        raise SystemExit("\n".join(faults))


if __name__ == "__main__":
    main()
