# shellcheck shell=bash
# Provides the programs and tools that the full and the long tier need. Each step is a subshell, so what it exports ends with it.

# The release that mixed clusters and upgrades are tested with: 0.4.0.
previous_release=2edc93c96bb763d82e0c2b80dc5bb99a869a225d
product=(-p shoal-node-daemon -p shoal-node-shim -p shoal-node-ingress-proxy -p shoal-cli)

# Checks the machine, and installs the tools of `tests/run`.
install_tools() {
  local setting=kernel.apparmor_restrict_unprivileged_userns
  a_machine
  if grep -qsx 1 "/proc/sys/${setting/.//}"; then
    echo "the rootless tests need user namespaces, which this host restricts: run 'sysctl $setting=0'" >&2
    return 1
  fi
  # shellcheck source=/dev/null
  . tests/tools
  tests/differential/cri/prepare
}

use_tools() {
  # shellcheck source=/dev/null
  . tests/tools
  rocksdb
}

# Runs once, before the first part.
prepare_machine() {
  local given=${SHOAL_TEST_BIN:-}
  install_tools
  rocksdb
  [ -n "$given" ] || build_everything --quiet
  export PYTHONDONTWRITEBYTECODE=1
  # The benchmark and the virtual machines use this name.
  [ -z "${SHOAL_RELEASE:-}" ] || export SHOAL_PROGRAMS=$SHOAL_RELEASE
}

use_fresh_seed() {
  export SHOAL_SEED=${SHOAL_SEED:-$EPOCHSECONDS}
  echo "SHOAL_SEED=$SHOAL_SEED"
}

use_release_build() {
  [ -n "${SHOAL_RELEASE:-}" ] || cargo build --release --quiet "${product[@]}"
  export SHOAL_TEST_BIN=${SHOAL_RELEASE:-$CARGO_TARGET_DIR/release}
}

use_previous_release() {
  [ -z "${SHOAL_EARLIER:-}" ] || return 0
  export SHOAL_EARLIER=$SHOAL_CACHE/release-$previous_release/bin
  build_previous "${SHOAL_EARLIER%/bin}" debug 'rocksdb; cargo build --locked --quiet --bins'
}

# Optimized, unlike the programs of use_previous_release.
use_previous_proxy() {
  export SHOAL_PROXY_EARLIER=$SHOAL_CACHE/release-$previous_release-proxy/bin
  build_previous "${SHOAL_PROXY_EARLIER%/bin}" release 'cargo build --locked --quiet --release -p shoal-node-ingress-proxy'
}

# build_previous DIR OUTPUT COMMAND: runs the command in the previous release's source, and keeps the programs in DIR/bin.
build_previous() {
  local dir=$1
  [ ! -d "$dir/bin" ] || return 0
  if ! git cat-file -e "$previous_release"; then
    echo "could not build the previous release: this checkout lacks its commit $previous_release." \
      "In a shallow clone, run 'git fetch --unshallow'. Or set SHOAL_EARLIER to a directory with its programs." >&2
    return 1
  fi
  echo "building the previous release once into $dir"
  mkdir -p "$dir"/{source,bin.new}
  git archive "$previous_release" | tar -x -C "$dir/source"
  # Its own build-env selects the version of RocksDB that it has locked.
  env -C "$dir/source" CARGO_TARGET_DIR="$dir/target" SHOAL_BUILD_COMMIT="${previous_release:0:8}" CARGO_INCREMENTAL=0 \
    CARGO_PROFILE_DEV_DEBUG=false bash -ec ". deploy/build-env; $3"
  find "$dir/target/$2" -maxdepth 1 -type f -executable -name 'shoal*' -exec cp -t "$dir/bin.new" {} +
  mv "$dir/bin.new" "$dir/bin"
  rm -rf "${dir:?}"/{source,target}
}

# Unpacked, because installing them would start services.
unpack_proxies() {
  unpacked nginx bookworm nginx usr/sbin/nginx -v
  unpacked caddy sid caddy usr/bin/caddy version
}

use_postgres_image() {
  SHOAL_TEST_POSTGRES=$(postgres_image)
  export SHOAL_TEST_POSTGRES
}

use_postgres_18_image() {
  require_micromamba
  SHOAL_TEST_POSTGRES_18=$(postgres_image postgres-18)
  export SHOAL_TEST_POSTGRES_18
}

install_reference() {
  local exports
  exports=$(tests/perf/prepare)
  eval "$exports"
}

use_sshd() {
  [ ! -x /usr/sbin/sshd ] || return 0
  echo "creating /etc/ssh/sshd_not_to_be_run, so that installing openssh-server starts no server on this machine"
  install -D -m 644 /dev/null /etc/ssh/sshd_not_to_be_run
  packages openssh-server
}

require_micromamba() {
  command -v micromamba >/dev/null && return
  echo "could not install this part's tools from conda-forge: put micromamba on PATH (Debian has no package of it)" >&2
  return 1
}

# install_from_conda NAME [PROGRAM]: installs the package, with its program as $SHOAL_CACHE/tools/NAME/bin/PROGRAM.
install_from_conda() {
  [ ! -x "$SHOAL_CACHE/tools/$1/bin/${2:-$1}" ] || return 0
  require_micromamba
  micromamba create -qy -p "$SHOAL_CACHE/tools/$1" -c conda-forge "$1"
}

# run_differential MODULE ARGUMENT...
run_differential() { env -C tests/differential "$SHOAL_TEST_PYTHON" -m "$@"; }

# with_reference cargo_test ARGUMENT...: runs those tests on a new reference engine.
with_reference() {
  python3 tests/differential/with_reference.py bash -euo pipefail -c '. tests/long/cargo.sh; "$@"' with_reference "$@"
}

# run_proxy_script NAME: runs tests/proxy/NAME.py in its own namespaces, with a release build of the proxy alone.
run_proxy_script() {
  local test_host product=(-p shoal-node-ingress-proxy)
  test_host=$(tests/harness/program)
  use_release_build
  "$test_host" isolate -- "$SHOAL_TEST_PYTHON" "$PWD/tests/proxy/$1.py"
}
