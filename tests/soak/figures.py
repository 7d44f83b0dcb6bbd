"""Measures what a node uses."""

import json
import time
from pathlib import Path

from cluster import WORLD, run, test_host

Sample = dict[str, float]


def status(pid: str, field: str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split(f"{field}:")[1].split()[0])


def processes(node: str) -> dict[str, str]:
    """Returns the name of each process in the node's network, by PID. Each container has a shim there."""
    network = run(test_host("exec", node, "readlink", "/proc/self/ns/net")).strip()
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if str((process / "ns/net").readlink()) == network:
                found[process.name] = (process / "comm").read_text().strip()
        except OSError:
            pass  # It has exited.
    return found


def count_images(data: Path) -> Sample:
    """The build cache and recent project files grow up to their limits, and must not hide other images and layers."""
    ages = []
    for path in (data / "images/for-services").iterdir():
        try:
            claim = json.loads(path.read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            continue  # It is being written or removed.
        if not claim["service"]:
            ages.append(time.time() - claim["at"] / 1e9 - (3600 if claim.get("from_deploy") else 600))
    steps, images, layers = (len(list((data / name).iterdir())) for name in ("builder/steps", "images/records", "layers"))
    return {
        "build steps": steps,
        # A node checks once a minute.
        "expired project files": sum(age > 120 for age in ages),
        "other images": images - len(ages),
        "other layers": layers - len(ages) - steps,
    }


def measure(node: str) -> Sample:
    home, names = WORLD / node, processes(node)
    daemon = (home / "shoald.pid").read_text().strip()
    proxy = next(pid for pid, name in names.items() if name == "shoal-proxy")
    sample: Sample = {}
    for name, pid in (("daemon", daemon), ("proxy", proxy)):
        sample[f"{name} memory, KiB"] = status(pid, "RssAnon")
        sample[f"{name} descriptors"] = len(list(Path(f"/proc/{pid}/fd").iterdir()))
        sample[f"{name} threads"] = status(pid, "Threads")
    sample["processes"] = len(names)
    # Test hosts share the machine's mounts.
    sample["mounts"] = Path(f"/proc/{daemon}/mountinfo").read_text().count(f" {home}/")
    sample["interfaces"] = len(run(test_host("exec", node, "ip", "-o", "link")).splitlines())
    sample["firewall lines"] = len(run(test_host("exec", node, "nft", "list", "ruleset")).splitlines())
    parent = "shoal-" + (home / "data/engine-id").read_text()[:8]
    cgroups = next(path for path in (Path("/sys/fs/cgroup/pids", parent), Path("/sys/fs/cgroup", parent)) if path.exists())
    sample["cgroups"] = len(run(["find", cgroups, "-type", "d"], None).splitlines())
    for line in run(["du", "-kxs", home / "run", *sorted((home / "data").glob("*/"))], None).splitlines():
        size, path = line.split("\t")
        sample[f"{Path(path).relative_to(home)}, KiB"] = int(size)
    return sample | count_images(home / "data")
