# shellcheck shell=bash disable=SC2154 # tests/run sets $arguments, steps.sh $logs, and build-env $build_packages.
# The steps of tests/run. Each is a function step_NAME.

. tests/runner/build.sh
. tests/runner/nextest.sh
. tests/long/setup.sh

step() { "step_$1"; }

step_tools() {
  install_tools
  find_nextest >/dev/null
}

step_rocksdb() {
  packages "${build_packages[@]}"
  rocksdb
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
  list_all_tests
  tiers check
  tests/long/check "$logs/tests.json"
}

step_tests() {
  [ ${#arguments[@]} != 0 ] || arguments=(--filterset "$(tiers commit)")
  run_tests tests "${arguments[@]}"
}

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
  python3 -B tests/runner/report.py leaks "$logs" >>"$logs/failures"
  return 1
}

step_format() { cargo fmt --all --check; }
step_dependencies() { tests/dependencies; }
step_dashboard() { tests/dashboard/run source; }

step_scripts() {
  tests/lint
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

# Cargo's own warnings count too, such as that of an unused dependency.
step_clippy() {
  rocksdb
  CARGO_BUILD_WARNINGS=deny cargo clippy "${everything[@]}" --all-targets --keep-going
}
