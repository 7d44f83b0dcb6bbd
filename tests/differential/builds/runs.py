"""Generates RUN. Each command writes what it sees to a file below /tmp, which is then compared with the other files."""

from __future__ import annotations

import json

from .case import Entry
from .copies import Stage
from .dice import Dice

# HOSTNAME is random in the classic builder.
SHOW_PROCESS = "env | grep -v ^HOSTNAME= | sort; id; pwd; umask"
CHANGES = (
    "rm -rf /app/data",
    "rm -rf /app/lib && mkdir -p /app/lib/data",
    "mkdir -p /new/lib /new/data && chown -R 3:4 /new && chmod 711 /new/lib",
    "mv /srv/conf /srv/moved",
    "ln /app/a.txt /app/hard",
    "chmod 600 /app/data/c.md",
    "chown 5 /app/lib/run.sh",
    "echo more >>/app/data/twin",
    "mkdir -p /v && touch /v/written",
    "rm /link && mkdir /link",
    "echo later:x:77:78::/:/bin/sh >>/etc/passwd",
    "touch here",
)


def run(dice: Dice, buildkit: bool, context: list[Entry], earlier: list[Stage]) -> str:
    output = f"/tmp/out{dice.between(0, 999)}"
    form = dice.weighted((4, "process"), (4, "change"), (9 * buildkit, "mount"), (4 * buildkit, "heredoc"))
    if form == "mount":
        mounts = [_mount(dice, target, context, earlier) for target in ("/m", "/n")[: dice.pick(1, 1, 2)]]
        flags, commands = (" ".join(parts) for parts in zip(*mounts, strict=True))
        return f"RUN {flags} ({commands} true) >{output} 2>/dev/null"
    if form == "heredoc":
        return _heredoc(dice, output)
    if dice.chance(0.03):
        return dice.pick("RUN exit 3", 'RUN ["missing"]')
    command = f"({SHOW_PROCESS}) >{output}" if form == "process" else f"({dice.pick(*CHANGES)}) 2>/dev/null; echo $? >{output}"
    return f"RUN {json.dumps(['/bin/sh', '-c', command]) if dice.chance(0.2) else command}"


def _mount(dice: Dice, target: str, context: list[Entry], earlier: list[Stage]) -> tuple[str, str]:
    """Returns the flag, and commands that look at the mount and try to write to it."""
    kind = dice.pick("bind", "bind", "bind", "cache", "cache", "tmpfs", "secret")
    target = dice.pick(
        target, target, f"{target}/deep/er", target[1:], f"/srv{target}", f"/link{target}", f"${{UNSET:-{target}}}"
    )
    fields = [] if kind == "bind" and dice.chance(0.5) else [f"type={kind}"]
    fields.append(f"{dice.pick('target', 'target', 'dst', 'destination')}={target}")
    optional: tuple[str, ...]
    if kind == "bind":
        # In a mount, a stage's number would be the name of an image.
        tree = Stage.of_image("tree", "tree")
        origin = dice.pick(*(tree if stage.name.isdigit() else stage for stage in earlier), tree) if dice.chance(0.4) else None
        paths = [entry.path for entry in (origin.files if origin else context) if entry.path.isascii() and " " not in entry.path]
        fields += [f"from={origin.name}"] if origin else []
        optional = (f"{dice.pick('source', 'src')}={dice.pick('/', *paths)}",) * 2 + (dice.pick("rw", "ro", "readwrite=true"),)
    elif kind == "cache":
        optional = ("id=shared", "uid=1000", "gid=50", "mode=0700", dice.pick("sharing=locked", "sharing=private", "ro"))
        optional += ("from=tree,source=/app",)
    elif kind == "tmpfs":
        optional = ("size=1m",)
    else:
        fields.append(dice.pick("id=token", "id=token", "id=absent"))
        optional = ("uid=1000", "gid=50", "mode=0444", "env=TOKEN", "required=false")
    fields += sorted(set(dice.several(0, 2, lambda: dice.pick(*optional))))
    look = f"find {target} -exec stat -c '%n %A %u:%g' {{}} + | sort; cat {target}; touch {target}/w; echo $? $TOKEN;"
    return f"--mount={','.join(fields)}", look


def _heredoc(dice: Dice, output: str) -> str:
    opening = dice.pick("<<EOF", "<<EOF", "<<-EOF", "<<'EOF'", '<<"EOF"')
    text = "".join(dice.several(1, 3, lambda: dice.pick("$A ${B:-b}\n", "\ttab\n", "\\$A\n", "\n", "# text\n", "a \\\nb\n")))
    return dice.pick(
        f"RUN {opening}\necho $A >{output}\n\n\tfalse\n# comment\necho '$B' >>{output}\nEOF",
        f"RUN {opening}\n#!/bin/sh -e\necho $0 $A >{output}\nEOF",
        f"RUN cat {opening} >{output}\n{text}EOF",
        f"RUN cat >{output} {opening.replace('<<', '<< ') if '-' not in opening else opening}\n{text}EOF",
        f"RUN cat {opening} >{output} && cat <<TWO >>{output}\n{text}EOF\nsecond $A\nTWO",
        f"RUN sh {opening}\necho $A >{output}\nEOF",
        f"RUN echo '<<EOF' $((1<<2)) >{output}",
    )
