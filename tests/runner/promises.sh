# shellcheck shell=bash disable=SC2154 # tests/run sets $arguments, and tests/tools sets $tools.
# `tests/run promises`: the long checks of data, failover and compatibility, side by side and with fixed seeds.
# The long tier runs the same tests with more rounds, and has the benchmarks.

# A crate's directory, and parts of its tests' names. tests/long/check verifies that each selects a test.
promises=(
  # Compatibility
  'tests/cluster mixed_builds'
  # Failover
  'tests/cluster failures:: failover:: problems::faults a_rebalance_under_load managers_behind_nat a_lost_key_file'
  'tests/cluster visitors_leave_a_node certificates::faults certificates_of_two_minutes when_the_leader_is_killed_during_the_order'
  'tests/sim long_random_runs plane::failover plane::remedies random_outages'
  # Data
  'tests/cluster data:: points::databases backup_jobs::faults compose::recovery:: tutorial:: rootless_nodes::data sequences::long_'
  'tests/cluster postgres_in_a_project_folder compose::verbs:: an_interrupted_deploy_is_finished no_cut_stream_succeeds only_its_approved_jobs'
  'tests/sim plane::operators plane::moves plane::revisions'
  'node/drivers/archive clones_keep'
  'node/host/volumes a_power_cut'
)

step_fixtures() {
  use_tools
  packages xfsprogs btrfs-progs
  install_sshd
  install_from_conda seaweedfs weed
  use_previous_release
  use_postgres_image
  use_postgres_18_image
  SHOAL_TEST_DATABASES=$(postgres_image databases)
  export SHOAL_TEST_DATABASES
}

step_promises() {
  local promise directory names crate filter='none()'
  step_fixtures
  export SHOAL_ROUNDS=2 SHOAL_FAILOVERS=6 SHOAL_RENEWALS=2 SHOAL_SEED=2 SHOAL_SEQUENCES=2 SHOAL_ACTIONS=12 SHOAL_SHRINK=0
  export SHOAL_SEEDS=100
  for promise in "${promises[@]}"; do
    read -r directory names <<<"$promise"
    crate=$(grep -m1 -oP '^name = "\K[^"]+' "$directory/Cargo.toml")
    filter+=" | binary_id($crate::it) & test(/${names// /|}/)"
  done
  NEXTEST_PROFILE=promises run_tests promises --run-ignored all -E "$filter" "${arguments[@]}"
}
