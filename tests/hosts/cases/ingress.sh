# shellcheck shell=bash disable=SC2154
# boot: own
# timeout: 1800
# The ingress serves behind firewalld and ufw, and across a restart of the daemon, a package upgrade and a reboot.

# get [ADDRESS]
get() { in_outside curl -fsSL -m "${seconds:-60}" --cacert /var/tmp/root.pem --connect-to "::${1:-198.51.100.1}:" http://web.lan/; }
save_root() { shoal ingress ca >/var/tmp/root.pem; }
is_replaced() { pgrep -x shoal-proxy && [ ! -e "/proc/$1" ]; }
has_stopped() { [ ! -e /run/shoal/ingress ] && ! pgrep -x shoal-proxy; }
# No host name here needs ACME.
enable_ingress() { shoal ingress enable --acme-directory https://127.0.0.1:1/unused "$@"; }

outside
ip address add 2001:db8::1/64 dev uplink nodad
in_outside ip address add 2001:db8::2/64 dev eth0 nodad

case $boot in
1)
  systemctl start firewalld
  firewall-cmd -q --permanent --add-rich-rule='rule port port=81 protocol=tcp accept'
  docker swarm init --advertise-addr 127.0.0.1 --dispatcher-heartbeat 1m >/dev/null
  succeeds "the ingress is enabled" enable_ingress
  docker service create -d --no-resolve-image --name web --stop-signal KILL -l shoal.http.host=web.lan busybox httpd -f -h /www >/dev/null
  await "there is an internal CA" save_root
  await "both ports are open in firewalld" get || return
  succeeds "also for IPv6" get '[2001:db8::1]'
  firewall-cmd -q --reload
  await "and after a reload" get
  pid=$(pgrep -x shoal-proxy)
  has "the proxy is in the containers' scope" /system.slice/shoal- "$(cat "/proc/$pid/cgroup")"

  until [ -e /run/enough ]; do get 198.51.100.1; sleep 0.5; done >/run/responses 2>&1 &
  load=$!
  restart_daemon
  is "it outlives the daemon" "$pid" "$(pgrep -x shoal-proxy)"
  succeeds "the package is upgraded" dpkg -i /opt/hosts/shoal.deb
  await "a new proxy takes over" is_replaced "$pid"
  touch /run/enough
  wait "$load"
  is "none of $(wc -l </run/responses) requests failed" hello "$(sort -u /run/responses)"

  succeeds "the ingress is disabled" shoal ingress disable
  await "the proxy stops" has_stopped
  is "only the administrator's rule is left" 'rule port port="81" protocol="tcp" accept' "$(firewall-cmd --zone=public --list-rich-rules)"
  succeeds "the ingress is enabled again" enable_ingress
  await "and serves" get
  reboot_host
  ;;
2)
  await "it serves after a reboot" get
  is "no unit failed" "" "$(journalctl -q -b -1 -o cat _PID=1 | grep -E 'shoal.*(Failed with result|timed out)')"
  ufw --force enable >/dev/null
  await "both ports are open in ufw" get
  await "also for IPv6" get '[2001:db8::1]'
  has "iptables can list the rules" "--dport 443 -m comment --comment shoal-ingress-443 -j ACCEPT" "$(iptables -S INPUT)"
  succeeds "ufw reloads" ufw reload
  await "they are still open" get
  ufw deny 443/tcp >/dev/null
  seconds=10 fails "a deny closes a port" get
  succeeds "the node leaves" docker swarm leave --force
  succeeds "the proxy has stopped" has_stopped
  lacks "no rule is left" shoal-ingress "$(iptables -S INPUT; ip6tables -S INPUT)"
  is "no cgroup is left" "" "$(find /sys/fs/cgroup -name 'ingress-*')"
  ;;
esac
