#!/bin/sh
# Turns Debian 13 into the guest of `shoal machine`, and runs the engine there. It is installed as /usr/local/sbin/shoal-machine.
#
#   shoal-machine install [SHA256] <DEB    installs or upgrades Shoal, and starts the engine
#   shoal-machine start                    starts the engine, or explains why it cannot run
#   shoal-machine stop                     stops the engine and all containers
#
# The other commands are for systemd, Lima and the CLI. Released clients and templates call them, so they must keep working.
# Lima expands this file as a Go template: it must not contain two opening braces in a row.
set -eu
export DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin
self=/usr/local/sbin/shoal-machine
packaged=/usr/share/shoal/machine-guest
units=/etc/systemd/system
run=/run/shoal-machine
# Exists once the engine has run. An empty data root is a fault from then on.
used=/var/lib/shoal-machine-used

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

is_wsl() { [ -e /etc/wsl-distribution.conf ]; }

installed_version() { dpkg-query -W -f '${db:Status-Status} ${Version}\n' shoal 2>/dev/null | sed -n 's/^installed //p'; }

apt_install() { apt-get -qq -o DPkg::Lock::Timeout=600 install --no-install-recommends "$@" >/dev/null; }

install_packages() {
  set -- ca-certificates git iproute2 nftables qemu-user qemu-user-binfmt
  [ "$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>/dev/null | grep -cx installed)" != $# ] || return 0
  # Only the emulators for platforms that images are published for.
  {
    printf 'path-exclude=%s\n' '/usr/bin/qemu-*' '/usr/lib/binfmt.d/qemu-*'
    for name in aarch64 arm i386 ppc64le riscv64 s390x x86_64; do
      printf 'path-include=%s\n' "/usr/bin/qemu-$name" "/usr/lib/binfmt.d/qemu-$name.conf"
    done
  } >/etc/dpkg/dpkg.cfg.d/shoal-machine
  # Completes an interrupted installation.
  dpkg --configure -a >&2 || true
  apt-get -qq update || true
  apt_install "$@" || fail "could not install $* from Debian: check the network, and repeat the command"
}

# write FILE LINE...: a crash must not leave a partial unit, which would start the engine without its checks.
write() {
  file=$1
  shift
  [ "$(cat "$file" 2>/dev/null)" != "$(printf '%s\n' "$@")" ] || return 0
  mkdir -p "${file%/*}"
  printf '%s\n' "$@" >"$file.new"
  sync "$file.new"
  mv "$file.new" "$file"
  sync "${file%/*}"
  changed=yes
}

configure() {
  changed='' condition=''
  if ! is_wsl; then
    # Lima mounts the data disk after multi-user.target, so a unit that waited for the disk would block the boot.
    condition=ConditionPathExists=$run/disk
    write $units/shoald.socket.d/machine.conf '[Unit]' "$condition" '[Socket]' "SocketUser=$(cat $run/user)"
  fi
  # Lima puts the host's proxies into /etc/environment.
  write $units/shoald.service.d/machine.conf '[Unit]' "$condition" StartLimitIntervalSec=0 \
    '[Service]' EnvironmentFile=-/etc/environment ExecStart= "ExecStart=$self daemon"
  write $units/containers.slice '[Unit]' 'Description=Containers, limited so that the machine stays responsive' '[Slice]' MemoryMax=85%
  if [ -n "$changed" ] && [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
}

# provision_lima USER DISK: runs at every boot.
provision_lima() {
  mkdir -p $run
  echo "$1" >$run/user
  echo "$LIMA_CIDATA_SLIRP_GATEWAY" >$run/gateway
  count=$LIMA_CIDATA_MOUNTS
  for index in $(seq 0 $((count - 1))); do printenv "LIMA_CIDATA_MOUNTS_${index}_MOUNTPOINT"; done >$run/shares
  configure
  echo "/mnt/lima-$2" >$run/disk
  [ -z "$(installed_version)" ] || systemctl start --no-block shoald.socket shoald.service
}

# Runs once, when the .wsl file is made.
provision_wsl() {
  write /etc/wsl-distribution.conf '[oobe]' defaultName=shoal
  write /etc/wsl.conf '[boot]' systemd=true '[automount]' options=metadata '[interop]' appendWindowsPath=false
  # WSL does the work of these itself, and all distributions share one network and firewall.
  for unit in systemd-resolved.service systemd-networkd.service nftables.service console-getty.service getty@tty1.service tmp.mount \
    systemd-tmpfiles-setup.service systemd-tmpfiles-clean.service systemd-tmpfiles-clean.timer \
    systemd-tmpfiles-setup-dev.service systemd-tmpfiles-setup-dev-early.service; do
    ln -sf /dev/null "$units/$unit"
  done
  configure
}

data_root() { if is_wsl; then echo /var/lib/shoal; else echo "$(cat $run/disk)/shoal"; fi; }

shares() { if is_wsl; then findmnt -rno TARGET | grep -x '/mnt/[a-z]' | sort -u; else cat $run/shares; fi; }

check_provisioned() {
  is_wsl || [ -s $run/disk ] || fail "Lima has not provisioned the machine: see /var/log/cloud-init-output.log in \`shoal machine shell\`"
}

check_data() {
  is_wsl || mountpoint -q "$(cat $run/disk)" ||
    fail "the data disk is not mounted at $(cat $run/disk): see /var/log/cloud-init-output.log in \`shoal machine shell\`"
  [ ! -e $used ] || [ -e "$(data_root)/engine-id" ] ||
    fail "the engine's data is missing from $(data_root): restore it, or to start empty delete $used in \`shoal machine shell\`"
}

# A container that restarted now would get an empty folder instead of the user's.
check_shares() {
  ! is_wsl || [ -n "$(shares)" ] || fail "no Windows drive is mounted in /mnt: check [automount] in /etc/wsl.conf"
  shares | while IFS= read -r share; do
    mountpoint -q "$share" || fail "the shared folder $share is not mounted: restart the machine, or remove the folder with \`limactl edit\`"
  done
}

# default_route FIELD
default_route() { ip -4 route show default | sed -n "1s/.* $1 \([^ ]*\).*/\1/p"; }

host_address() {
  if ! is_wsl; then
    cat $run/gateway
  # In WSL's mirrored mode the gateway is the network's router, not Windows.
  elif [ ! -e /sys/class/net/loopback0 ]; then
    default_route via
  fi
}

# The daemon refuses an option that is both a flag and in its file.
is_configured() { grep -qs "\"$1" /etc/shoal/daemon.json; }

run_daemon() {
  check_data
  check_shares
  set -- -H fd:// --data-root "$(data_root)"
  if is_wsl; then
    set -- "$@" --windows-drives /mnt
    # WSL's own subnet can move within the usual pools, onto a network that containers already have.
    is_configured default-address-pools || set -- "$@" --default-address-pool base=10.199.0.0/16,size=24
  fi
  is_configured shared-folders || while IFS= read -r share; do
    [ -z "$share" ] || set -- "$@" --shared-folder "$share"
  done <<END
$(shares)
END
  is_configured cgroup-parent || set -- "$@" --cgroup-parent containers.slice
  # WSL has several addresses, among which `swarm init` would not choose. A node follows its interface to a new address.
  interface=$(default_route dev)
  is_configured swarm-default-advertise-addr || set -- "$@" --swarm-default-advertise-addr "${interface:-lo}"
  address=$(host_address)
  if [ -n "$address" ] || is_configured host-gateway-ip; then
    is_configured host-gateway-ip || set -- "$@" --host-gateway-ip "$address"
    is_configured host-gateway-names || set -- "$@" --host-gateway-name host.docker.internal
  fi
  exec shoald "$@"
}

# retry COMMAND...: for a minute.
retry() {
  for _ in $(seq 60); do
    if ("$@") >/dev/null 2>&1; then return; fi
    sleep 1
  done
  "$@"
}

start_engine() {
  retry check_provisioned
  retry systemctl show --property Version
  configure
  check_data
  retry check_shares
  if ! systemctl --quiet start shoald.socket shoald.service; then
    log=$(journalctl -qb -o cat -n 5 -t shoald | uniq)
    printf '%s\n' "$log" >&2
    case $log in *'kernel module'*) ! is_wsl || fail "WSL's kernel is too old: run \`wsl --update\`, then \`wsl --shutdown\`" ;; esac
    fail "the engine did not start: see \`journalctl -u shoald\` in \`shoal machine shell\`"
  fi
  touch $used
}

# Lima and WSL cut a shutdown short, and Lima first removes the shared folders, so the containers are stopped beforehand.
stop_engine() {
  if command -v shoald >/dev/null; then
    systemctl --quiet stop shoald.socket shoald.service
    shoald --stop-containers
  fi
  sync
  is_wsl || return 0
  # The kernel outlives this distribution, and the rules would keep redirecting published ports in the others.
  if id=$(head -c 8 "$(data_root)/engine-id" 2>/dev/null); then
    nft list tables | sed -n "/ shoal-$id/s/^/delete /p" | nft -f - || true
  fi
  pkill --pidfile $run/holder -x cat 2>/dev/null || true
}

install_shoal() {
  [ ! -t 0 ] || fail "usage: shoal-machine install [SHA256] <DEB"
  retry check_provisioned
  scratch=$(mktemp -d /var/tmp/shoal.XXXXXX)
  trap 'rm -rf "$scratch"' EXIT
  trap 'exit 1' HUP INT PIPE TERM
  deb=$scratch/shoal.deb
  cat >"$deb"
  [ -z "${1:-}" ] || [ "$(sha256sum <"$deb")" = "$1  -" ] || fail "the package was damaged on its way into the machine: repeat the command"
  { dpkg-deb -x "$deb" "$scratch/files" && "$scratch/files/usr/bin/shoald" --version >/dev/null; } ||
    fail "the package's shoald does not run in this machine; nothing was changed"
  [ -e "$scratch/files$packaged" ] || fail "this version of Shoal is too old for a machine; nothing was changed"
  old=$(installed_version) new=$(dpkg-deb -f "$deb" Version)
  # Going back stays possible after an upgrade whose engine does not start.
  if dpkg --compare-versions "${new%%+*}" lt "${old%%+*}" && systemctl --quiet is-active shoald.service; then
    fail "the package's version $new is older than the running $old; nothing was changed"
  fi
  install_packages
  # Unlike dpkg, apt waits for Debian's automatic updates and installs new dependencies.
  dpkg -i "$deb" >/dev/null || apt_install --reinstall --allow-downgrades "$deb"
  [ ! -d /run/systemd/system ] || $self start
}

[ "$(id -u)" = 0 ] || fail "shoal-machine must run as root"
# The package has its own copy of this script, which upgrades keep current. Repairing an installation must not depend on it.
case ${1:-} in
  install | installed) ;;
  *) if [ "$0" != $packaged ] && [ -s $packaged ]; then exec sh $packaged "$@"; fi ;;
esac
case ${1:-} in
  packages) install_packages ;;
  lima) provision_lima "$2" "$3" ;;
  wsl) provision_wsl ;;
  install) install_shoal "${2:-}" ;;
  installed) echo "shoal-machine $(dpkg --print-architecture) $(installed_version)" ;;
  daemon) run_daemon ;;
  start) start_engine ;;
  stop) stop_engine ;;
  volumes) exec timeout 20 shoal -H unix:///run/docker.sock volume ls --quiet ;;
  # WSL stops a distribution to which no Windows program is attached.
  hold) mkdir -p $run && echo $$ >$run/holder && exec cat ;;
  *) fail "$(sed -n '4,6s/^# *//p' "$0")" ;;
esac
