# shellcheck shell=bash disable=SC2154 # tests/tools sets $tools.
# The parts of the long tier, in the order in which they run. A part is a function part_NAME, and ends at its first failed command.
# The comment above it is its description in `tests/run long list`, with each setting at its default.

. tests/long/cargo.sh
. tests/long/setup.sh
. tests/full/fixtures.sh

# Kills the leader's daemon 20 times, and every daemon 100 times under load.
part_rounds() {
  SHOAL_ROUNDS=20 cargo_test tests/cluster a_killed_leader
  SHOAL_ROUNDS=100 cargo_test tests/cluster sigkill_of_all_under_load
  cargo_test tests/cluster all_daemons_killed_at_once
}

# Kills the leader 20 times each with every sync delayed by 200 ms, by 1 s, and not at all.
part_slow() { SHOAL_ROUNDS=20 cargo_test tests/cluster a_leader_is_elected_on_slow_disks; }

# Sets a leader's clock (SHOAL_CLOCKS=100), fills its disk (SHOAL_FULL_DISKS=100), and cuts the power while its log is written
# (SHOAL_POWER_CUTS=200).
part_managers() {
  SHOAL_ROUNDS=${SHOAL_CLOCKS:-100} cargo_test tests/cluster whose_clock_jumps
  SHOAL_FULL_DISKS=${SHOAL_FULL_DISKS:-100} cargo_test node/cluster/membership full_disk
  SHOAL_POWER_CUTS=${SHOAL_POWER_CUTS:-200} cargo_test raft/log power_cut
}

# Checks the histories of 8 clients on 3 and on 5 managers, under each of seven faults (SHOAL_FAULT_SECONDS=60 for each).
part_linearizable() { SHOAL_FAULT_SECONDS=${SHOAL_FAULT_SECONDS:-60} cargo_test tests/cluster linearizable; }

# Cuts off and restarts the node of an at-most-once service (SHOAL_ROUNDS=50).
part_failures() { SHOAL_ROUNDS=${SHOAL_ROUNDS:-50} cargo_test tests/cluster failures::at_most_once; }

# Kills and partitions the owner, the standby and the leader of a service with automatic failover (SHOAL_FAILOVERS=50, SHOAL_SEED).
part_failover() {
  use_fresh_seed
  SHOAL_FAILOVERS=${SHOAL_FAILOVERS:-50} cargo_test tests/cluster failover::random
}

# Breaks a node's network, and cuts the node off for a minute.
part_networks() { SHOAL_PARTITION=60 cargo_test tests/cluster faults_of; }

# Changes services and networks continuously, with one node killed and one cut off (SHOAL_CHURN=600 seconds;
# SHOAL_CHURN_SERVICES=200, ten to a network).
part_churn() {
  SHOAL_CHURN=${SHOAL_CHURN:-600} SHOAL_CHURN_SERVICES=${SHOAL_CHURN_SERVICES:-200} cargo_test tests/cluster after_much_change
}

# Removes services at random moments (SHOAL_SERVICES=1000, SHOAL_SEED), and kills each daemon at each step of a container's move.
part_leftovers() {
  use_fresh_seed
  SHOAL_SERVICES=${SHOAL_SERVICES:-1000} cargo_test tests/cluster removed_at_random_moments
  SHOAL_ROUNDS=18 cargo_test tests/cluster an_interrupted_move
}

# Moves a replica with its volume while a random daemon is killed (SHOAL_MOVES=50, SHOAL_SEED), and simulates moves under faults
# (SHOAL_SEEDS=100).
part_moves() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-100} cargo_test tests/sim plane::moves
  use_fresh_seed
  SHOAL_ROUNDS=${SHOAL_MOVES:-50} cargo_test tests/cluster replica_move::faults
}

# Interrupts a standby's passes at every block (SHOAL_SEEDS=200), and cuts its power during rounds and promotions (SHOAL_CUTS=300).
part_copies() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-200} cargo_test node/drivers/archive replay::
  SHOAL_CUTS=${SHOAL_CUTS:-300} cargo_test node/host/volumes --ignored a_power_cut
}

# Simulates sequences of deploys, moves, drains and faults on a stack with data (SHOAL_SEEDS=1000, SHOAL_FIRST_SEED).
part_operators() { SHOAL_SEEDS=${SHOAL_SEEDS:-1000} profile=simulation cargo_test tests/sim plane::operators; }

# Simulates automatic failover under kills, partitions, delays and clock drift, and shows that each broken safety rule is noticed
# (SHOAL_SEEDS=2000, SHOAL_FIRST_SEED).
part_failover-sim() { SHOAL_SEEDS=${SHOAL_SEEDS:-2000} profile=simulation cargo_test tests/sim --include-ignored plane::failover; }

# Moves PostgreSQL three times under writes, each time with under 5 s of downtime (SHOAL_POSTGRES_MB=1024).
part_postgres() {
  use_release_build
  use_postgres_image
  cargo_test tests/cluster --ignored replica_move::postgres
}

