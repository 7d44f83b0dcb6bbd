# shellcheck shell=bash disable=SC2154 # tests/tools sets $tools.
# The fixtures that areas.toml names. Each is a function use_NAME, here or in tests/long/setup.sh.

use_file_systems() { packages xfsprogs btrfs-progs; }
use_s3_server() { install_from_conda seaweedfs weed; }

use_databases_image() {
  SHOAL_TEST_DATABASES=$(postgres_image databases)
  export SHOAL_TEST_DATABASES
}

use_signers() {
  require_micromamba
  fetch_signers "$tools/signers"
  export SHOAL_TEST_SIGNERS=$tools/signers/bin
}

use_traefik() {
  install_from_conda traefik
  export SHOAL_TEST_TRAEFIK=$tools/traefik/bin/traefik
}

use_prometheus() {
  # Unpacked, because installing it would start a service.
  [ -x "$tools/prometheus/usr/bin/promtool" ] || newest prometheus "$tools/prometheus" bookworm
  export SHOAL_TEST_PROMETHEUS=$tools/prometheus/usr/bin
}

# The oldest and the newest docker CLI, buildx and Compose of Debian and conda-forge.
use_clients() {
  require_micromamba
  packages debootstrap
  fetch_clients "$tools/clients"
  export SHOAL_TEST_CLIENTS=$tools/clients
}

use_devcontainer() {
  packages debootstrap
  use_node
  npm install --silent --prefix "$tools/devcontainers" @devcontainers/cli
  export SHOAL_TEST_DEVCONTAINER=$tools/devcontainers/node_modules/.bin/devcontainer
}
