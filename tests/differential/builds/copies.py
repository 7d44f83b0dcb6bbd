"""Generates COPY and ADD."""

from __future__ import annotations

import json
import posixpath
from dataclasses import dataclass, field

from . import fixtures
from .case import Entry
from .dice import Dice

NEW_DIRECTORIES = ("/new/", "/new/deep/er/", "out/", "./out/.", "/${UNSET:-var}/", "/with space/")
EXISTING_DIRECTORIES = ("/", ".", "./", "/app/", "/app", "/app/lib/", "/app/data", "/srv/", "/srv/new/", "/tmp/", "../")
THROUGH_LINKS = ("/link/", "/link", "/abs/conf", "/app/conf/", "/link/new/", "/dangling/", "/dangling")
# Without a slash: a file for a file, a directory for a directory.
OTHER_NAMES = ("/x", "/y/z", "name", "/app/new", "/srv/n/m")
EXISTING_FILES = ("/app/a.txt", "/app/b.txt", "/app/data/c.md", "/app/lib/run.sh", "/link/a.txt")


@dataclass
class Stage:
    """What the generator knows about a stage, so that most instructions succeed."""

    # The name or number for --from.
    name: str
    # The image at the bottom, or "scratch".
    image: str
    # Paths that exist for certain.
    files: list[Entry] = field(default_factory=list)

    @staticmethod
    def of_image(name: str, image: str) -> Stage:
        return Stage(name, image, [] if image == "scratch" else list(fixtures.TREE))


def copy(dice: Dice, buildkit: bool, stage: Stage, context: list[Entry], earlier: list[Stage]) -> str:
    name = dice.pick("COPY", "COPY", "ADD")
    flags = _flags(dice, buildkit, stage)
    if buildkit and dice.chance(0.1):
        return _heredocs(dice, name, flags)
    if name == "ADD" and dice.chance(0.15):
        return _download(dice, buildkit, flags)
    available = context
    if name == "COPY" and dice.chance(0.6 if earlier else 0.15):
        origin = dice.pick(*earlier) if earlier and dice.chance(0.9) else Stage.of_image("tree", "tree")
        if origin.files:
            flags.append(f"--from={origin.name}")
            available = origin.files
    archives = [entry for entry in available if entry.kind == "archive"]
    chosen = dice.several(1, dice.pick(1, 1, 3), lambda: dice.pick(*available, *archives * (6 if name == "ADD" else 0)))
    sources = [_source(dice, entry) for entry in chosen]
    if buildkit and name == "ADD" and dice.chance(0.15):
        flags.append(dice.pick("--unpack=false", "--unpack=true", "--unpack"))
    if buildkit and dice.chance(0.15):
        patterns = ("*.md", "**/*.txt", "lib", "data/*", "!a.txt", "a.txt", "*/", "**/conf", ".*")
        flags += dice.several(1, 2, lambda: f"--exclude={dice.pick(*patterns)}")
    one_file = sources == [chosen[0].path] and chosen[0].kind == "file"
    destination = _destination(dice, "--link" in flags, one_file, len(sources) > 1 or "*" in sources[0])
    if destination in ("/new/", "/new/deep/er/") and one_file and not any("exclude" in flag for flag in flags):
        stage.files += [Entry("new", "dir"), Entry(destination[1:] + posixpath.basename(sources[0]))]
    return _line(dice, name, flags, [*sources, destination])


def _line(dice: Dice, name: str, flags: list[str], paths: list[str]) -> str:
    as_json = any(" " in path for path in paths) or dice.chance(0.08)
    return " ".join([name, *flags, json.dumps(paths, ensure_ascii=False) if as_json else " ".join(paths)])


