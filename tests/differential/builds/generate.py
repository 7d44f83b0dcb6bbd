"""Generates a case from a seed."""

from __future__ import annotations

from . import trees, words
from .case import Case, Entry
from .copies import Stage, copy
from .dice import Dice
from .runs import run

# How often each kind of instruction appears in the three kinds of cases.
MIXES = {
    "files": ((14, "copy"), (3, "workdir"), (1, "user")),
    "variables": ((6, "arg"), (5, "env"), (4, "label"), (5, "setting"), (1, "workdir"), (1, "user"), (1, "copy")),
    "commands": ((2, "arg"), (2, "env"), (1, "setting"), (2, "workdir"), (2, "user"), (3, "copy"), (3, "run")),
}
WORKDIRS = ("/app", "/work", "sub", "/new/deep/", "..", "/link", "/srv/w/x", "/w/$A", '"/q r"', "/", "/app/conf/", "/a/../b//c")


def generate(seed: int) -> Case:
    return _Generator(Dice(seed)).case()


class _Generator:
    def __init__(self, dice: Dice) -> None:
        self.dice = dice
        self.mix = dice.weighted((11, "files"), (6, "variables"), (3, "commands"))
        # Without BuildKit's extensions a case goes through both builders.
        self.buildkit = dice.chance(0.65)
        self.context = trees.context(dice, 0 if self.mix == "variables" else dice.between(2, 9))
        self.stages: list[Stage] = []
        self.lines: list[str] = []

    def case(self) -> Case:
        dice = self.dice
        if self.buildkit and dice.chance(0.04):
            self.lines.append(
                dice.pick("# check=skip=all", "# check=skip=UndefinedVar,JSONArgsRecommended", "# check=error=true")
            )
        backtick = self.mix == "variables" and dice.chance(0.04)
        if backtick:
            self.lines.insert(0, "# escape=`")
        if self.mix != "files":
            self.lines += dice.several(0, 2, lambda: words.arg(dice, self.buildkit))
        count = dice.weighted((6, 1), (3, 2), (1, 3))
        for number in range(count):
            self.stage(number, last=number == count - 1)
        files: list[Entry] = self.context
        # Classic clients apply the ignore file themselves.
        if self.buildkit and self.mix != "variables" and dice.chance(0.15):
            files = [*files, trees.ignore_file(dice)]
        options = self.options()
        lines = [line.replace("\\", "`") for line in self.lines] if backtick else self.lines
        return Case(tuple(lines), tuple(files), options, ("buildkit",) if self.buildkit else ("buildkit", "classic"))

    def options(self) -> tuple[str, ...]:
        dice = self.dice
        options = []
        if self.mix != "files":
            names = dice.several(0, 2, lambda: dice.pick(*words.NAMES, "HTTP_PROXY", "UNUSED"))
            options += [f"--build-arg={name}={dice.pick('given', 'g h', '', '$B')}" for name in sorted(set(names))]
            if dice.chance(0.1):
                options.append(dice.pick("--label=a=option", "--label=z=$A 'q'", "--label=empty="))
        named = [stage.name for stage in self.stages if not stage.name.isdigit()]
        if named and dice.chance(0.08):
            options.append(f"--target={dice.pick(*named)}")
        return tuple(options)

    def stage(self, number: int, last: bool) -> None:
        dice = self.dice
        named = not last and dice.chance(0.85)
        name = f"s{number}" if named else str(number)
        parents = [stage for stage in self.stages if not stage.name.isdigit()]
        if parents and dice.chance(0.35 if self.mix == "files" else 0.7):
            parent = dice.pick(*parents)
            stage, base = Stage(name, parent.image, list(parent.files)), parent.name
        else:
            base = dice.weighted((10, "tree"), (4, "scratch"), (3, "configured"), (1, "triggers"))
            base = "shell" if self.mix == "commands" else base
            stage = Stage.of_image(name, base)
        base = f"${{BASE:-{base}}}" if dice.chance(0.05) else base
        alias = f" {dice.weighted((15, 'AS'), (1, 'as'))} {name.upper() if dice.chance(0.04) else name}" if named else ""
        platform = f"--platform={dice.pick('$BUILDPLATFORM', '$TARGETPLATFORM')} " if self.buildkit and dice.chance(0.03) else ""
        self.lines.append(f"FROM {platform}{base}{alias}")
        most = 5 if self.mix == "variables" else 3
        for _ in range(dice.between(1, most if last else most - 1)):
            self.lines.append(self.instruction(dice.weighted(*MIXES[self.mix]), stage))
        if last and self.mix == "commands":
            self.lines.append(self.instruction("run", stage))
        if last and self.mix == "variables":
            self.lines.append('LABEL seen="$A|$B|$C|$lower|$FROM_IMAGE"')
        if dice.chance(0.04 if last else 0.2):
            trigger = self.instruction(dice.weighted(*MIXES[self.mix]), Stage(name, stage.image))
            self.lines.append(f"ONBUILD {trigger}")
        self.stages.append(stage)

    def instruction(self, kind: str, stage: Stage) -> str:
        dice = self.dice
        if kind == "copy":
            return copy(dice, self.buildkit, stage, self.context, self.stages)
        if kind == "run":
            return run(dice, self.buildkit, self.context, self.stages)
        if kind == "workdir":
            return f"WORKDIR {dice.pick(*WORKDIRS)}"
        if kind == "user":
            names = ("app", "web", "app:staff", "root", "web:7") * (stage.image != "scratch")
            return f"USER {dice.pick('1000', '33', '12:34', '${UNSET:-0}', *names)}"
        if kind == "arg":
            return words.arg(dice, self.buildkit)
        text = {"env": words.env, "label": words.label, "setting": words.setting}[kind](dice)
        keyword, space, rest = text.partition(" ")
        return keyword.lower() + space + rest if dice.chance(0.03) else text
