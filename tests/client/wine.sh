# shellcheck shell=bash
# Sourced in a test host's network: a private Windows under wine, with the programs of C:\bin in its PATH.

# start_wine DIRECTORY: sets $drive to the folder of C:. End it with `wineserver -k`.
start_wine() {
  export HOME=$1 TMPDIR=$1 WINEPREFIX=$1/wine WINEPATH='C:\bin' WINEDEBUG=-all LC_ALL=C.UTF-8
  export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe='
  unset DISPLAY WAYLAND_DISPLAY "${!DOCKER_@}"
  drive=$WINEPREFIX/drive_c
  mkdir -p "$WINEPREFIX"
  # Wine's services would otherwise start for each command, and keep its output open.
  { wineserver -p && wine wineboot --init; } </dev/null &>"$1/wine.log"
  mkdir -p "$drive/bin"
  # Rust's standard library needs this DLL, which wine 8 lacks.
  local library=$drive/windows/system32/bcryptprimitives.dll
  [ -e "$library" ] || x86_64-w64-mingw32-gcc -shared -o "$library" -x c - -ladvapi32 <<'END'
char SystemFunction036(void *, unsigned);
int ProcessPrng(void *buffer, unsigned long long length) { return SystemFunction036(buffer, length); }
END
}
