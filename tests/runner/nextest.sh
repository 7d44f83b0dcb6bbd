# shellcheck shell=bash disable=SC2154 # steps.sh sets $logs, and build.sh $everything.
# Lists and runs the Rust tests. nextest gives each a process and a time limit, and schedules the clusters (.config/nextest.toml).

find_nextest() {
  if cargo nextest show-config version &>/dev/null; then
    echo cargo
  else
    tests/cargo-tool cargo-nextest
  fi
}

# Saves the list of all tests, which `tiers` reads.
list_all_tests() {
  local nextest
  nextest=$(find_nextest)
  "$nextest" nextest list "${everything[@]}" --cargo-quiet --run-ignored all --message-format json >"$logs/tests.json"
}

# tiers COMMAND...: decides which tests run when.
tiers() { python3 -B tests/runner/tiers.py "$logs/tests.json" "$@"; }

# Before the first test: removes the hosts that a stopped run has left, and saves what else is on the machine.
note_leftovers() {
  [ ! -e "$logs/before" ] || return 0
  "$CARGO_TARGET_DIR/debug/shoal-test-host" clean
  tests/leftovers >"$logs/before"
}

# run_tests NAME FLAG...: runs nextest, saves its results as NAME.xml, and records the failed tests.
run_tests() {
  local status=0 nextest report=target/nextest/${NEXTEST_PROFILE:-default}/junit.xml
  # These are the programs to test, whatever the environment names.
  export SHOAL_TEST_BIN=$CARGO_TARGET_DIR/debug
  use_tools
  nextest=$(find_nextest)
  note_leftovers
  rm -f "$report"
  # The tests start thousands of short-lived Go clients, which save CPU time by collecting less garbage.
  GOGC=800 "$nextest" nextest run "${everything[@]}" --no-tests=fail "${@:2}" || status=$?
  if [ -e "$report" ]; then
    mv "$report" "$logs/$1.xml"
    python3 -B tests/runner/report.py tests "$logs/$1.xml" >>"$logs/failures"
  fi
  return "$status"
}
