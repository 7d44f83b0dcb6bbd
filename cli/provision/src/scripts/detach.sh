# shellcheck shell=sh
# FORMAT FILE CHECKSUM INSTALLER: starts the installer so that it outlives the connection.
# INSTALL_LOCK is locked while it runs, and contains the checksum once it has succeeded.
exec 9>>"$INSTALL_LOCK"
flock -n 9 || die "another command is installing Shoal on this host"
: >"$INSTALL_LOCK"
enter_scratch
rm -rf unpacked
directory=$(mktemp -d "$PWD.XXXXXX")
mv "$2" "$directory"
# apt reads the file as a user of its own.
chmod -R a+rX "$directory"
cd "$directory" || exit
# shellcheck disable=SC2016 # the inner shell expands these
setsid sh -c 'sh -euc "$4" sh "$1" "$PWD/$2" 9>&- && sync -f /usr/bin && echo "$3" >&9; rm -rf "$5"' sh "$@" "$directory" \
  </dev/null >"$INSTALL_LOG" 2>&1 &
