"""Differences that stay, each with its reason."""

from __future__ import annotations

import fnmatch
import posixpath
import re
from collections.abc import Callable

from .compare import Difference
from .fixtures import TREE

Rule = Callable[[Difference], bool]
RULES: dict[str, Rule] = {}


def accept(reason: str) -> Callable[[Rule], Rule]:
    return lambda rule: RULES.setdefault(reason, rule)


def reason_for(difference: Difference) -> str | None:
    return next((reason for reason, rule in RULES.items() if rule(difference)), None)


def _only_reference_fails(d: Difference, builder: str, message: str) -> bool:
    return (d.builder, d.kind) == (builder, "failure") and bool(d.reference and re.search(message, d.reference))


def _is_classic_history(d: Difference) -> bool:
    return (d.builder, d.kind) == ("classic", "history") and None not in (d.reference, d.ours)


# Files


@accept("user.* attributes of a base image, a stage or an archive are kept; the reference loses them when it writes a layer")
def user_attributes(d: Difference) -> bool:
    return d.kind == "file xattrs" and [name for name in d.ours or [] if not name.startswith("user.")] == (d.reference or [])


@accept("a classic COPY --from keeps the capabilities of a file; the reference does so only inside a copied directory")
def classic_capabilities(d: Difference) -> bool:
    is_kept = (d.builder, d.kind, d.reference, d.ours) == ("classic", "file xattrs", None, ["security.capability"])
    return is_kept and any("--from=" in line and "--chown" not in line for line in d.case.instructions)


@accept("new directories above what is copied get 755; the reference gives them the --chmod, which can lock users out")
def chmod_of_parents(d: Difference) -> bool:
    if d.kind != "file mode" or not d.path.endswith("/") or not d.ours.endswith("755"):
        return False
    directories = {".", "./", *(entry.path for entry in d.case.files if entry.kind == "dir")}
    for instruction in d.case.instructions:
        mode = re.search(r"--chmod=(?:\$\{UNSET:-)?([0-7]+)", instruction)
        if mode and int(mode[1], 8) & 0o755 == int(d.reference, 8) & 0o755:
            *sources, destination = (word for word in instruction.split()[1:] if not word.startswith("--"))
            # The new destination of a directory does get the mode.
            if not (directories.issuperset(sources) and d.path.endswith(f"/{destination.strip('/')}/")):
                return True
    return False


@accept("--exclude also drops files that a wildcard source matches, as Docker's manual says; the reference copies them")
def exclude_with_wildcard(d: Difference) -> bool:
    if not d.kind.startswith("file"):
        return False
    for instruction in d.case.instructions:
        patterns = re.findall(r"--exclude=(\S+)", instruction)
        if patterns and re.search(r"[*?]|\[[^\"]", re.sub(r"--\S+", "", instruction)):
            # The dropped file under its own name, the destination's or its link's target, or a directory that only it would have created.
            name = posixpath.basename(d.path)
            is_dropped = any(fnmatch.fnmatchcase(name, posixpath.basename(pattern.rstrip("/"))) for pattern in patterns)
            is_absent = d.kind == "file" and d.ours is None
            destination = posixpath.basename(instruction)
            targets = [entry.data for entry in TREE if (entry.kind, entry.path) == ("symlink", destination)]
            if is_dropped or (is_absent and (d.reference["type"] == "dir" or name == destination or d.path in targets)):
                return True
    return False


@accept("the group write bit of a context's file is not in the cache key, so that hosts with different umasks share steps")
def group_write_bit(d: Difference) -> bool:
    modes = {d.reference, d.ours} if d.kind == "file mode" else set()
    return modes in ({"0644", "0664"}, {"0755", "0775"}) and "--chmod" not in d.case.dockerfile


@accept("a pattern may begin with a link to a directory, as in BuildKit; the classic reference silently matches nothing then")
def pattern_behind_link(d: Difference) -> bool:
    links = {entry.path for entry in (*TREE, *d.case.files) if entry.kind == "symlink"}
    sources = re.findall(r'[ "]/?([\w/]+)/[\w.]*[*?\[]', d.case.dockerfile)
    return (d.builder, d.kind, d.reference) == ("classic", "file", None) and not links.isdisjoint(sources)


@accept("WORKDIR /a/../b creates only /b; a RUN on the reference also creates /a")
def workdir_with_dots(d: Difference) -> bool:
    return d.kind == "file" and d.ours is None and f"WORKDIR {d.path}/../" in d.case.dockerfile


