"""Compares our responses to generated sequences of API calls with the reference engine's.

quick                  the kept cases and the first seeds, against recorded.jsonl.xz; needs no reference
record-quick           writes that file with the reference engine
record FIRST COUNT     fills the cache with the reference's responses for these seeds
compare FIRST COUNT    compares these seeds; starts the reference only for what the cache lacks
show SEED              prints a sequence and all its differences
shrink SEED            reduces a seed's difference to its smallest sequence; --keep NAME adds that to cases.jsonl
"""

import argparse
import functools
import gzip
import json
import lzma
import sys
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from pathlib import Path

from engines import CACHE, Engine, start_ours, start_reference
from shrink import shrink

from .compare import Accepted, Difference, compare
from .generate import generate
from .play import Player
from .sequence import Json, Sequence, compact

HERE = Path(__file__).parent
CASES = HERE / "cases.jsonl"
RECORDED = HERE / "recorded.jsonl.xz"
QUICK_SEEDS = range(40)


class Side:
    """One engine, started when it is first needed, and again after a failure."""

    def __init__(self, start: Callable[[], AbstractContextManager[Engine]], cache: Path | None) -> None:
        self.start, self.cache = start, cache
        self.stack = ExitStack()
        self.player: Player | None = None

    def play(self, sequence: Sequence) -> Json:
        file = self.cache and self.cache / f"{sequence.key()}.json.gz"
        if file and file.exists():
            return json.loads(gzip.decompress(file.read_bytes()))
        self.player = self.player or Player(self.stack.enter_context(self.start()))
        try:
            recording = self.player.play(sequence)
        except Exception as error:
            error.add_note(f"{self.player.engine.name}, at or before:\n{sequence}\n{self.player.engine.log()[-1000:]}")
            self.close()
            raise
        if file:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.with_suffix(".new").write_bytes(gzip.compress(compact(recording).encode(), 3))
            file.with_suffix(".new").rename(file)
        return recording

    def close(self) -> None:
        self.player = None
        self.stack.close()


def seeds(numbers: Iterable[int]) -> dict[str, Sequence]:
    return {f"seed {seed}": generate(seed) for seed in numbers}


def quick_sequences() -> dict[str, Sequence]:
    cases = map(json.loads, CASES.read_text().splitlines())
    return {case["name"]: Sequence.from_json(case) for case in cases} | seeds(QUICK_SEEDS)


def check(sequences: dict[str, Sequence], reference: Callable[[Sequence], Json], ours: Side, verbose: bool) -> int:
    """Prints one example for each kind of difference, and returns the exit status."""
    accepted = Accepted()
    kinds: dict[str, list[tuple[str, Difference]]] = {}
    differing = compared = 0
    for name, sequence in sequences.items():
        try:
            expected = reference(sequence)
        except (TimeoutError, ConnectionError):
            print(f"{name}: not compared, the reference engine hung or crashed")
            continue
        differences, calls = compare(sequence, expected, ours.play(sequence), accepted)
        differing += bool(differences)
        compared += calls
        for difference in differences:
            kinds.setdefault(difference.kind(), []).append((name, difference))
    for _, examples in sorted(kinds.items()):
        name, difference = min(examples, key=lambda example: example[1].index)
        print(f"{len(examples)}x, {name}: {difference}")
    if verbose:
        print(*(f"accepted {count}x: {reason}" for reason, count in accepted.uses.most_common()), sep="\n")
    total = sum(len(sequence.calls) for sequence in sequences.values())
    print(f"{differing} of {len(sequences)} sequences differ, in {len(kinds)} ways; {compared} of {total} calls compared")
    return 1 if differing else 0


def smallest(sequence: Sequence, matching: str, reference: Side, ours: Side) -> tuple[Sequence, Difference]:
    accepted = Accepted()

    def differences(candidate: Sequence) -> list[Difference]:
        return compare(candidate, reference.play(candidate), ours.play(candidate), accepted)[0]

    wanted = next((difference for difference in differences(sequence) if matching in str(difference)), None)
    if wanted is None:
        sys.exit("the sequence shows no such difference")

    def differs(candidate: Sequence) -> bool:
        return any(difference.kind() == wanted.kind() for difference in differences(candidate))

    before = shrink(sequence.calls[: wanted.index], lambda calls: differs(Sequence(wanted.version, (*calls, wanted.call))))
    sequence = replace(sequence, calls=(*before, wanted.call))
    tried = 0  # Removals that failed are not tried again.
    while tried < len(simpler := list(sequence.simpler())):
        if differs(simpler[tried]):
            sequence = simpler[tried]
        else:
            tried += 1
    return sequence, wanted


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["quick", "record-quick", "record", "compare", "show", "shrink"])
    parser.add_argument("first", type=int, nargs="?", default=0)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("--cache", type=Path, default=CACHE / "differential/calls", help="the reference's recordings")
    parser.add_argument("--cache-ours", type=Path, help="keeps our recordings too, for work on accepted.toml")
    parser.add_argument("--matching", default="", help="a part of the text of the difference to shrink")
    parser.add_argument("--keep", metavar="NAME")
    options = parser.parse_args()
    reference, ours = Side(start_reference, options.cache), Side(start_ours, options.cache_ours)
    chosen = functools.partial(seeds, range(options.first, options.first + options.count))
    with reference.stack, ours.stack:
        if options.command == "quick":
            recorded = dict(map(json.loads, lzma.decompress(RECORDED.read_bytes()).splitlines()))
            if missing := [name for name, sequence in quick_sequences().items() if sequence.key() not in recorded]:
                sys.exit(f"no recording of {', '.join(missing)}: run record-quick")
            return check(quick_sequences(), lambda sequence: recorded[sequence.key()], ours, verbose=False)
        if options.command == "record-quick":
            lines = [compact([sequence.key(), reference.play(sequence)]) for sequence in quick_sequences().values()]
            RECORDED.write_bytes(lzma.compress("\n".join(lines).encode()))
        elif options.command == "record":
            for sequence in chosen().values():
                reference.play(sequence)
        elif options.command == "shrink":
            sequence, difference = smallest(generate(options.first), options.matching, reference, ours)
            print(sequence, str(difference).partition("\n")[2], sep="\n")
            if options.keep:
                with CASES.open("a") as cases:
                    print(compact({"name": options.keep, **sequence.to_json()}), file=cases)
        else:
            if options.command == "show":
                print(generate(options.first), end="\n\n")
            return check(chosen(), reference.play, ours, verbose=options.command == "compare")
    return 0


if __name__ == "__main__":
    sys.exit(main())
