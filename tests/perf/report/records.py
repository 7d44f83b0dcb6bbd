"""The samples that bench.py and swarm.py recorded."""
import json
from dataclasses import dataclass
from pathlib import Path

# The first suffix that matches a metric's name gives its unit.
UNITS = {"_MB_per_s": "MB/s", "_Gbit_per_s": "Gbit/s", "_per_s": "/s", "_ms": "ms", "_us": "µs", "_s": "s", "_MiB": "MiB", "_MB": "MB", "_percent": "%"}


class ReportError(Exception):
    """The records or the page lack what a report needs."""


def unit(metric: str) -> str:
    for suffix, name in UNITS.items():
        if metric.endswith(suffix):
            return name
    raise ReportError(f"the name of metric {metric} does not end in a unit")


def is_rate(metric: str) -> bool:
    return unit(metric).endswith("/s")


@dataclass(frozen=True)
class Record:
    """One run of one part."""

    part: str
    date: str
    build: str
    machine: str
    samples: dict[str, dict[str, list[float]]]
    failed: dict[str, dict[str, str]]

    def values(self, metric: str, engine: str) -> list[float]:
        """`a+b` adds two metrics sample by sample."""
        try:
            columns = [self.samples[name][engine] for name in metric.split("+")]
        except KeyError:
            raise ReportError(f"the record of {self.part} has no {metric} for {engine}") from None
        return [sum(sample) for sample in zip(*columns, strict=True)]


def load(folder: Path) -> list[Record]:
    """The records of a folder, oldest first."""
    records = []
    for path in sorted(folder.glob("*Z-*.json")):
        try:
            run = json.loads(path.read_text(encoding="utf-8"))
        except ValueError as error:
            raise ReportError(f"{path} is not JSON: {error}") from error
        kernel = ".".join(run["machine"]["kernel"].split(".")[:2])
        machine = f"{run['machine']['cpus']} CPUs, Linux {kernel}"
        records.append(Record(path.stem.split("Z-")[1], run["when"][:10], run.get("build", "unknown"), machine, run["samples"], run["failed"]))
    if not records:
        raise ReportError(f"{folder} has no records")
    return records
