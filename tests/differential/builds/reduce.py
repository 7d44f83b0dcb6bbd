"""Shrinks a case while it shows a difference."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace

from shrink import shrink

from .case import Case, Entry
from .fixtures import IMAGES


def smallest(case: Case, still_differs: Callable[[Case], bool]) -> Case:
    """Removes instructions, options, files, words of instructions, members of archives, and then the files' attributes."""

    def differs(candidate: Case) -> bool:
        return names_only_local_images(candidate) and still_differs(candidate)

    instructions = shrink(case.instructions, lambda kept: differs(replace(case, instructions=tuple(kept))))
    case = replace(case, instructions=tuple(instructions))
    case = replace(case, options=tuple(shrink(case.options, lambda kept: differs(replace(case, options=tuple(kept))))))
    for index in range(len(case.instructions)):
        case = _fewer_words(case, index, differs)
    case = replace(case, files=tuple(shrink(case.files, lambda kept: differs(replace(case, files=tuple(kept))))))
    for index in range(len(case.files)):
        case = _plainer_file(case, index, differs)
    return case


def names_only_local_images(case: Case) -> bool:
    """Without its FROM, the name of a stage would be an image to pull."""
    known = {"scratch", *IMAGES}
    for instruction in case.instructions:
        if instruction.startswith("FROM "):
            words = [word.lower() for word in instruction.split()[1:] if not word.startswith("--")]
            if not words or words[0].removeprefix("${base:-").removesuffix("}") not in known:
                return False
            known.update(words[2:])
        elif not known.issuperset(re.findall(r"from=([a-z]\w*)", instruction)):
            return False
    return True


def _fewer_words(case: Case, index: int, differs: Callable[[Case], bool]) -> Case:
    keyword, *words = case.instructions[index].split(" ")

    def with_words(kept: list[str]) -> Case:
        line = " ".join([keyword, *kept])
        return replace(case, instructions=(*case.instructions[:index], line, *case.instructions[index + 1 :]))

    return with_words(shrink(words, lambda kept: bool(kept) and differs(with_words(kept))))


def _plainer_file(case: Case, index: int, differs: Callable[[Case], bool]) -> Case:
    def with_entry(entry: Entry) -> Case:
        return replace(case, files=(*case.files[:index], entry, *case.files[index + 1 :]))

    entry = case.files[index]
    members = shrink(entry.members, lambda kept: bool(kept) and differs(with_entry(replace(entry, members=tuple(kept)))))
    entry = replace(entry, members=tuple(members))
    plain = replace(entry, mode=0o755 if entry.kind == "dir" else 0o644, uid=0, gid=0, xattr="")
    return with_entry(plain if plain != entry and differs(with_entry(plain)) else entry)
