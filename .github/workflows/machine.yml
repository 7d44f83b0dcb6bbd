name: Machine

# Runs `shoal machine` on the real Lima and WSL, with the files of a Release run. While the feature is experimental, a failure here
# does not hold a release back.
on:
  workflow_dispatch:
    inputs:
      run:
        description: ID of a run of the Release workflow
        required: true
  workflow_run:
    workflows: [Release]
    types: [completed]

permissions:
  actions: read
  contents: read

jobs:
  machine:
    if: inputs.run || (github.event.workflow_run.conclusion == 'success' && github.event.workflow_run.head_repository.full_name == github.repository)
    strategy:
      fail-fast: false
      matrix:
        # GitHub's Macs with Apple silicon have no nested virtualization.
        runner: [ubuntu-24.04, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
          run-id: ${{ inputs.run || github.event.workflow_run.id }}
          github-token: ${{ github.token }}
      - if: runner.os == 'macOS'
        run: brew install lima
      - if: runner.os == 'Linux'
        uses: lima-vm/lima-actions/setup@v1
      - if: runner.os != 'Windows'
        run: |
          limactl validate release/shoal-lima.yaml
          sudo sh release/install.sh --client --from release
      - if: runner.os == 'Windows'
        shell: pwsh
        run: |
          wsl --update
          ./release/install.ps1 -From release
          Add-Content $env:GITHUB_PATH "$env:LOCALAPPDATA\Programs\Shoal\bin"
      - run: bash tests/hosts/desktop/real
      - if: failure()
        run: shoal machine shell sh -c 'sudo journalctl -n 300 || journalctl -n 300'
