# shellcheck shell=bash disable=SC2154 # tests/tools sets $tools, and build.sh $everything.
# The tests of the full tier that nextest cannot run by itself. Each is a function script_NAME, which areas.toml names.
# It ends at its first failed command.

. tests/long/cargo.sh

# Repeats the simulations of data, failover and deploys with 100 seeds each.
script_more-seeds() {
  local tests='long_random_runs|plane::(failover|remedies|operators|moves|revisions)|random_outages'
  SHOAL_SEEDS=100 NEXTEST_PROFILE=full run_tests more-seeds --run-ignored all --filterset "package(shoal-tests-sim) & test(/$tests/)"
}

# Mixes this build with 0.3.0, which lacks features that the cluster must then refuse.
script_older-builds() {
  export previous_release=35de54590e9b7c3a07ea26942cc5b69c06c39249 SHOAL_EARLIER=''
  use_previous_release
  cargo_test tests/cluster --ignored mixed_builds
}

# Repeats the tests of the client and of stacks with the oldest and the newest Compose.
script_compose-versions() {
  local age
  use_clients
  for age in oldest newest; do
    export SHOAL_TEST_COMPOSE=$tools/clients/$age/docker-compose
    cargo_test cli
    cargo_test tests/cluster compose::
  done
}

# Renews in the window that the CA suggests, and orders by profile, which both need a newer Pebble.
script_newer-pebble() {
  local newer
  newer=$(unpacked pebble sid newer-pebble usr/bin/pebble -h)
  # The newer DNS server has other options.
  cp "$SHOAL_TEST_PEBBLE-challtestsrv" "$newer-challtestsrv"
  SHOAL_TEST_PEBBLE=$newer cargo_test tests/cluster --ignored suggested_window
  SHOAL_TEST_PEBBLE=$newer cargo_test tests/cluster --ignored key_type_and_profile
}

# Drives every screen and action of the dashboard in Chromium, on three nodes.
script_dashboard() { tests/dashboard/run screens; }

# Checks the links in doc comments.
script_rustdoc() {
  RUSTDOCFLAGS="-A rustdoc::all -D rustdoc::broken_intra_doc_links" cargo doc "${everything[@]}" --lib --no-deps --document-private-items
}

# Runs clippy on the client for macOS and Windows.
script_cross() { tests/client/cross check; }

# These run the release's package in virtual machines: all files of tests/hosts/cases, and then each part with several machines.
script_host-cases() {
  local cases
  mapfile -t cases < <(grep -Lx '# only: named' tests/hosts/cases/*.sh | xargs basename -s .sh)
  tests/hosts/run "${cases[@]}"
}
script_host-reboots() { tests/hosts/run cluster; }
script_host-tutorial() { tests/hosts/run tutorial; }
script_host-up() { tests/hosts/run up up-killed; }
script_host-upgrade() { tests/hosts/run upgrade; }
script_host-desktop() { tests/hosts/run desktop; }

# Drives real Kubernetes with kubectl after `shoal kubernetes up` (SHOAL_SCENARIOS='NAME...').
script_kubectl() {
  local scenarios
  require_micromamba
  read -ra scenarios <<<"${SHOAL_SCENARIOS:-}"
  tests/kubernetes/run "${scenarios[@]}"
}

# Runs Kubernetes in a virtual machine with systemd and cgroup v2, and reboots it.
script_kubernetes-systemd() {
  require_micromamba
  tests/hosts/run kubernetes kubernetes-interrupted
}

# Runs curl, h2load, Chromium and a gRPC client through the ingress proxy, and transfers 2 GiB each way with flat memory.
script_proxy() {
  packages nghttp2-client chromium
  run_proxy_script clients
}

# Runs Socket.IO's clients against two replicas of its server, with and without the ingress proxy's sticky sessions.
script_proxy-sessions() {
  use_node
  npm install --silent --ignore-scripts --prefix "$tools/socket.io" socket.io@4.8.4 socket.io-client@4.8.4
  NODE_PATH=$tools/socket.io/node_modules run_proxy_script sessions
}

# Sends over 3,000 untidy exchanges through the ingress proxy, nginx and Caddy, and compares what arrives (SHOAL_SEED=1).
script_proxy-peers() {
  unpack_proxies
  [ -d "$tools/hpack/usr" ] || newest python3-hpack "$tools/hpack" bookworm
  PYTHONPATH=$tools/hpack/usr/lib/python3/dist-packages run_proxy_script comparison
}

# Generates requests from the API's definition (SHOAL_SCHEMA_CASES=100 for each operation).
script_schema() { tests/schema; }

# Runs the conformance tests on the reference engine (SHOAL_TESTS='FILTER...'; SHOAL_RECORD=1 records the stories).
script_reference() {
  local filters
  read -ra filters <<<"${SHOAL_TESTS:-}"
  install_reference
  # One at a time: the tests share the engine, and some count its objects.
  with_reference cargo_test tests/conformance --test-threads=1 "${filters[@]}"
}

# Runs the conformance tests against rootless daemons, and compares the failures with the manual.
script_unprivileged() {
  cargo test -p shoal-tests-conformance --features system-tests --test it \
    --config "target.'cfg(unix)'.runner = ['$PWD/tests/conformance/rootless']"
}

# Exchanges images between the reference engine and ours.
script_exchange() {
  install_reference
  with_reference cargo_test tests/conformance --ignored --test-threads=1 both_ways::
}

# Compares the calls that a plugin receives from the reference engine and ours, and logs 1 GB while a log plugin is stopped.
script_plugin-calls() {
  install_reference
  run_differential plugins compare
  run_differential plugins network-faults hang
  run_differential plugins stall
}

# Compares CRI calls on containerd and our endpoint, fails CNI programs, and kills the daemon under 30 pods and in each call
# (SHOAL_CRI_KILLS=20, SHOAL_SEED).
script_cri() {
  install_reference
  run_differential cri compare
  run_differential cri faults
  run_differential cri shared
  use_fresh_seed
  run_differential cri kills "${SHOAL_CRI_KILLS:-20}"
  run_differential cri interrupt "${SHOAL_CRI_KILLS:-20}"
}

# Pushes rclone as a managed plugin from each engine and installs it on the other, and kills our daemon while a container writes.
script_rclone() {
  install_from_conda rclone
  install_reference
  [ -x "$tools/fuse3/bin/fusermount3" ] || newest fuse3 "$tools/fuse3" bookworm
  run_differential plugins.rclone "$tools/rclone/bin/rclone" "$tools/fuse3/bin/fusermount3"
}

# Joins, leaves, locks and rotates on the reference engine, with the tests that ours passes.
script_reference-swarm() {
  install_reference
  SHOAL_DAEMONS=$PWD/tests/reference cargo_test tests/cluster --test-threads=1 --skip=data:: membership::
}

# Installs, upgrades and removes the Debian package and the archive in a fresh Debian.
script_package() { deploy/package-test ${SHOAL_RELEASE:+"$SHOAL_RELEASE"}; }

# Tests install.ps1 with PowerShell for Linux, and lints the workflows.
script_release() {
  require_micromamba
  [ -x "$tools/release/bin/pwsh" ] || micromamba create -y -q -p "$tools/release" -c conda-forge actionlint powershell
  "$tools/release/bin/actionlint"
  tests/install-scripts "$tools/release/bin/pwsh"
}

# Links the client for macOS, and runs the one for Windows under wine, over TLS and through the named pipe.
script_windows-macos() {
  tests/client/cross macos
  tests/client/run
}
