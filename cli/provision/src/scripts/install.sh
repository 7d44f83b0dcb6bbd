# shellcheck shell=sh
# FORMAT PATH: installs a package. A first installation adds the recommended packages if the host can download them.
# The lines that begin with "shoal-warning:" are shown to the user. tests/packages runs the same cases on this and on deploy/install.sh.
umask 022
package=$2
earlier=$(command -v shoald) || true
is_first() { [ -z "$earlier" ]; }

apt_get() {
  apt-get -q -y -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 -o Acquire::Retries=0 -o Acquire::http::Timeout=15 "$@"
}
apt_install() { apt_get install --no-remove --reinstall --allow-downgrades "$@" "$package"; }

# A new server often runs an update of its own, and apt's timeout does not cover the lock of the lists.
apt_update() {
  for attempt in $(seq 300); do
    if output=$(LC_ALL=C apt_get update 2>&1); then break; fi
    case $output in *'Could not get lock'*) ;; *) break ;; esac
    [ "$attempt" != 1 ] || echo "waiting for another apt-get update"
    sleep 2
  done
  [ -z "$output" ] || printf '%s\n' "$output"
}

# omitted apt-get|dnf|zypper: prints the recommended packages that are not installed.
omitted() {
  if [ "$1" = apt-get ]; then
    for wanted in $(dpkg-query -W -f '${Recommends}' shoal | tr -d ,); do
      [ "$(dpkg-query -W -f '${db:Status-Status}' "$wanted" 2>/dev/null)" = installed ] || printf ' %s' "$wanted"
    done
  else
    rpm -q --recommends shoal | tr -d '()' | while read -r wanted _ condition; do
      if rpm -q --quiet "${condition:-shoal}" && ! rpm -q --quiet "$wanted"; then printf ' %s' "$wanted"; fi
    done
  fi
}

report_omitted() {
  missing=$(omitted "$1")
  [ -z "$missing" ] || echo "shoal-warning: recommended packages were not installed; once the host reaches its mirror, run: $1 install$missing"
}

case $1 in
deb)
  # needrestart would restart other services.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
  # apt refuses to work after dpkg was interrupted. If dpkg is still running, these fail and apt waits for it.
  [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confdef --force-confold --configure -a || true
  case $(dpkg-query -W -f '${Status}' shoal 2>/dev/null) in
  *half-* | *unpacked | *reinstreq*) if dpkg --install "$package"; then report_omitted apt-get; exit; fi ;;
  esac
  if is_first; then
    apt_update
    apt_install || apt_install --no-install-recommends
    report_omitted apt-get
  else
    apt_install --no-install-recommends
  fi
  ;;
rpm)
  # The package has a verified checksum instead of the signature that newer versions of rpm demand.
  { is_first && command -v dnf >/dev/null && dnf -y --setopt=timeout=15 --setopt=retries=1 install "$package"; } ||
    rpm --upgrade --replacepkgs --oldpackage --nosignature "$package"
  if is_first; then report_omitted "$(if command -v zypper >/dev/null; then echo zypper; else echo dnf; fi)"; fi
  ;;
archive)
  tar -xzf "$package" --strip-components 1
  sh ./install.sh
  ;;
esac
