"""A sequence of API calls, as it is generated, shrunk and stored."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, replace
from typing import Any

Json = Any


@dataclass(frozen=True)
class Call:
    """One request. `${NAME}` in any text is the ID bound to NAME, and `${NAME:12}` its short form."""

    method: str
    route: str  # with `{}` for the target
    target: str = ""
    query: dict[str, Json] = field(default_factory=dict)  # a list repeats its key; a dict is sent as JSON
    body: Json = None
    upload: str = ""  # an archive of fixtures.py, or one that an earlier call bound
    bind: str = ""  # the name for the ID or archive in the response

    def to_json(self) -> Json:
        return {key: value for key, value in asdict(self).items() if value or (key == "body" and value is not None)}

    def __str__(self) -> str:
        query = "&".join(f"{key}={value if isinstance(value, str) else compact(value)}" for key, value in self.query.items())
        text = f"{self.method} {self.route.format(self.target)}{'?' if query else ''}{query}"
        text += f" {compact(self.body)}" if self.body is not None else ""
        return text + (f" <{self.upload}" if self.upload else "") + (f" >{self.bind}" if self.bind else "")


@dataclass(frozen=True)
class Sequence:
    version: str
    calls: tuple[Call, ...]

    def to_json(self) -> Json:
        return {"version": self.version, "calls": [call.to_json() for call in self.calls]}

    @staticmethod
    def from_json(value: Json) -> "Sequence":
        return Sequence(value["version"], tuple(Call(**call) for call in value["calls"]))

    def key(self) -> str:
        """Identifies the recording of this sequence."""
        return hashlib.sha256(compact(self.to_json()).encode()).hexdigest()[:20]

    def simpler(self) -> Iterator["Sequence"]:
        """Yields this sequence without one query parameter or field of a body, for each of them."""
        for index, call in enumerate(self.calls):
            variants = [replace(call, query=query) for query in without_one(call.query)]
            variants += [replace(call, body=body) for body in without_one(call.body)]
            for variant in variants:
                yield replace(self, calls=(*self.calls[:index], variant, *self.calls[index + 1 :]))

    def __str__(self) -> str:
        return "\n".join([f"API {self.version}", *map(str, self.calls)])


def without_one(value: Json) -> Iterator[Json]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield {other: kept for other, kept in value.items() if other != key}
            yield from ({**value, key: smaller} for smaller in without_one(inner))
    elif isinstance(value, list) and any(isinstance(item, dict) for item in value):
        for index, item in enumerate(value):
            yield value[:index] + value[index + 1 :]
            yield from ([*value[:index], smaller, *value[index + 1 :]] for smaller in without_one(item))


def compact(value: Json) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