def _flags(dice: Dice, buildkit: bool, stage: Stage) -> list[str]:
    flags = []
    link = buildkit and dice.chance(0.15)
    if dice.chance(0.35):
        numbers = ("1000", "1000:2000", "5:0", "0:0", "${UNSET:-9}:9")
        names = ("app", "web", "app:extra", "web:7", "7:staff", "root", "root:root")
        has_names = stage.image != "scratch" and not link
        owner = dice.pick("later", "app:later", ":50", "app:") if dice.chance(0.04) else dice.pick(*numbers, *names * has_names)
        flags.append(f"--chown={owner}")
    if buildkit and dice.chance(0.3):
        modes = (
            "644",
            "0755",
            "700",
            "440",
            "4755",
            "1777",
            "0",
            "+x",
            "u=rwX,go=rX",
            "g+w,o-rwx",
            "a-x",
            "g=u",
            "${UNSET:-750}",
        )
        flags.append(f"--chmod={dice.pick(*modes)}")
    return [*flags, "--link"] if link else flags


def _source(dice: Dice, entry: Entry) -> str:
    parent, name = posixpath.split(entry.path)
    # A bracket in a name has to be written as a pattern.
    path = entry.path.replace("[", "[[]")
    directory = entry.kind == "dir"
    patterns = ("*", "*.*", f"{name[0]}*", f"?{name[1:]}", f"[{name[0]}_]*", f"*{name[-2:]}")
    return dice.weighted(
        (40, path),
        (8, dice.pick(f"/{path}", f"./{path}", f"../{path}", f"nowhere/../{path}", f"${{UNSET:-{path}}}")),
        (10, dice.pick(f"{path}/", f"{path}/.", f"{path}/*") if directory else path),
        (10, dice.pick(".", "./", "/") if not parent else parent.replace("[", "[[]")),
        (14, posixpath.join(parent, dice.pick(*patterns))),
        (3, f"*/{name}" if parent else path),
        (1, dice.pick("missing", "missing*", f"{path}/", "**/a.txt", "ln/a.txt", "link/a.txt", "abs/*")),
    )


def _destination(dice: Dice, link: bool, one_file: bool, several: bool) -> str:
    groups = dice.weighted(
        (8, NEW_DIRECTORIES),
        (10, EXISTING_DIRECTORIES),
        (0 if link else 4, THROUGH_LINKS),
        (1 if several else 5, OTHER_NAMES),
        (5 if one_file and not link else 0, EXISTING_FILES),
    )
    destination = dice.pick(*groups)
    return f"{destination}/" if several and not destination.endswith("/") and dice.chance(0.8) else destination


def _heredocs(dice: Dice, name: str, flags: list[str]) -> str:
    lines = ("plain", "$A ${B:-b}", "\ttab", "\\$A \\\\ \\n", "'$A' \"$B\"", "", "# no comment", "end \\", " EOF", "it's")
    names = ("EOF", "two.txt")[: dice.pick(1, 1, 2)]
    opening = [dice.pick("<<{}", "<<{}", "<<-{}", "<<'{}'", '<<"{}"', "<<-'{}'").format(each) for each in names]
    bodies = ["".join(f"{line}\n" for line in dice.several(0, 3, lambda: dice.pick(*lines))) + each for each in names]
    sources = [*opening, "a.txt"] if dice.chance(0.1) else opening
    destination = _destination(dice, "--link" in flags, len(sources) == 1, len(sources) > 1).replace(" ", "_")
    return "\n".join([" ".join([name, *flags, *sources, destination]), *bodies])


def _download(dice: Dice, buildkit: bool, flags: list[str]) -> str:
    path = dice.pick(*fixtures.DOWNLOADS)
    if buildkit and dice.chance(0.3):
        flags.append(f"--checksum={fixtures.checksum(path if dice.chance(0.9) else '/undated.txt')}")
    if buildkit and dice.chance(0.3):
        flags.append(dice.pick("--unpack=true", "--unpack=false"))
    url = f"http://127.0.0.1:{fixtures.PORT}{path}{dice.pick('', '', '?v=1')}"
    return _line(dice, "ADD", flags, [url, _destination(dice, "--link" in flags, "--unpack=true" not in flags, False)])
