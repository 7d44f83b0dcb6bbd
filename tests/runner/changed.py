"""Reads the paths of changed files, and prints the nextest filter for `tests/run changed`."""

import json
import subprocess
import sys
from pathlib import Path

# These read the sources of all crates, and the manual.
ALWAYS = "package(shoal-tests-imports) | package(shoal-tests-interfaces)"
WITH_DAEMONS = "package(shoal-tests-cluster) | package(shoal-tests-conformance) | package(shoal-tests-scale)"


def select(file: Path, crates: dict[Path, str]) -> str:
    """Returns a filter for the tests that a change of the file can affect."""
    if str(file) in ("Cargo.toml", "Cargo.lock"):
        return "all()"
    for directory in file.parents:
        if directory in crates:
            function = "package" if file.is_relative_to(directory / "tests") else "rdeps"
            return f"{function}({crates[directory]})"
    return ALWAYS


def main() -> None:
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"]))
    root = metadata["workspace_root"]
    crates = {Path(crate["manifest_path"]).parent.relative_to(root): crate["name"] for crate in metadata["packages"]}
    filters = {select(Path(line), crates) for line in sys.stdin.read().splitlines()}
    print(f"({' | '.join(sorted(filters | {ALWAYS}))}) - ({WITH_DAEMONS})")


if __name__ == "__main__":
    main()
