"""A scenario's observations, without the values that differ from run to run."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator
from typing import Any

from .client import Status, to_dict
from .node import Node

UNORDERED = ("repo_tags", "repo_digests", "supplemental_groups")


class Transcript:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.values: dict[str, Any] = {}
        # Error messages are shown beside a difference, but not compared.
        self.messages: dict[str, str] = {}

    def __call__(self, name: str, value: Any) -> None:
        assert name not in self.values, f"{name} is observed twice"
        self.values[name] = self._normalise(value)

    def attempt(self, name: str, action: Callable[..., Any], /, *arguments: Any, **fields: Any) -> None:
        """Observes the result, or the status of the call that failed."""
        try:
            self(name, action(*arguments, **fields))
        except Status as status:
            self(name, status.code)
            self.messages[name] = str(status)

    def call(self, name: str, method: str, /, **fields: Any) -> None:
        self.attempt(name, self.node.call, method, **fields)

    def _normalise(self, value: Any) -> Any:
        if hasattr(value, "DESCRIPTOR"):
            value = to_dict(value)
        if isinstance(value, dict):
            return {key: self._normalise(sorted(item) if key in UNORDERED else item) for key, item in sorted(value.items())}
        if isinstance(value, list | tuple):
            return [self._normalise(item) for item in value]
        if isinstance(value, bytes):
            value = value.decode("latin-1")
        if not isinstance(value, str):
            return value
        if re.fullmatch(r"\d{19}", value) and abs(int(value) / 1e9 - time.time()) < 3600:
            return "<time>"
        for text, name in self.node.names.items():
            value = value.replace(text, f"<{name}>")
        return re.sub(r"10\.88\.\d+\.\d+", "<address>", value)


def render(values: dict[str, Any]) -> str:
    """Returns JSON with one observation per line."""
    return "{\n" + ",\n".join(f"{json.dumps(name)}: {json.dumps(value)}" for name, value in values.items()) + "\n}\n"


def differences(place: str, reference: Any, ours: Any) -> Iterator[str]:
    if isinstance(reference, dict) and isinstance(ours, dict):
        for key in {**reference, **ours}:
            yield from differences(f"{place}.{key}", reference.get(key), ours.get(key))
    elif isinstance(reference, list) and isinstance(ours, list) and len(reference) == len(ours):
        for index, pair in enumerate(zip(reference, ours, strict=True)):
            yield from differences(f"{place}.{index}", *pair)
    elif reference != ours:
        yield f"{place}: {json.dumps(reference)} => {json.dumps(ours)}"
