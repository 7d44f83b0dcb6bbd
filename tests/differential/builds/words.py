"""Generates words with variables, and the instructions that change only the configuration."""

from __future__ import annotations

import json

from .dice import Dice

# Variables that Dockerfiles set, and those that they only read.
NAMES = ("A", "A", "B", "B", "C", "lower", "FROM_IMAGE")
READ_ONLY = ("UNSET", "PATH", "HTTP_PROXY")
LITERALS = ("one", "two", "v1.2.3", "a/b/c.tar.gz", "x-y", "é", "a=b", "#h", "*")


def variable(dice: Dice) -> str:
    name = dice.pick(*NAMES, *NAMES, *READ_ONLY)
    form = dice.weighted((8, "bare"), (6, "braces"), (7, "default"), (4, "trim"), (2, "replace"))
    if form == "default":
        inner = dice.pick("d", "", "d e", '"q r"', "'$A'", "$B", "${C:-deep}", "\\}")
        return f"${{{name}{dice.pick(':-', ':-', '-', ':+', '+')}{inner}}}"
    if form == "trim":
        return f"${{{name}{dice.pick('#', '##', '%', '%%')}{dice.pick('*/', '.*', '?', 'v', '*', 'o*', '', '$B', '*.')}}}"
    if form == "replace":
        pattern = dice.pick("o", ".", "?", "a*", "\\/")
        return f"${{{name}{dice.pick('/', '//')}{pattern}/{dice.pick('_', '', '$B')}}}"
    if dice.chance(0.02):
        return dice.pick(f"${{{name}:?needed}}", f"${{{name}?}}", f"${{{name}", f"${{{name}:1}}", "${}")
    return f"${name}" if form == "bare" else f"${{{name}}}"


def word(dice: Dice) -> str:
    def part() -> str:
        form = dice.weighted((6, "literal"), (8, "variable"), (3, "double"), (1, "single"), (1, "odd"))
        if form == "double":
            inner = dice.pick(" ", "", " 's' ", '\\"', "\\$A", "\\n", "\\\\")
            return f'"{dice.pick(*LITERALS)}{inner}{variable(dice) if dice.chance(0.6) else ""}"'
        if form == "single":
            return dice.pick("'$A b'", "''", "'\"'", "'a\\b'")
        if form == "odd":
            return dice.pick("\\$A", "a\\ b", "$$", "$1", "$", '""', "\\\\x", "$-", "$(x)")
        return variable(dice) if form == "variable" else dice.pick(*LITERALS)

    return "".join(dice.several(1, 2, part))


def arg(dice: Dice, buildkit: bool) -> str:
    def declaration() -> str:
        if dice.chance(0.12):
            # The classic builder has no predefined variables for the platform. Ours defines them for both builders.
            predefined = ("TARGETARCH", "TARGETPLATFORM", "BUILDOS", "TARGETSTAGE") * buildkit
            return dice.pick("HTTP_PROXY", "API_TOKEN", *predefined)
        return dice.pick(*NAMES) + dice.weighted((4, ""), (1, "="), (3, f"={dice.pick(*LITERALS)}"), (3, f"={_value(dice)}"))

    return "ARG " + " ".join(dice.several(1, 2 if buildkit or dice.chance(0.2) else 1, declaration))


def _value(dice: Dice) -> str:
    """A word that stays one word in a list of pairs."""
    text = word(dice)
    return text.replace("d e", "d_e") if dice.chance(0.95) else text


def _pairs(dice: Dice, keys: tuple[str, ...]) -> str:
    if dice.chance(0.12):
        return f"{dice.pick(*keys)} {word(dice)}{dice.pick('', '  and more', ' ')}"
    separator = dice.pick(" ", " ", "  ", " \\\n    ", " \\\n# comment\n  ", "\t")
    return separator.join(dice.several(1, 3, lambda: f"{dice.pick(*keys)}={_value(dice) if dice.chance(0.93) else ''}"))


def env(dice: Dice) -> str:
    if dice.chance(0.08):
        return dice.pick("ENV PATH=/opt:$PATH", "ENV DB_PASSWORD=x", "ENV HOME=/h", "ENV HTTP_PROXY=env", 'ENV "Q"=1 K${A}=2')
    return f"ENV {_pairs(dice, NAMES)}"


def label(dice: Dice) -> str:
    return f"LABEL {_pairs(dice, ('a', 'b', 'org.example.c', json.dumps('quoted'), 'k$A'))}"


def _command(dice: Dice) -> str:
    return dice.pick(
        '["run", "$A"]',
        '[ "a b" , "\\u00e9\\t\\"" ]',
        "run $A  'x'",
        "[]",
        '[""]',
        "['single']",
        '["a"] b',
        '["a",]',
        "a \\\n  b",
        '["a", \\\n  "<b>&"]',
    )


def setting(dice: Dice) -> str:
    name = dice.pick("CMD", "CMD", "ENTRYPOINT", "ENTRYPOINT", "EXPOSE", "VOLUME", "STOPSIGNAL", "HEALTHCHECK", "SHELL", "other")
    if name == "EXPOSE":
        ports = ("80", "443/tcp", "53/udp", "53/UDP", "7000-7002", "${UNSET:-81}", "9/sctp", "8080:80", '"82"', "$UNSET", "0")
        return "EXPOSE " + " ".join(dice.several(1, 3, lambda: dice.pick(*ports)))
    if name == "VOLUME":
        return "VOLUME " + dice.pick("/v", "/v /w/", '["/v", "/x y"]', "/v/$A", '["/v/${B:-b}"]', "relative", "/app/data")
    if name == "STOPSIGNAL":
        return "STOPSIGNAL " + dice.pick("SIGTERM", "9", "quit", "${UNSET:-SIGINT}", "SIGRTMIN+3", "RTMAX-1")
    if name == "HEALTHCHECK":
        flags = (
            "--interval=90s",
            "--timeout=1500ms",
            "--retries=3",
            "--start-period=1h",
            "--start-interval=1.5ms",
            "--retries=0",
        )
        chosen = {flag.partition("=")[0]: flag for flag in dice.several(0, 3, lambda: dice.pick(*flags))}
        check = dice.pick("CMD check $A || exit 1", 'CMD ["check", "a b"]', "cmd check")
        return "HEALTHCHECK " + (dice.pick("NONE", "none") if dice.chance(0.2) else " ".join([*chosen.values(), check]))
    if name == "SHELL":
        return "SHELL " + dice.pick('["/bin/sh", "-ec"]', '["sh", "-c"]', '["/bin/env", "S=$A", "/bin/sh", "-c"]')
    if name == "other":
        return dice.pick("MAINTAINER A <a@example.com>", 'MAINTAINER "$A"', "# comment", "", "LABEL a=1 \\\n\n  b=2")
    return f"{name} {_command(dice)}"
