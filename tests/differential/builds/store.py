"""The reference's results, in files with one JSON object a line, and the cases that are kept."""

from __future__ import annotations

import json
from pathlib import Path

from engines import CACHE

from .case import Builder, Case
from .observe import Result

HERE = Path(__file__).parent
RECORDED = HERE / "recorded.jsonl"
KEPT = HERE / "kept.jsonl"
# Raise the number after a change to fixtures.py or observe.py, or for a new version of the reference.
CACHED = CACHE / "differential/builds-1.jsonl"


class Store:
    def __init__(self, path: Path) -> None:
        self.path = path
        # The last piece is empty, or a line that another run is still writing.
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        self.results: dict[tuple[str, str], Result] = {
            (record["case"], record["builder"]): record["result"] for record in map(json.loads, lines)
        }

    def get(self, case: Case, builder: Builder) -> Result | None:
        return self.results.get((case.fingerprint(), builder))

    def add(self, case: Case, builder: Builder, result: Result) -> None:
        self.results[case.fingerprint(), builder] = result
        self.path.parent.mkdir(parents=True, exist_ok=True)
        _append(self.path, {"case": case.fingerprint(), "builder": builder, "result": result})


def kept_cases() -> dict[str, Case]:
    records = map(json.loads, KEPT.read_text().splitlines() if KEPT.exists() else [])
    return {record["name"]: Case.from_json(record) for record in records}


def keep(name: str, case: Case) -> None:
    _append(KEPT, {"name": name, **case.to_json()})


def _append(path: Path, record: dict[str, object]) -> None:
    with path.open("ab", buffering=0) as file:
        file.write(json.dumps(record, separators=(",", ":")).encode() + b"\n")
