# shellcheck shell=sh
# FORMAT PATH: installs a package. A first installation adds the recommended packages if the host can download them.
umask 022
package=$2
is_first() { ! command -v shoald >/dev/null; }

apt_get() {
  apt-get -q -y -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 -o Acquire::Retries=0 -o Acquire::http::Timeout=15 "$@"
}
apt_install() { apt_get install --no-remove --reinstall --allow-downgrades "$@" "$package"; }

case $1 in
deb)
  # needrestart would restart other services.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
  # apt refuses to work after dpkg was interrupted. If dpkg is still running, these fail and apt waits for it.
  [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confdef --force-confold --configure -a || true
  case $(dpkg-query -W -f '${Status}' shoal 2>/dev/null) in
  *half-* | *unpacked | *reinstreq*) if dpkg --install "$package"; then exit; fi ;;
  esac
  if is_first; then
    apt_get update || true
    if apt_install; then exit; fi
  fi
  apt_install --no-install-recommends
  ;;
rpm)
  if is_first && command -v dnf >/dev/null && dnf -y --setopt=timeout=15 --setopt=retries=1 install "$package"; then exit; fi
  rpm --upgrade --replacepkgs --oldpackage "$package"
  ;;
archive)
  tar -xzf "$package" --strip-components 1
  sh ./install.sh
  ;;
esac