# Recovers PostgreSQL, MariaDB and SQLite from points taken under writes (SHOAL_ROUNDS=20), on ext4 and on XFS.
part_points() {
  use_file_systems
  use_databases_image
  SHOAL_ROUNDS=${SHOAL_ROUNDS:-20} cargo_test tests/cluster --ignored --test-threads=1 points::databases
}

# Measures the freezes of a standby's points on ext4 and XFS, with busy files (SHOAL_BUSY_MB=1024,10240) and with small ones
# (SHOAL_SMALL_FILES=100000). Needs twice the largest size on disk.
part_freezes() {
  use_file_systems
  use_release_build
  cargo_test tests/cluster --ignored points::times
}

# Measures the cost of a standby copy for PostgreSQL, and its failover (SHOAL_POSTGRES_MB=1024, SHOAL_STANDBY_SECONDS=60).
part_standby() {
  use_release_build
  use_postgres_image
  cargo_test tests/cluster --ignored standby::benchmark
}

# Injects random faults into a busy cluster (SHOAL_CHAOS=60).
part_chaos() { SHOAL_CHAOS=${SHOAL_CHAOS:-60} cargo_test tests/cluster random_faults; }

# Repeats work on one daemon, which must not grow: everything by the CLI (SHOAL_SOAK=500), and create, start, exec, stop and
# remove by the API (SHOAL_LIVES=2000).
part_soak() { SHOAL_LIVES=${SHOAL_LIVES:-2000} SHOAL_SOAK=${SHOAL_SOAK:-500} cargo_test tests/conformance soak; }

# Deploys to three managers with every feature on, whose memory, descriptors, mounts and disk use must level off or stay under
# a limit (SHOAL_PLATEAU_DEPLOYS=300, spread over SHOAL_PLATEAU_SECONDS=3600).
part_plateau() {
  SHOAL_TEST_HOST=$(tests/harness/program)
  use_release_build
  SHOAL_TEST_WORLD=$(mktemp -dt shoal-soak-XXXXXX)
  export SHOAL_TEST_HOST SHOAL_TEST_WORLD
  trap '"$SHOAL_TEST_HOST" down "$SHOAL_TEST_WORLD"' EXIT
  "$SHOAL_TEST_PYTHON" tests/soak/main.py
}

# Kills the daemon in each stage of a container's life (SHOAL_KILLS=480).
part_kills() { SHOAL_KILLS=${SHOAL_KILLS:-480} cargo_test tests/conformance killed_at_any_moment; }

# Measures memory with hostile layers of full size and a large image (SHOAL_BIG=1024 MiB), and pulls 1 GiB to four nodes.
# Pulls, removes, commits and prunes concurrently (SHOAL_RACE=60 seconds). Cuts the power during pulls, loads and commits, and
# up to 10 s after them (SHOAL_CUTS=50).
part_images() {
  SHOAL_BOMBS=long cargo_test node/drivers/images no_layer_costs_memory
  SHOAL_BIG=${SHOAL_BIG:-1024} cargo_test tests/conformance a_large_image
  SHOAL_ROUNDS=1 cargo_test tests/cluster each_blob_leaves
  SHOAL_RACE=${SHOAL_RACE:-60} cargo_test node/drivers/images everybody_at_once
  SHOAL_CUTS=${SHOAL_CUTS:-50} SHOAL_CUTS_AFTER_MS=10000 SHOAL_CUTS_SEED=$EPOCHSECONDS \
    cargo_test node/drivers/images cut_at_any_moment
}

# Checks that all tasks of a version run one image through builds, pushes, forced updates, rollbacks, node restarts and registry
# outages (SHOAL_IMAGE_ROUNDS=200, SHOAL_SEED).
part_versions() {
  use_fresh_seed
  SHOAL_IMAGE_ROUNDS=${SHOAL_IMAGE_ROUNDS:-200} cargo_test tests/cluster image_rounds
}

# Interrupts deploys (SHOAL_DEPLOYS=12), and measures a second deploy of deploy/examples/shop. Uses SHOAL_RELEASE if it is set.
part_stacks() {
  use_postgres_image
  export SHOAL_ROUNDS=${SHOAL_DEPLOYS:-12} SHOAL_TEST_BIN=${SHOAL_RELEASE:-$SHOAL_TEST_BIN}
  cargo_test tests/cluster --include-ignored --test-threads=1 an_interrupted_deploy_is_finished a_second_deploy_takes_under
}

# Renews certificates of two minutes under load (SHOAL_RENEWALS=5).
part_certificates() { SHOAL_RENEWALS=${SHOAL_RENEWALS:-5} cargo_test tests/cluster certificates_of_two_minutes; }

