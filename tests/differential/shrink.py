"""Reduces a list to a smallest one that still shows a difference (delta debugging)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")


def shrink(items: Sequence[T], still_differs: Callable[[list[T]], bool]) -> list[T]:
    """Removes ever smaller runs of items, last ones first, until removing any single item ends the difference."""
    kept = list(items)
    size = max(len(kept) // 2, 1)
    while kept:
        before = len(kept)
        for end in range(before, 0, -size):
            candidate = kept[: max(end - size, 0)] + kept[end:]
            if still_differs(candidate):
                kept = candidate
        if size == 1 and len(kept) == before:
            break
        size = max(size // 2, 1)
    return kept
