# shellcheck shell=bash disable=SC2154 # tests/run sets $arguments, and steps.sh sets $logs.
# The steps of tests/run. Each is a function step_NAME.

. tests/runner/build.sh
. tests/long/setup.sh

# nextest gives each test a process and a time limit, and schedules the clusters (.config/nextest.toml).
find_nextest() {
  if cargo nextest show-config version &>/dev/null; then
    echo cargo
  else
    tests/cargo-tool cargo-nextest 0.9.128 source --no-default-features --features default-no-update
  fi
}

# run_tests NAME FLAG...: runs nextest, saves its results as NAME.xml, and records the failed tests.
run_tests() {
  local status=0 nextest report=target/nextest/${NEXTEST_PROFILE:-default}/junit.xml
  # These are the programs to test, whatever the environment names.
  export SHOAL_TEST_BIN=$CARGO_TARGET_DIR/debug
  use_tools
  nextest=$(find_nextest)
  [ -e "$logs/before" ] || tests/leftovers >"$logs/before"
  rm -f "$report"
  # The tests start thousands of short-lived Go clients, which save CPU time by collecting less garbage.
  GOGC=800 "$nextest" nextest run "${everything[@]}" --no-tests=fail "${@:2}" || status=$?
  if [ -e "$report" ]; then
    mv "$report" "$logs/$1.xml"
    python3 -B tests/runner/failures.py tests "$logs/$1.xml" >>"$logs/failures"
  fi
  return "$status"
}

step_tools() {
  install_tools
  find_nextest >/dev/null
}

step_rocksdb() { rocksdb; }
step_format() { cargo fmt --all --check; }
step_lint() { tests/lint; }
step_dependencies() { tests/dependencies; }
step_cross() { tests/client/cross check; }
step_dashboard() { tests/dashboard/run source; }

step_scripts() {
  tests/install-scripts
  tests/packages
  tests/runner/self-test
  python3 -B -m unittest discover --quiet -s tests/runner
}

# The manual's figures match their records.
step_figures() {
  python3 -B -m unittest discover --quiet -s tests/perf/report
  python3 -B tests/perf/report check
}

step_clippy() {
  rocksdb
  cargo clippy "${everything[@]}" --all-targets --keep-going -- -D warnings
}

step_rustdoc() {
  rocksdb
  RUSTDOCFLAGS="-A rustdoc::all -D rustdoc::broken_intra_doc_links" cargo doc "${everything[@]}" --lib --no-deps --document-private-items
}

step_build() {
  rocksdb
  build_everything --keep-going
}

step_symbols() {
  if grep -qx VERSION_CODENAME=bookworm /etc/os-release; then
    deploy/check-symbols "$CARGO_TARGET_DIR"/debug/{shoald,shoal-shim,shoal-proxy,shoal}
  else
    echo "not run: releases are built on Debian 12"
  fi
}

step_filters() {
  rocksdb
  tests/long/check
}

step_tests() { run_tests tests "${arguments[@]}"; }

step_stress() {
  trap 'jobs -p | xargs -r kill' EXIT
  # The load ends with the runner, even if that is killed.
  for _ in $(seq "$(nproc)"); do while kill -0 $$; do :; done & done
  run_tests stress --stress-count "${SHOAL_STRESS:-20}" "${arguments[@]}"
}

# A test with a `World` fails on its own leaks. This finds those of other tests, and of killed ones.
step_leftovers() {
  [ -e "$logs/before" ] || return 0
  tests/leftovers since "$logs/before" | tee "$logs/leftovers" && return
  python3 -B tests/runner/failures.py leaks "$logs" >>"$logs/failures"
  return 1
}