# Checks that sequences of deploys, drains, moves, restores, prunes and outages on three nodes lose no record, and that `shoal status`
# reports a visitor's outages (SHOAL_SEQUENCES=40 from SHOAL_SEED=1; SHOAL_ACTIONS=20; SHOAL_SHRINK=20 runs for each failure).
# A further 20 sequences of four steps consist mostly of deploys with bad versions, killed clients and killed leaders.
part_sequences() {
  export SHOAL_SEED=${SHOAL_SEED:-1} SHOAL_ACTIONS=${SHOAL_ACTIONS:-20} SHOAL_SHRINK=${SHOAL_SHRINK:-20}
  SHOAL_SEQUENCES=${SHOAL_SEQUENCES:-40} cargo_test tests/cluster long_sequences_keep_all_records
  SHOAL_SEQUENCES=${SHOAL_SEQUENCES:-20} cargo_test tests/cluster long_deploys_end_with_one_whole_revision
}

# Compares the ingress proxy's CPU time and memory with nginx, Caddy, Traefik and the previous release. Needs micromamba and
# two cores.
part_proxy-perf() {
  packages nghttp2-client
  unpack_proxies
  use_previous_proxy
  install_from_conda traefik
  run_proxy_script benchmark
}

# Measures a scrape with 200 tasks, and the history's CPU and memory with 100.
part_monitoring-cost() {
  use_release_build
  cargo_test tests/cluster --ignored --test-threads=1 monitoring::cost
}

# Sends malformed requests to a daemon (SHOAL_FUZZ=200000).
part_fuzz() { SHOAL_FUZZ=${SHOAL_FUZZ:-200000} cargo_test tests/conformance fuzz; }

# Sends extreme counts, depths and sizes to a daemon with a memory limit (SHOAL_EXTREMES=5000).
part_extremes() { SHOAL_EXTREMES=${SHOAL_EXTREMES:-5000} cargo_test tests/conformance extremes::; }

# Simulates the control plane on the fixed seeds and on fresh ones (SHOAL_SIM_STEPS=10000).
part_sim() {
  export SHOAL_SIM_STEPS=${SHOAL_SIM_STEPS:-10000}
  cargo_test tests/sim seeds::
  SHOAL_SIM_SEEDS_AFTER=$EPOCHSECONDS cargo_test tests/sim
}

# Simulates stalls, cuts and power losses of every length from 1 to 12 s, and random ones (SHOAL_SEEDS=2000, SHOAL_FIRST_SEED).
part_outages() { SHOAL_SWEEP=1 SHOAL_SEEDS=${SHOAL_SEEDS:-2000} profile=simulation cargo_test tests/sim outages::; }

# Simulates schedules, start order and rebalancing (SHOAL_SEEDS=100), and rebalances 15 real replicas under load (SHOAL_ROUNDS=5).
part_schedules() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-100} cargo_test tests/sim schedules:: start_order:: rebalance::
  SHOAL_ROUNDS=${SHOAL_ROUNDS:-5} cargo_test tests/cluster a_rebalance_under_load
}

# Checks all invariants of the leader's decisions at each log entry, under random changes and faults (SHOAL_SEEDS=100,
# SHOAL_STEPS=50000, SHOAL_FIRST_SEED).
part_invariants() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-100} SHOAL_STEPS=${SHOAL_STEPS:-50000} profile=simulation cargo_test tests/sim --include-ignored whatever_happens long_random_runs
}

# Checks the same invariants under faults and impossible updates, and that each replica then runs or names a remedy. Shows that
# planted bugs are noticed (SHOAL_SEEDS=2000, SHOAL_FIRST_SEED).
part_remedies() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-2000} profile=simulation cargo_test tests/sim plane::remedies plane::bad_versions
}

# Checks that simulated deploys and rollbacks with bad versions, killed clients and killed leaders end with one whole revision
# serving, or with a remedy that works. Shows that planted bugs are noticed (SHOAL_SEEDS=1000, SHOAL_FIRST_SEED).
part_revisions() {
  SHOAL_SEEDS=${SHOAL_SEEDS:-1000} profile=simulation cargo_test tests/sim --include-ignored plane::revisions
}

# Compares generated builds and call sequences on the reference engine and ours (SHOAL_DIFFERENTIAL=3000 of each, SHOAL_SEED).
part_differential() {
  install_reference
  use_fresh_seed
  run_differential builds compare "$SHOAL_SEED" "${SHOAL_DIFFERENTIAL:-3000}"
  run_differential calls compare "$SHOAL_SEED" "${SHOAL_DIFFERENTIAL:-3000}"
}

# Measures pod starts, exec probes, memory and lists beside containerd.
part_cri-perf() {
  install_reference
  use_release_build
  run_differential cri benchmark
}

# Loads three managers with 10,000 simulated agents and 100,000 tasks (SHOAL_SCALE='OPTION...' of shoal-scale).
part_scale() {
  local options
  read -ra options <<<"${SHOAL_SCALE:-}"
  use_release_build
  cargo run --release --quiet -p shoal-tests-scale -- "${options[@]}"
}

# Runs the side-by-side benchmark, and writes its results to tests/perf/record.
part_perf() { tests/perf/side-by-side; }

# Measures starts and published ports without root, beside rootless Podman.
part_rootless-perf() {
  use_release_build
  tests/perf/rootless "$SHOAL_TEST_BIN"
}
