"""Lists the differences between two results."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

from .case import Builder, Case
from .observe import Result, base_files


@dataclass(frozen=True)
class Difference:
    case: Case
    builder: Builder
    # "failure", "exit code", "warning", "history", "config Env", "file" (it exists on one side), "file mode" and so on.
    kind: str
    path: str
    reference: Any
    ours: Any

    def __str__(self) -> str:
        return f"{self.builder}: {f'{self.kind} {self.path}'.strip()}: reference {self.reference!r}, ours {self.ours!r}"


def differences(case: Case, builder: Builder, reference: Result, ours: Result) -> list[Difference]:
    return [Difference(case, builder, *pair) for pair in _pairs(reference, ours) if pair[2] != pair[3]]


def _pairs(reference: Result, ours: Result) -> Iterator[tuple[str, str, Any, Any]]:
    errors = reference.get("error"), ours.get("error")
    if errors != (None, None):
        # Messages are in our own words. With several faults in a case, either engine may report any of them.
        if None in errors:
            yield "failure", "", *errors
        codes = [re.search(r"(?:exit|non-zero) code: (\d+)", error or "") for error in errors]
        if codes[0] and codes[1]:
            yield "exit code", "", codes[0][1], codes[1][1]
        return
    for name in sorted(reference | ours):
        if name.startswith("file "):
            path = name.removeprefix("file ")
            theirs, own = _file(reference, path), _file(ours, path)
            if theirs and own and theirs["type"] == own["type"]:
                for attribute in sorted(theirs | own):
                    yield f"file {attribute}", f"{path}{'/' * (own['type'] == 'dir')}", theirs.get(attribute), own.get(attribute)
            else:
                yield "file", path, theirs, own
        elif name == "warnings":
            theirs, own = set(reference.get(name, ())), set(ours.get(name, ()))
            for warning in sorted(theirs ^ own):
                yield "warning", "", warning if warning in theirs else None, warning if warning in own else None
        elif name == "history":
            for theirs, own in zip_longest(reference[name], ours[name]):
                yield name, "", theirs, own
        elif name == "config Image":
            # The id of an intermediate image.
            yield name, "", name in reference, name in ours
        else:
            yield name, "", reference.get(name), ours.get(name)


def _file(result: Result, path: str) -> Any:
    return result.get(f"file {path}", base_files().get(path) if result["has base"] else None)
