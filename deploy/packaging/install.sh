#!/bin/sh
# Installs Shoal, or exchanges an older version for this one: then only the daemon restarts, and containers run on.
#
#   ./install.sh             needs root; puts programs into /usr/local/bin and units into /etc/systemd/system
#   ./install.sh --remove    removes what it installed; images, containers, volumes and settings stay
#
# It leaves a copy of itself in /usr/local/share/shoal, for removing.
set -eu
# free_to_start
# docker_stand_in
# userns_profile

prefix=/usr/local
units=/etc/systemd/system
own=$prefix/share/shoal
die() { echo "install.sh: $*" >&2; exit 1; }
with_systemd() { [ -d /run/systemd/system ]; }

# put MODE FROM TO: exchanged in one step, since the old file may be in use.
put() {
  mkdir -p "${3%/*}"
  install -m "$1" "$2" "$3.new"
  mv -f "$3.new" "$3"
  echo "$3" >>"$own/files.new"
}

add() {
  if [ "$(dpkg-query -W -f '${db:Status-Status}' shoal 2>/dev/null)" = installed ]; then
    die "the package shoal is installed; upgrade that one, or remove it first"
  fi
  cd "$(dirname "$0")"
  [ -d systemd ] || die "run this from the unpacked archive"
  first=yes
  [ ! -e "$own/files" ] || first=no
  mkdir -p "$own" /etc/shoal
  : >"$own/files.new"
  for file in bin/*; do put 755 "$file" "$prefix/$file"; done
  [ ! -d libexec ] || find libexec -type f | while read -r file; do put 755 "$file" "$prefix/$file"; done
  find lib share -type f | while read -r file; do put 644 "$file" "$prefix/$file"; done
  put 755 install.sh "$own/install.sh"
  if with_systemd; then
    find systemd -type f | while read -r file; do put 644 "$file" "$units/${file#*/}"; done
  fi
  # What the older version had and this one has not.
  if [ $first = no ]; then grep -vxFf "$own/files.new" "$own/files" | xargs -r rm -f; fi
  mv -f "$own/files.new" "$own/files"
  add_stand_in "$prefix"
  add_userns_profile "$prefix"
  groupadd --force --system docker

  if ! with_systemd; then
    echo "Installed. There is no systemd here: start $prefix/bin/shoald by your own means."
    return
  fi
  systemctl daemon-reload
  # Earlier starts that failed do not count against the new version.
  systemctl reset-failed shoald.socket shoald.service 2>/dev/null || true
  if [ $first = no ]; then
    systemctl try-restart shoald.service
  elif free_to_start; then
    systemctl enable --quiet shoald.socket shoald.service
    systemctl start shoald.socket
    systemctl restart shoald.service
  fi
}

remove() {
  [ -e "$own/files" ] || die "nothing was installed by this script"
  if with_systemd; then
    systemctl disable --quiet --now shoald.service shoald.socket
    systemctl stop shoal-shutdown.service
  fi
  remove_stand_in "$prefix"
  remove_userns_profile "$prefix"
  report_switch
  xargs rm -f <"$own/files"
  rm -rf "$own" "$prefix/share/doc/shoal"
  rmdir "$prefix/libexec/shoal" "$units/system.slice.d" "$prefix/lib/systemd/system/docker.service.d" 2>/dev/null || true
  if with_systemd; then systemctl daemon-reload; fi
  echo "Images, containers, volumes and the cluster's state stay in /var/lib/shoal, settings in /etc/shoal."
  if grep -qsx shoal-shim /proc/[0-9]*/comm; then
    echo "Containers run on; Shoal finds them again if it is installed again before the host restarts."
  fi
}

[ "$(id -u)" = 0 ] || die "needs root"
case ${1:-} in
'') add ;;
--remove) remove ;;
*) sed -n '4,5p' "$0" >&2; exit 2 ;;
esac
