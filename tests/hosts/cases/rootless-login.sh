# shellcheck shell=bash
# boot: own
# timeout: 1200
# Plain shoald in an ssh login, with Debian 12's pasta under its AppArmor profile.
# shellcheck source=/dev/null
. /opt/hosts/login.sh
add_user
has "without a login, the fix is named" enable-linger "$(setpriv --reuid ann --regid ann --clear-groups --reset-env shoald 2>&1)"
log_in

runtime=/run/user/$(id -u ann)
start() {
  as_ann 'setsid -f shoald >>log 2>&1'
  await "$1" shoal -H "unix://$runtime/shoal/docker.sock" version || { cat ~ann/log; exit; }
}
served() { in_outside timeout 20 busybox wget -qO- http://198.51.100.1:8080/hostname; }
reaches_outside() { as_ann 'shoal exec web timeout 20 wget -qO- http://198.51.100.2'; }

start "the daemon starts without a network"
outside
mkdir /srv/later
mount -t tmpfs tmpfs /srv/later
succeeds "import" as_ann 'shoal import /opt/hosts/busybox.tar busybox'
succeeds "run" as_ann "shoal run -d --name web -m 64m -p 8080:80 -v /srv/later:/later -v data:/data --stop-signal USR1 --stop-timeout 60 busybox \
  sh -c 'chown 70:70 /data; touch /data/file; httpd -h /etc; trap \"sleep 2; touch /later/stopped; exit\" USR1; sleep 9999 & wait'"
is "the limit applies" 67108864 "$(as_ann 'shoal exec web cat /sys/fs/cgroup/memory.max')"
await "the port is published" served
await "the container reaches another host" reaches_outside

kill -KILL "$(cat "$runtime/shoald.pid")"
succeeds "the port outlives the daemon" served
pkill -KILL -u ann -x shoal-holder
start "the daemon starts without its holder"
await "the port returns" served
await "and so does the way out" reaches_outside

# With this priority, the daemon starts systemctl while systemd is still signalling its scope.
chrt --all-tasks --fifo --pid 1 "$(cat "$runtime/shoald.pid")"
systemctl stop "user@$(id -u ann).service"
succeeds "the container got its stop signal, and saw a later mount" test -e /srv/later/stopped
succeeds "the manual's command deletes the data" as_ann 'unshare --map-auto --map-root-user rm -rf ~/.local/share/shoal'
