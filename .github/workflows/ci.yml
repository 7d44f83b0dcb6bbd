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
      image: rust:1.95-bookworm
      options: --privileged --cgroupns=host --volume /tmp --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: ${{ env.SHOAL_CACHE }}/rocksdb-*
          key: rocksdb-${{ hashFiles('Cargo.lock') }}
          restore-keys: rocksdb-
      - uses: actions/cache@v4
        with:
          path: ${{ env.SHOAL_CACHE }}/tools/cargo-*
          key: cargo-tools-${{ hashFiles('tests/run', 'tests/dependencies') }}
      - run: rustup component add clippy rustfmt
      - run: rustup target add aarch64-apple-darwin x86_64-pc-windows-msvc
      - run: .ci/run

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
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 --profile minimal --no-self-update && rustup default 1.95
      - run: cargo test --locked -p shoal-cli-platform
      - run: cargo build --locked -p shoal-cli
      - run: |
          target/debug/shoal context create test --docker host=tcp://127.0.0.1:2375
          target/debug/shoal context use test
          test "$(target/debug/shoal context show)" = test
