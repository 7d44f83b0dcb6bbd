"""Finds the differences between two recordings of a sequence, and sets aside those that accepted.toml explains."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import tomllib

from .normalise import normalise
from .sequence import Call, Json, Sequence, compact

ABSENT = "<absent>"


@dataclass(frozen=True)
class Difference:
    index: int
    call: Call
    version: str
    place: str  # `status`, or a path into the response such as `/body/State/Error`
    reference: str
    ours: str
    beside: str = ""  # the reference's object that holds the place

    def kind(self) -> str:
        """The same for differences that probably have one cause."""
        place = re.sub(r"/(\d+|n\d|bridge|none|host)(?=/|$)", "/*", self.place)
        values = re.sub(r"<[\w:]+>|\d+|\b(renamed|missing)\b", "*", f"{self.reference[:70]} | {self.ours[:70]}")
        return f"{self.call.method} {self.call.route} {place} {values}"

    def has_fewer(self, side: str) -> bool:
        """Whether this side's list has only some of the other's items. A null counts as an empty list."""
        if not all(text.startswith("[") or text == "null" for text in (self.ours, self.reference)):
            return False
        ours, reference = (Counter(map(compact, json.loads(text) or [])) for text in (self.ours, self.reference))
        return ours < reference if side == "ours" else reference < ours

    def __str__(self) -> str:
        return f"{self.call}\n  API {self.version}, at {self.place}\n  reference: {self.reference}\n  ours:      {self.ours}"


class Accepted:
    """The rules of accepted.toml, and how often each applied."""

    def __init__(self) -> None:
        self.rules: list[Json] = tomllib.loads(Path(__file__).with_name("accepted.toml").read_text()).get("difference", [])
        self.uses: Counter[str] = Counter()

    def find(self, difference: Difference, earlier: list[str]) -> Json:
        texts = {
            "call": str(difference.call),
            "version": difference.version,
            "place": difference.place,
            "reference": difference.reference,
            "ours": difference.ours,
            "beside": difference.beside,
        }
        for rule in self.rules:
            matches = all(re.fullmatch(rule[key], text, re.DOTALL) for key, text in texts.items() if key in rule)
            matches = matches and ("fewer" not in rule or difference.has_fewer(rule["fewer"]))
            if matches and ("after" not in rule or any(re.fullmatch(rule["after"], call) for call in earlier)):
                self.uses[rule["reason"]] += 1
                return rule
        return None


def compare(sequence: Sequence, reference: Json, ours: Json, accepted: Accepted) -> tuple[list[Difference], int]:
    """Returns the unexplained differences and the number of calls compared.

    It stops once the engines' states may differ: after a change that only one of them made.
    """
    found: list[Difference] = []
    earlier: list[str] = []
    prefixes: set[str] = set()
    ambiguous = False
    pairs = list(zip(sequence.calls, reference["responses"], ours["responses"], strict=False))
    for index, (call, *responses) in enumerate(pairs):
        want, have = (
            normalise(response, call.route, of["names"]) for response, of in zip(responses, (reference, ours), strict=True)
        )
        diverged = call.method not in ("GET", "HEAD") and (want["status"] < 400) != (have["status"] < 400)
        # A name such as c2 also finds a container whose random ID begins with it, which only one engine has.
        ambiguous |= any(re.search(rf"(?<!name=)\b{prefix}\b", str(call)) for prefix in prefixes)
        if call.route == "/containers/create":
            prefixes |= {of["names"].get(call.bind, "")[:2] for of in (reference, ours)} & {"c1", "c2", "c3"}
        places = [outcomes(want, have)] if want["status"] != have["status"] else walk("", want, have)
        earlier.append(f"{call} => {want['status']}")
        for place in places:
            difference = Difference(index, call, sequence.version, *place)
            if rule := accepted.find(difference, earlier):
                diverged |= rule.get("diverges", False)
            elif ambiguous:
                return found, index
            else:
                found.append(difference)
                diverged |= call.method == "DELETE" and want["status"] < 400 or call.route.endswith("/prune")
        if diverged:
            return found, index + 1
    if len(reference["responses"]) != len(ours["responses"]):
        counts = (str(len(recording["responses"])) for recording in (reference, ours))
        found.append(Difference(len(pairs) - 1, pairs[-1][0], sequence.version, "calls played", *counts))
    return found, len(pairs)


def outcomes(want: Json, have: Json) -> tuple[str, ...]:
    left, right = (body.get("message", "") if isinstance(body, dict) else "" for body in (want["body"], have["body"]))
    right = "(same message)" if left and left == right else right
    return "status", f"{want['status']} {left}".strip(), f"{have['status']} {right}".strip()


def walk(place: str, want: Json, have: Json, parent: Json = None) -> Iterator[tuple[str, ...]]:
    if isinstance(want, dict) and isinstance(have, dict):
        for key in sorted(want.keys() | have.keys()):
            yield from walk(f"{place}/{key}", want.get(key, ABSENT), have.get(key, ABSENT), want)
    elif isinstance(want, list) and isinstance(have, list) and len(want) == len(have):
        for index, (left, right) in enumerate(zip(want, have, strict=True)):
            yield from walk(f"{place}/{index}", left, right)
    elif want != have or type(want) is not type(have):
        yield place, show(want), show(have), compact(parent)


def show(value: Json) -> str:
    """Shows the objects of a list by what identifies them."""
    if isinstance(value, list):
        keys = ("Action", "Id", "Name", "Path")
        value = [next((item[key] for key in keys if key in item), item) if isinstance(item, dict) else item for item in value]
    return value if isinstance(value, str) and value else compact(value)
