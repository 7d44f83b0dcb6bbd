"""Decides whether each figure has levelled off, or is under a limit that the product enforces."""

import shutil
import tempfile
from statistics import median

MIB = 1024
BUILD_CACHE = (shutil.disk_usage(tempfile.gettempdir()).total // 1024 // 5, "the build cache has at most 20% of the disk")
# A node that builds needs this for each cached step, until those reach their limit. See docs/reference/limits.md.
STEP_MEMORY_KIB = 15
# These figures may grow for longer than a run.
LIMITS = {
    "data/audit, KiB": (32 * MIB, "audit-max-size"),
    "data/swarm, KiB": (64 * MIB, "4 MiB of Raft log on each side of a snapshot, 16 MiB of WAL, and files awaiting compaction"),
    "data/builder, KiB": BUILD_CACHE,
    "data/images, KiB": BUILD_CACHE,
    "data/layers, KiB": BUILD_CACHE,
    "build steps": (4096 + 100, "4,096 steps, and those of the present images"),
    "expired project files": (3 * (5 + 5), "those of each stack's 5 good revisions and last 5 tasks"),
}


def without_steps(figures: dict[str, float]) -> dict[str, float]:
    """Subtracts an estimate of the build steps' memory, which grows for longer than a run. LIMITS bounds their number."""
    return figures | {"daemon memory, KiB": figures["daemon memory, KiB"] - figures["build steps"] * STEP_MEMORY_KIB}


def quarters(values: list[float]) -> list[list[float]]:
    return [values[len(values) * n // 4 : len(values) * (n + 1) // 4] for n in range(4)]


def grows(name: str, values: list[float]) -> bool:
    """The first quarter fills the caches. The usual value of the last must not exceed the peak of the second by over 5%."""
    _, second, _, last = quarters(values)
    return median(last) - max(second) > abs(max(second)) * 0.05 + (64 if name.endswith("KiB") else 0)


def report(samples: list[dict[str, dict[str, float]]]) -> list[str]:
    """Prints each figure's median in each quarter of the run, and returns the faults."""
    faults = []
    samples = [{node: without_steps(figures) for node, figures in sample.items()} for sample in samples]
    print(f"The daemon's memory is shown less {STEP_MEMORY_KIB} KiB for each build step.")
    print(f"{'':33}" + "".join(f"{heading:>9}" for heading in ("first", "second", "third", "last", "peak")))
    for name in dict.fromkeys(name for figures in samples[-1].values() for name in figures):
        nodes = {node: [sample[node].get(name, 0) for sample in samples] for node in samples[-1]}
        total = [sum(values) for values in zip(*nodes.values())]
        for node, values in nodes.items():
            if name in LIMITS:
                limit, rule = LIMITS[name]
                is_fault = max(values) > limit
                verdict = f"{'over' if is_fault else 'under'} {limit}: {rule}"
            else:
                # Most figures follow the tasks, and a node may simply have got more of those.
                is_fault = grows(name, values) and ("memory" in name or grows(name, total))
                verdict = "grows" if is_fault else "level"
            medians = "".join(f"{median(quarter):9.0f}" for quarter in quarters(values))
            print(f"{name:27} {node}{medians}{max(values):9.0f}  {verdict}")
            if is_fault:
                faults.append(f"{node}: {name}: {verdict}")
    return faults
