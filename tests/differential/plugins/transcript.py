"""Transcripts: their normal form, their text, and their differences."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from difflib import SequenceMatcher
from typing import Any


@dataclass
class Call:
    name: str
    body: Any


@dataclass
class Step:
    command: str
    result: str
    calls: list[Call]


class Normaliser:
    """Replaces what an engine chooses. An id is named after the field that it first appears in, so its later uses are checked."""

    def __init__(self) -> None:
        self.ids: dict[str, str] = {}

    def value(self, value: Any, key: str = "") -> Any:
        if isinstance(value, dict):
            return {name: self.value(item, name) for name, item in sorted(value.items())}
        if isinstance(value, list):
            return [self.value(item, key) for item in value]
        if not isinstance(value, str) or not value:
            return value
        if key in ("RequestBody", "ResponseBody"):
            return self.value(json.loads(base64.b64decode(value)))
        if key in ("SandboxKey", "Mountpoint", "Date", "Content-Length", "com.docker.network.endpoint.macaddress"):
            return f"<{key}>"
        value = re.sub(r"\b([0-9a-f]{64}|[0-9a-f]{12}|[0-9a-z]{25})\b", lambda found: self.name(found[0], key), value)
        value = re.sub(r"\b(?!02:00:00:00:00:)([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "<mac>", value)
        return re.sub(r"\b20[2-9]\d-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)", "<time>", value)

    def name(self, found: str, key: str) -> str:
        if key == "result":
            return self.ids.get(found, "<id>")
        number = 1 + sum(name.startswith(f"<{key} ") for name in self.ids.values())
        return self.ids.setdefault(found, f"<{key} {number}>")


def render(steps: list[Step]) -> str:
    lines = []
    for step in steps:
        lines += [f"$ {step.command}", *([f"= {json.dumps(step.result)}"] if step.result else [])]
        lines += [f"  {call.name} {json.dumps(call.body)}" for call in step.calls]
    return "\n".join(lines) + "\n"


def parse(text: str) -> list[Step]:
    steps = []
    for line in text.splitlines():
        if line.startswith("$"):
            steps.append(Step(line[2:], "", []))
        elif line.startswith("="):
            steps[-1].result = json.loads(line[2:])
        else:
            name, body = line.split(maxsplit=1)
            steps[-1].calls.append(Call(name, json.loads(body)))
    return steps


def differences(reference: list[Step], ours: list[Step]) -> Iterator[str]:
    """One line each: `COMMAND | missing NAME`, `COMMAND | extra NAME` or `COMMAND | PLACE: REFERENCE -> OURS`."""
    if [step.command for step in reference] != [step.command for step in ours]:
        yield "the scenario has changed: record it again"
        return
    for theirs, mine in zip(reference, ours, strict=True):
        found = list(compare("result", theirs.result, mine.result))
        matcher = SequenceMatcher(None, [call.name for call in theirs.calls], [call.name for call in mine.calls], autojunk=False)
        for tag, start, end, our_start, our_end in matcher.get_opcodes():
            left, right = theirs.calls[start:end], mine.calls[our_start:our_end]
            if tag == "equal":
                found += [line for a, b in zip(left, right, strict=True) for line in compare(a.name, a.body, b.body)]
            else:
                found += [*(f"missing {call.name}" for call in left), *(f"extra {call.name}" for call in right)]
        yield from (f"{theirs.command} | {line}" for line in found)


def compare(place: str, reference: Any, ours: Any) -> Iterator[str]:
    if isinstance(reference, dict) and isinstance(ours, dict):
        for key in sorted(reference.keys() | ours.keys()):
            yield from compare(f"{place}/{key}", reference.get(key, "<absent>"), ours.get(key, "<absent>"))
    elif reference != ours:
        yield f"{place}: {json.dumps(reference)} -> {json.dumps(ours)}"
