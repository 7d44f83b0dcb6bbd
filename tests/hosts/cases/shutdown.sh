# shellcheck shell=bash disable=SC2154
# boot: own
# clock: slow
# A reboot stops containers in parallel, each with its stop signal and timeout, and restart policies bring them back: first with
# a running daemon, then with one that was stopped and has a broken configuration file.
# The clock is slow because an emulated CPU needs most of the 5 s that the limit allows beyond the stop timeout.
stop_timeout=8

is_running() { [ "$(shoal inspect -f '{{.State.Status}}' "$1")" = running ]; }
has_started() { [ "$(shoal logs "$1" | grep -c "$2")" = "$boot" ]; }
await_ready() {
  await "the database runs" has_started db 'Ready to accept connections'
  await "the parent runs" has_started parent ready
}

check_shutdown() {
  at_most "milliseconds for the shutdown" $(((stop_timeout + 5) * 1000)) "$shutdown_ms"
  succeeds "it waited for the stop timeout" test "$shutdown_ms" -ge $((stop_timeout * 1000))
  await_ready
  is "the database logged a clean shutdown" $((boot - 1)) "$(docker logs db | grep -c 'ready to exit, bye bye')"
  is "and kept its key" $((boot - 1)) "$(docker exec db redis-cli get boot)"
  is "the stop signal reached only the first process, with the network still up" $'ready\nhello\nready' "$(docker logs -n 3 parent)"
  await "on-failure starts a container that was killed" is_running stubborn
  is "no policy, no start" "exited 137" "$(docker inspect -f '{{.State.Status}} {{.State.ExitCode}}' plain)"
  is "a container that a user stopped stays so" exited "$(docker inspect -f '{{.State.Status}}' stopped)"
  is "no unit failed" "" "$(journalctl -q -b -1 -o cat _PID=1 | grep -E 'shoal.*(Failed with result|timed out)')"
}

# The link goes down at shutdown as a network manager's would, while the server behind it runs to the very end.
start_network() {
  outside
  systemd-run --quiet --unit uplink --remain-after-exit -p Before=network.target -p Before=network-online.target \
    -p 'ExecStop=/usr/bin/ip link set uplink down' true
  in_outside systemd-run --quiet --scope -p DefaultDependencies=no busybox httpd -p 81 -h /srv/outside
}

case $boot in
1)
  docker run -d --name db --restart always -v db:/data "${debian[@]}" redis-server --dir /data --save '3600 1000' >/dev/null
  docker run -d --name parent --restart unless-stopped --stop-signal USR1 --stop-timeout "$stop_timeout" busybox sh -c '
    sh -c "trap \"echo child signalled\" TERM USR1; while :; do sleep 1000 & wait; done" &
    trap "sleep 2; wget -qO- http://198.51.100.2:81/; exit" USR1; echo ready; wait' >/dev/null
  docker run -d --name stubborn --restart on-failure --stop-timeout "$stop_timeout" busybox sleep 100000 >/dev/null
  docker run -d --name plain --stop-timeout "$stop_timeout" busybox sleep 100000 >/dev/null
  docker run -d --name stopped --restart unless-stopped busybox sleep 100000 >/dev/null
  docker stop -t 0 stopped >/dev/null
  await_ready
  ;;
2)
  check_shutdown
  docker start plain >/dev/null
  docker pause parent >/dev/null
  ;;
3)
  check_shutdown
  return
  ;;
esac

start_network
is "the database stores a key" OK "$(docker exec db redis-cli set boot "$boot")"
if [ "$boot" = 2 ]; then
  systemctl stop shoald.socket shoald.service
  # The link dangles after the reboot, which counts as no file.
  echo '{' >/run/broken.json
  ln -s /run/broken.json /etc/shoal/daemon.json
fi
reboot_host
