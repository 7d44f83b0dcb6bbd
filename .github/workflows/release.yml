name: Release

# A manual run builds and installs a release without publishing it.
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  SHOAL_RELEASE_URL: ${{ github.event_name == 'push' && format('{0}/{1}/releases/download/{2}', github.server_url, github.repository, github.ref_name) || '' }}

defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  client:
    strategy:
      matrix:
        include:
          - { name: darwin-arm64, runner: macos-15, target: aarch64-apple-darwin, program: shoal }
          - { name: darwin-amd64, runner: macos-15, target: x86_64-apple-darwin, program: shoal }
          - { name: windows-amd64, runner: windows-2025, target: x86_64-pc-windows-msvc, program: shoal.exe }
    runs-on: ${{ matrix.runner }}
    env:
      # A fresh Windows lacks the Visual C++ runtime.
      CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
    steps:
      # The program embeds shell scripts for Linux hosts.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --no-self-update --profile minimal --target ${{ matrix.target }}
      - run: cargo +1.100 build --release --locked -p shoal-cli --target ${{ matrix.target }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: target/${{ matrix.target }}/release/${{ matrix.program }}
          if-no-files-found: error

  package:
    needs: client
    runs-on: ubuntu-24.04
    # Programs built on Debian 12 also run on RHEL 9 and Ubuntu 22.04.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag names the version
        if: github.event_name == 'push'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/download-artifact@v8
        with:
          pattern: "{darwin,windows}-*"
          path: target/clients
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends g++-aarch64-linux-gnu
      - run: rustup target add aarch64-unknown-linux-gnu
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: SHOAL_CLIENTS=target/clients deploy/package
        env:
          # A snapshot of Debian from 2026-10-30 keeps what deploy/bundle pins after the mirrors have dropped it.
          SHOAL_SID_SNAPSHOT: ${{ vars.SHOAL_SID_SNAPSHOT }}
      - uses: actions/upload-artifact@v7
        with:
          name: files-packages
          path: target/package

  wsl:
    needs: package
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    container:
      image: debian:13
      options: --privileged
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates mmdebstrap
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: files-packages
          path: release
      - run: |
          deb=$(ls release/shoal_*_${{ matrix.arch }}.deb)
          deploy/machine/wsl-image "$deb" "shoal-$(dpkg-deb -f "$deb" Version)-${{ matrix.arch }}.wsl"
      - uses: actions/upload-artifact@v7
        with:
          name: files-wsl-${{ matrix.arch }}
          path: "*.wsl"
          if-no-files-found: error

  index:
    needs: wsl
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: files-*
          merge-multiple: true
          path: release
      - run: deploy/release-index release && ruby -c release/shoal.rb
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: release

  install:
    needs: index
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
      - if: runner.os != 'Windows'
        run: sudo sh release/install.sh --from release && shoal context ls
      - if: runner.os == 'Windows'
        shell: powershell
        run: |
          ./release/install.ps1 -From release
          shoal context ls

  publish:
    if: github.event_name == 'push'
    needs: [test, install]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
      - run: |
          gh release create "$GITHUB_REF_NAME" release/* --verify-tag --notes-file - <<END
          Install on a Linux server, a Mac, or Windows:

              curl -fsSL $SHOAL_RELEASE_URL/install.sh | sudo sh
              curl -fsSL $SHOAL_RELEASE_URL/install.sh | sh
              irm $SHOAL_RELEASE_URL/install.ps1 | iex

          [Changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)
          END
