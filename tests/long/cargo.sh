# shellcheck shell=bash
# Runs Rust tests for parts and scripts. Cargo alone succeeds when a filter selects nothing.

. tests/runner/build.sh

# cargo_test DIRECTORY [OPTION | FILTER]...: runs integration tests of that crate, from the common build or with cargo's $profile.
# Write a call on one line, and options as --name=value: tests/long/check reads the calls.
cargo_test() {
  local program test_program=(cargo test --manifest-path "$1/Cargo.toml" --profile "${profile:-}" --test it --)
  if [ -z "${profile:-}" ]; then
    program=$(test_programs | sed -n "s|^$1 it ||p") || return
    test_program=(env -C "$1" "$program")
  fi
  select_tests "$@" >/dev/null || return
  "${test_program[@]}" --nocapture "${@:2}"
}

# select_tests DIRECTORY [OPTION | FILTER]...: prints the tests that $test_program would run. Fails if a filter selects none.
select_tests() {
  local argument options=() filters=() filter ignored='' listed
  for argument in "${@:2}"; do
    if [[ $argument == --* ]]; then options+=("$argument"); else filters+=("$argument"); fi
  done
  [[ " ${options[*]} " =~ \ --(include-)?ignored\  ]] || ignored=$(list_tests --ignored) || return
  for filter in "${filters[@]:-}"; do
    listed=$(list_tests "${options[@]}" "$filter") || return
    if ! grep -vxF -e '' -e "$ignored" <<<"$listed"; then
      echo "the filter '$filter' selects no test that would run, in: cargo_test $*" >&2
      return 1
    fi
  done
}

list_tests() { "${test_program[@]}" --list "$@" | sed -n 's/: test$//p'; }
