# shellcheck shell=bash
# The one build that all tests use. Cargo unifies features over the selected packages and targets, so any other selection
# compiles the dependencies again.

everything=(--workspace --features system-tests --locked)

# build_everything [FLAG...]
build_everything() { cargo build "${everything[@]}" --bins --tests "$@"; }

# Prints a line for each test program: the crate's directory, the target's name and the path.
test_programs() {
  build_everything --quiet --message-format json-render-diagnostics | python3 -c '
import json, os, sys
for unit in map(json.loads, sys.stdin):
    if unit.get("executable") and unit["profile"]["test"]:
        print(os.path.relpath(os.path.dirname(unit["manifest_path"])), unit["target"]["name"], unit["executable"])'
}
