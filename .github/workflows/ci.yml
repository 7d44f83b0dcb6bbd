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
      - run: .ci/run
