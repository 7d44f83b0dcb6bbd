# shellcheck shell=sh
# Prints the lines that node/core/provision/src/facts.rs reads; of two with one key, the first counts. It changes nothing.
set +e
exec 2>/dev/null
# The last request of a killed command, such as a join, may still run.
[ ! -e "$REQUEST_LOCK" ] || timeout 120 flock "$REQUEST_LOCK" true
network=$(readlink /proc/self/ns/net)

# is_running PROGRAM: on the host itself, and not in a container or without root.
is_running() {
  # shellcheck disable=SC2013 # these paths have no spaces
  for file in $(grep -lsx "$1" /proc/[0-9]*/comm); do
    [ "$(readlink "${file%comm}ns/net")" = "$network" ] && [ "$(stat -c %u "${file%comm}")" = 0 ] && return
  done
  return 1
}
data_root() { sed -n 's/.*"data-root"[[:space:]]*:[[:space:]]*"\([^"]*\)".*/\1/p' "$1"; }

echo "hostname $(uname -n)"
echo "identity $(cat /proc/sys/kernel/random/boot_id) $network"
echo "system $(uname -s)"
echo "kernel $(uname -r)"
echo "architecture $(uname -m)"
echo "connection $SSH_CONNECTION"
[ -d /run/systemd/system ] && echo systemd
{ [ -d /sys/module/wireguard ] || modprobe --dry-run wireguard >/dev/null; } && echo wireguard
if has ip; then
  ip -o -4 address show up scope global | while read -r _ interface _ address _; do echo "address $interface $address"; done
else
  sed -n '/|--/h; /32 host LOCAL/{g; s/.*-- /address unknown /p;}' /proc/net/fib_trie | sort -u
fi
if [ "$(id -u "$LOGIN_USER")" != 0 ]; then
  case " $(id -Gn "$LOGIN_USER") " in *" docker "*) ;; *) printf 'user-without-access %s\n' "$LOGIN_USER" ;; esac
fi

# The rules that firewall.sh adds last show to which addresses it has opened the ports.
input=$(iptables -w 10 -S INPUT)
uses_iptables() {
  echo firewall iptables
  grep -lx '\*filter' /etc/iptables/rules.v4 /etc/sysconfig/iptables /etc/iptables/iptables.rules | sed 's/^/iptables-file /'
  echo "$input" | grep -q shoal-cluster || echo lacks-iptables-chain
  iptables -w 10 -S shoal-cluster | sed -n 's/.* -s \([0-9.]*\).*/open-to \1/p'
}
if is_running firewalld; then
  echo firewall firewalld
  firewall-cmd --permanent --list-rich-rules | sed -n 's/.*priority="-2377".* address="\([0-9.]*\)".*/open-to \1/p'
elif echo "$input" | grep -qE '^-A INPUT -j (REJECT|DROP)'; then
  # Such a rule also comes before those of ufw.
  uses_iptables
elif grep -qx ENABLED=yes /etc/ufw/ufw.conf && has ufw; then
  echo firewall ufw
  ufw show added | sed -n "s/.* from \([0-9.]*\) .* udp comment 'shoal-cluster'/open-to \1/p"
elif echo "$input" | grep -qx -- '-P INPUT DROP'; then
  uses_iptables
fi

if has apt-get && [ -s /var/lib/dpkg/status ]; then
  echo native-format deb
  state=$(dpkg-query -W -f '${db:Status-Status} ${Version}' shoal)
  case $state in
  '' | not-installed* | config-files*) ;;
  *)
    echo installed-format deb
    echo "package-version ${state#* }"
    case $state in half-* | unpacked*) echo half-installed ;; esac
    ;;
  esac
elif has rpm && { has dnf || has zypper; }; then
  echo native-format rpm
  if version=$(rpm -q --qf '%{VERSION}\n' shoal); then
    echo installed-format rpm
    echo "package-version $version"
  fi
fi
[ -e /usr/local/share/shoal/files ] && echo installed-format archive
[ -e /usr/local/share/shoal/files.new ] && echo installed-format archive && echo half-installed
echo "installed $(shoald --version)"

docker_root=$(data_root /etc/docker/daemon.json)
root=$(data_root /etc/shoal/daemon.json) || root=$docker_root
root=${root:-/var/lib/shoal}
echo "data-root $root"
echo "data-format $(cat "$root/format")"
echo "engine-id $(cat "$root/engine-id")"
[ -e "$root/swarm/state.json" ] && echo swarm-state
is_running shoald && echo running

# After shoal-switch, Docker's units stand for Shoal.
if [ ! -e /etc/systemd/system/docker.service.d/zz-shoal.conf ] && ! systemctl --quiet is-active shoald.socket; then
  is_running dockerd && echo "other-engine Docker is running"
  for unit in docker.service docker.socket; do
    systemctl --quiet is-active $unit && echo "other-engine Docker's $unit is active"
    systemctl --quiet is-enabled $unit && echo "other-engine Docker's $unit is enabled"
  done
  if grep -qE ' 00010000 .* (/var)?/run/docker\.sock$' /proc/net/unix && ! is_running shoald; then
    echo "other-engine another program serves Docker's socket"
  fi
  [ -e "${docker_root:-/var/lib/docker}/swarm/docker-state.json" ] && echo docker-swarm-state
fi
echo "time $(date +%s)"
