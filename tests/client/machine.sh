# shellcheck shell=bash
# `shoal machine` with the stand-in wsl.exe, which keeps its state as files in C:\wsl. No pipe server runs before or after.

check_machine() {
  local -x WSL_STAND_IN_STATE='C:\wsl'
  local release="Ann's release" output
  mkdir wsl "$release"
  (cd "$release" && echo data | tee shoal-1.0-amd64.wsl >shoal_1.0_amd64.deb && sha256sum shoal* >SHA256SUMS)
  fails absent shoal machine status
  fails wslconfig shoal machine start --memory 8g

  touch wsl/{registered,foreign}
  fails 'left alone' shoal machine rm --force
  fails 'left alone' shoal machine start
  rm wsl/{registered,foreign,running}

  # This ends only if the server has not inherited the output.
  output=$(shoal machine start --from "C:\\$release")
  grep npipe:////./pipe/shoal- <<<"$output"
  prints shoal-machine shoal context show
  prints through shoal run --rm busybox echo through
  shoal machine upgrade --from "$release"
  fails shop_data shoal machine rm </dev/null
  shoal machine stop
  prints $'machine stop\n--terminate' grep -oE 'machine stop|--terminate' wsl/calls
  fails stopped shoal machine status
  fails 'shoal machine start' shoal ps

  shoal machine start
  prints running shoal machine status --format '{{.State}}'
  fails '^$' shoal machine shell false
  prints 1 grep -cE '^--(install|unregister)' wsl/calls
  shoal machine rm --force
  test ! -e wsl/registered
  prints default shoal context show
}
