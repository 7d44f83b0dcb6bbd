name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  SHOAL_CACHE: /var/tmp/shoal-cache
  SHOAL_ONLINE: 1

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests create containers, cgroups and network namespaces.
    container:
      # A fixed version, because each release of clippy adds warnings.
      image: rust:1.100-bookworm
      options: --privileged --cgroupns=host --volume /tmp --volume /var/tmp
    steps:
      - uses: actions/checkout@v7
      - uses: actions/cache@v6
        with:
          path: ${{ env.SHOAL_CACHE }}/rocksdb-*
          key: rocksdb-${{ hashFiles('Cargo.lock') }}
          restore-keys: rocksdb-
      - run: rustup component add clippy rustfmt
      # Ubuntu restricts the user namespaces that the rootless tests need. A privileged container can change the host's setting.
      - run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # For the Compose that a release carries.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-logs
          path: ${{ env.SHOAL_CACHE }}/runs

  client:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update && rustup default 1.100
      - run: cargo test --locked -p shoal-cli-platform
      - run: cargo build --locked -p shoal-cli
      - run: |
          target/debug/shoal context create test --docker host=tcp://127.0.0.1:2375
          target/debug/shoal context use test
          test "$(target/debug/shoal context show)" = test