@accept("uid, gid and mode of a cache mount also apply with source=; the reference ignores them there")
def owner_of_seeded_cache(d: Difference) -> bool:
    mounts = re.findall(r"--mount=type=cache\S*source=\S*", d.case.dockerfile)
    return d.kind == "file content" and d.path.startswith("/tmp/out") and any(re.search("[ug]id=|mode=", one) for one in mounts)


# Variables


@accept("the replacement in ${NAME//pattern/text} is literal; the reference reads a $ in it as a group of a regular expression")
def dollar_in_replacement(d: Difference) -> bool:
    is_text = d.kind.startswith("config ") or d.kind in ("history", "file content")
    has_form = re.search(r"\$\{\w+//[^}]*/\$", d.case.dockerfile)
    return bool(is_text and has_form) and str(d.ours).count("$") > str(d.reference).count("$")


@accept("the default of an ARG is not expanded if --build-arg replaces it; the classic reference fails on its syntax")
def unused_default(d: Difference) -> bool:
    given = [value.partition("=")[0] for value in d.case.values("build-arg")]
    word = _only_reference_fails(d, "classic", "^failed to process") and re.search(r'"(.*)": ', d.reference)
    lines = [line.replace("\\", "") for line in d.case.instructions if line.startswith("ARG ")]
    return bool(word and any(f" {name}=" + word[1].replace("\\", "") in line for name in given for line in lines))


# Input that only the reference refuses


@accept(
    "a pattern without a match copies nothing; the reference fails if the pattern's directory or a link's target was not sent"
)
def pattern_without_match(d: Difference) -> bool:
    return _only_reference_fails(d, "buildkit", "^lstat .*: no such file") and bool(re.search(r"[*?\[]", d.case.dockerfile))


@accept("a dangling link inside a directory is copied; with --exclude the reference follows it for its cache key, and fails")
def dangling_link_with_exclude(d: Difference) -> bool:
    path = _only_reference_fails(d, "buildkit", "^failed to compute cache key") and re.search(r'"/(.*)": not found$', d.reference)
    links = {entry.path for entry in (*TREE, *d.case.files) if entry.kind == "symlink"}
    return bool(path and path[1] in links and "--exclude" in d.case.dockerfile)


@accept("the classic builder accepts sources, destinations and owners that BuildKit accepts, as it did in earlier releases")
def classic_is_lenient(d: Difference) -> bool:
    messages = (
        "no source files were specified",
        "forbidden path outside the build context",
        "more than one source file",
        "cannot determine filename for source",
        # --chown=:GROUP and --chown=USER:
        "can't find (uid for user|gid for group) : ",
    )
    # --chown=USER where the image has no group of that name.
    users = re.findall(r"--chown=(\w+) ", d.case.dockerfile)
    return _only_reference_fails(d, "classic", "|".join([*messages, *(f"no such group: {user}$" for user in users)]))


@accept("the reference's classic builder can lose a layer after a COPY that changes nothing")
def classic_lost_layer(d: Difference) -> bool:
    return _only_reference_fails(d, "classic", "failed to get layer .*: layer does not exist")


# History of the classic builder


@accept("the classic history of COPY and ADD names the sources; the reference has a hash from its cache there")
def classic_copy_history(d: Difference) -> bool:
    hashed = r". (.*#\(nop\) (?:COPY|ADD)(?: --chown=\S+)?) (?:file:|dir:|multi:)?[0-9a-f]{64} in (.*) "
    theirs = _is_classic_history(d) and re.fullmatch(hashed, d.reference)
    return bool(theirs and d.ours[2:].startswith(theirs[1]) and d.ours.endswith(f" {theirs[2]}"))


@accept("a classic step that changes no file has an empty layer; the reference writes none")
def classic_empty_layer(d: Difference) -> bool:
    return _is_classic_history(d) and d.ours == f"+{d.reference[1:]}"


@accept("the classic history of HEALTHCHECK quotes its fields, as moby's source does; Debian's build prints them bare")
def classic_healthcheck_history(d: Difference) -> bool:
    if not _is_classic_history(d):
        return False
    bare = re.sub(r"'\\x(..)'}$", lambda retries: f"{int(retries[1], 16)}}}", d.ours).replace('"', "")
    return "HEALTHCHECK &{" in d.ours and bare == d.reference


@accept("a classic build makes no intermediate images, so there is none to name in Config.Image")
def classic_parent(d: Difference) -> bool:
    return (d.builder, d.kind) == ("classic", "config Image") and not d.ours
