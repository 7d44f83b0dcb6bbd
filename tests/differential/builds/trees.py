"""Generates build contexts. Names come from a small set, so that copies meet what the base images already have."""

from __future__ import annotations

import posixpath
from dataclasses import replace

from .case import Entry
from .dice import Dice

DIRECTORIES = ("app", "lib", "data", "conf", "srv", "tmp", "my dir")
FILES = ("a.txt", "b.txt", "c.md", "run.sh", ".env", "x y.txt", "ü[1].txt")
IGNORE_LINES = ("*.md", "**/*.md", "**/b.txt", "lib", "*/data", "!lib/a.txt", "!**/c.md", "/.env", "Dockerfile", ".*", "# a.txt")


def context(dice: Dice, size: int) -> list[Entry]:
    entries = [Entry("a.txt", data="a\n")]
    _grow(dice, entries, size)
    if size and dice.chance(0.4):
        members = [Entry("./", "dir", 0o711, 5, 6)] if dice.chance(0.2) else []
        _grow(dice, members, dice.between(1, 5))
        if dice.chance(0.2):
            # Archives need not list their directories.
            members = [member for member in members if member.kind != "dir"] or members
        entries.append(Entry(dice.pick("p.tar", "p.tar.gz", "p.tgz", "p.tar.bz2", "p.bin"), "archive", members=tuple(members)))
    if size and dice.chance(0.05):
        entries.append(Entry("not.tar.gz", data="text\n"))
    return entries


def ignore_file(dice: Dice) -> Entry:
    lines = dice.several(1, 3, lambda: dice.pick(*IGNORE_LINES))
    return Entry(dice.pick(".dockerignore", ".dockerignore", "Dockerfile.dockerignore"), data="\n".join(lines) + "\n")


def _grow(dice: Dice, entries: list[Entry], count: int) -> None:
    for _ in range(count):
        parent = dice.pick("", *(entry.path for entry in entries if entry.kind == "dir" and entry.path != "./"))
        entry = _entry(dice, parent, entries)
        if all(other.path != entry.path for other in entries):
            entries.append(entry)


def _entry(dice: Dice, parent: str, earlier: list[Entry]) -> Entry:
    kind = dice.weighted((18, "file"), (14, "dir"), (5, "symlink"), (3, "hardlink"))
    uid, gid = dice.pick((0, 0), (0, 0), (1000, 1000), (12, 34))
    # Rarely a file has a directory's name or the reverse, to collide with the base image.
    names = DIRECTORIES if (kind == "dir") != dice.chance(0.02) else FILES
    path = posixpath.join(parent, dice.pick(*names))
    files = [entry for entry in earlier if entry.kind == "file"]
    if kind == "dir":
        mode = dice.pick(0o755, 0o755, 0o700, 0o775, 0o2770, 0o1777, 0o555)
        return Entry(path, kind, mode, uid, gid, xattr="user.note" if dice.chance(0.05) else "")
    if kind == "symlink":
        other = dice.pick("a.txt", *(entry.path for entry in earlier if entry.kind != "symlink"))
        relative = posixpath.relpath(f"/{other}", f"/{parent}")
        target = dice.pick(relative, relative, relative, f"/{other}", "missing", "../../a.txt")
        return Entry(posixpath.join(parent, dice.pick("ln", "ln", "current", "b.txt")), kind, 0o777, uid, gid, target)
    if kind == "hardlink" and files:
        original = dice.pick(*files)
        return replace(original, path=path, kind=kind, data=original.path)
    mode = dice.pick(0o644, 0o644, 0o600, 0o755, 0o664, 0o444, 0o4755, 0o2755)
    xattr = dice.weighted((14, ""), (1, "user.note"), (1, "security.capability"))
    return Entry(path, "file", mode, uid, gid, dice.pick(f"{path}\n", f"{path}\n", ""), xattr)
