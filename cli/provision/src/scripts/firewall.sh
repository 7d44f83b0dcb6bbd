# shellcheck shell=sh
# FIREWALL TCP_PORT UDP_PORTS update ADDED REMOVED KEPT IPTABLES_FILE: changes to which addresses the ports are open, also after a reboot.
# FIREWALL TCP_PORT UDP_PORTS probe ADDRESSES LIFELINE: opens them while the link LIFELINE resolves, for ten minutes at most.
# Commas separate ports, and spaces addresses. No firewall is reloaded, because that drops other programs' rules.
firewall=$1 tcp=$2 udp=$3 action=$4
shift 4

# chain NAME ADDRESSES: prints it in the format of iptables-restore.
chain() {
  echo ":$1 - [0:0]"
  for address in $2; do
    echo "-A $1 -s $address -p tcp -m tcp --dport $tcp -j ACCEPT"
    echo "-A $1 -s $address -p udp -m multiport --dports $udp -j ACCEPT"
  done
}

load_chain() {
  printf '*filter\n%s\nCOMMIT\n' "$(chain "$@")" | iptables-restore -w 30 --noflush
  iptables -w 30 -C INPUT -j "$1" 2>/dev/null || iptables -w 30 -I INPUT -j "$1"
}

# save_chain FILE ADDRESSES. iptables-save would also store the temporary rules of other programs.
save_chain() {
  cp -p "$1" "$1.shoal"
  {
    sed '/shoal-cluster/d; /^\*filter$/q' "$1"
    chain shoal-cluster "$2"
    echo '-A INPUT -j shoal-cluster'
    sed -n '/shoal-cluster/d; /^\*filter$/,$p' "$1" | sed 1d
  } >"$1.shoal"
  iptables-restore -w 30 --test "$1.shoal" || { rm "$1.shoal"; die "fix: correct $1, until 'iptables-restore --test $1' accepts it"; }
  sync "$1.shoal"
  mv "$1.shoal" "$1"
}

# rich_rules add|remove PRIORITY ADDRESSES [OPTION]: in each zone by which a node's packets may arrive.
rich_rules() {
  verb=$1 priority=$2 addresses=$3
  shift 3
  [ -n "$addresses" ] || return 0
  for address in $addresses; do
    rule="--$verb-rich-rule=rule priority=$priority family=ipv4 source address=$address port"
    set -- "$@" "$rule port=$tcp protocol=tcp accept"
    for port in $(echo "$udp" | tr , ' '); do set -- "$@" "$rule port=$port protocol=udp accept"; done
  done
  default=$(firewall-cmd --get-default-zone)
  for zone in $(firewall-cmd --get-active-zones | cut -d ' ' -f 1 | grep -vx -e trusted -e "$default" || true) "$default"; do
    firewall-cmd --zone="$zone" "$@"
  done
}

# ufw_rules prepend|delete ADDRESSES
ufw_rules() {
  for address in $2; do
    ufw "$1" allow from "$address" to any port "$tcp" proto tcp comment shoal-cluster
    ufw "$1" allow from "$address" to any port "$udp" proto udp comment shoal-cluster
  done
}

end_probe() {
  # With a redirection of the call, dash would keep copies of the pipes open, and the caller would wait for them.
  exec </dev/null >/dev/null 2>&1
  set +e
  trap '' HUP TERM
  for _ in $(seq 6000); do
    [ -e "$2" ] || break
    sleep 0.1
  done
  if [ "$firewall" = firewalld ]; then
    rich_rules remove "$temporary_priority" "$1"
  else
    iptables -w 30 -D INPUT -j "$temporary_chain"
    iptables -w 30 -F "$temporary_chain"
    iptables -w 30 -X "$temporary_chain"
  fi
}

case $action-$firewall in
probe-*)
  # Each of the two lifelines has its own rules.
  temporary_chain=${2##*/} temporary_priority=-2378
  [ "$temporary_chain" = shoal-probe ] || temporary_priority=-2379
  [ -L "$2" ] || ln -s "/proc/$$" "$2"
  exec 9>"$2.firewall"
  flock 9
  end_probe "$@" &
  if [ "$firewall" = firewalld ]; then rich_rules add "$temporary_priority" "$1"; else load_chain "$temporary_chain" "$1"; fi
  ;;
update-ufw)
  ufw_rules prepend "$1"
  ufw_rules delete "$2"
  ;;
update-firewalld)
  rich_rules add -2377 "$1"
  rich_rules add -2377 "$1" --permanent
  rich_rules remove -2377 "$2"
  rich_rules remove -2377 "$2" --permanent
  ;;
update-iptables)
  [ -z "$4" ] || save_chain "$(readlink -f "$4")" "$3 $1"
  load_chain shoal-cluster "$3 $1"
  ;;
esac
