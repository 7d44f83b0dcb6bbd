# shellcheck shell=sh
# Prepares the root shell of a connection. The other scripts run in its subshells.

# sudo's path lacks /usr/local on some distributions.
export LC_ALL=C PATH="/usr/local/sbin:/usr/local/bin:$PATH:/usr/sbin:/sbin"
export REQUEST_LOCK=/run/shoal-request.lock INSTALL_LOCK=/run/shoal-install.lock INSTALL_LOG=/var/log/shoal-install.log
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS DOCKER_TLS_VERIFY DOCKER_API_VERSION
umask 077
cd / || exit

# Only root can write to these. /tmp is often small, or mounted with noexec.
scratch_parents='/var/cache /opt /usr/local'

die() { printf '%s\n' "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }

# Changes to this connection's temporary directory, in which programs can run.
enter_scratch() {
  for parent in $scratch_parents; do
    scratch=$parent/shoal-ssh.$SESSION_ID
    if [ ! -d "$scratch" ]; then
      # A crash of the host leaves these.
      find "$parent" -maxdepth 1 -name 'shoal-ssh.*' -mtime +0 -exec rm -rf {} + 2>/dev/null || true
      { mkdir "$scratch" && touch "$scratch/test" && chmod +x "$scratch/test"; } 2>/dev/null || continue
    fi
    if "$scratch/test" 2>/dev/null; then cd "$scratch" && return; fi
  done
  die "could not run a program from any of $scratch_parents
fix: free some space in one of them, and mount it writable and without noexec"
}

remove_scratch() { for parent in $scratch_parents; do rm -rf "$parent/shoal-ssh.$SESSION_ID"; done; }
trap remove_scratch EXIT
trap exit HUP PIPE TERM
