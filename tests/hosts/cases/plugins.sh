# shellcheck shell=bash disable=SC2154
# boot: own
# A managed volume plugin outlives the daemon, stops after its containers at shutdown and starts before them at boot: first with
# a running daemon, then with one that was stopped.

# The plugin mounts this directory as its volume, so it and the container append to the same file.
store=/var/lib/tiny
last_events() { tail -n "$1" $store/events | paste -sd,; }
has_started() { [ "$(shoal logs writer | grep -c ready)" = "$boot" ]; }
plugin_pid() { pgrep -xf '/bin/busybox sh /main'; }
cgroup_of() { cut -d: -f3 "/proc/$1/cgroup"; }
is_unmounted() { [ "$(last_events 1)" = unmounted ]; }
has_no_shim() { ! pgrep -x shoal-shim; }
has_restarted() { plugin_pid | grep -qvx "$1" && shoal volume ls -q | grep -qx data; }

# busybox cannot listen on a Unix socket, so the plugin takes systemd-socket-activate from the guest's /usr.
write_plugin() {
  mkdir -p "$1/rootfs"
  ln -s usr/bin usr/lib usr/lib64 "$1/rootfs/"
  cat >"$1/config.json" <<END
{
  "entrypoint": ["/bin/busybox", "sh", "/main"],
  "interface": {"socket": "tiny.sock", "types": ["docker.volumedriver/1.0"]},
  "linux": {"capabilities": ["CAP_SYS_ADMIN"]},
  "mounts": [
    {"type": "bind", "source": "/usr", "destination": "/usr", "options": ["rbind", "ro"]},
    {"type": "bind", "source": "$store", "destination": "/store", "options": ["rbind"]}
  ],
  "propagatedmount": "/mnt"
}
END
  cat >"$1/rootfs/main" <<'END'
trap 'echo plugin stopped >>/store/events; exit' TERM
echo plugin started >>/store/events
SYSTEMD_LOG_LEVEL=warning /bin/systemd-socket-activate --inetd --accept -l /run/docker/plugins/tiny.sock /bin/busybox sh /respond &
wait
END
  cat >"$1/rootfs/respond" <<'END'
read -r _ path _ || exit 0
length=0
while IFS=$': \r' read -r header value && [ -n "$header" ]; do
  case $header in [Cc]ontent-[Ll]ength) length=$value ;; esac
done
request=$(head -c "$length")
volume='{"Name": "data", "Mountpoint": "/mnt/data"}'
[ -e /store/created ] || volume=
response='{}'
case ${path#/VolumeDriver.}:$request in
Create:*'"data"'*) : >/store/created ;;
Remove:*'"data"'*) rm /store/created ;;
Get:*'"data"'*) response="{\"Volume\": ${volume:-null}}" ;;
List:*) response="{\"Volumes\": [$volume]}" ;;
Mount:*) mkdir -p /mnt/data && mount -o bind /store /mnt/data && echo mounted >>/store/events && response=$volume ;;
Unmount:*) umount /mnt/data && echo unmounted >>/store/events ;;
esac
printf 'HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s' ${#response} "$response"
END
}

# check_unchanged EVENT PID
check_unchanged() {
  is "after $1 the plugin is enabled" true "$(docker plugin inspect -f '{{.Enabled}}' tiny)"
  is "with the same process" "$2" "$(plugin_pid)"
  docker exec writer sh -c "echo $1 >>/data/events"
  is "and the container writes to its volume" "$1" "$(last_events 1)"
}

# check_reboot EVENTS
check_reboot() {
  await "the container is back" has_started
  is "the order of the shutdown and the boot" "$1" "$(sed "1,/^reboot $((boot - 1))$/d" $store/events | paste -sd,)"
  is "the container has its data" kept "$(docker exec writer cat /data/file)"
  # This case kills the daemon once.
  is "no unit failed" "" "$(journalctl -q -b -1 -o cat _PID=1 | grep -E 'shoal.*(Failed with result|timed out)' |
    sed "1{/^shoald.service: .* 'signal'/d}")"
}

case $boot in
1)
  mkdir $store
  write_plugin /tmp/tiny
  succeeds "the plugin is created" docker plugin create tiny /tmp/tiny
  succeeds "and enabled" docker plugin enable tiny || return
  pid=$(plugin_pid)
  cgroup=$(cgroup_of "$pid")
  has "it is in the containers' scope" /system.slice/shoal- "$cgroup"
  properties=$(systemctl show -p Delegate,Before "$(basename "${cgroup%/*}")")
  has "which is delegated" Delegate=yes "$properties"
  has "and stops after the daemon" shoald.service "$properties"
  has "its cgroup has controllers" memory "$(cat "/sys/fs/cgroup$cgroup/cgroup.controllers")"
  is "it has no AppArmor profile" unconfined "$(cat "/proc/$pid/attr/current")"

  restart_daemon
  succeeds "a volume is created after a restart without containers" docker volume create -d tiny data
  docker run -d --name writer --restart always -v data:/data busybox sh -c '
    trap "sleep 2; echo container stopped >>/data/events; exit" TERM
    echo container started >>/data/events; echo ready; sleep 100000 & wait' >/dev/null
  await "a container uses it" has_started || return
  is "in the same scope" "${cgroup%/*}" "$(dirname "$(cgroup_of "$(docker inspect -f '{{.State.Pid}}' writer)")")"
  docker exec writer sh -c 'echo kept >/data/file'
  is "its writes pass the plugin's mount" kept "$(cat $store/file)"

  restart_daemon
  check_unchanged "a restart" "$pid"
  kill -9 "$(systemctl show -P MainPID shoald)"
  check_unchanged "a crash" "$pid"
  systemctl daemon-reload
  systemctl restart shoal-shutdown
  check_unchanged "a restart of shoal-shutdown.service" "$pid"
  ;;
2)
  check_reboot "container stopped,unmounted,plugin stopped,plugin started,mounted,container started"
  systemctl stop shoald.socket shoald.service
  ;;
3)
  check_reboot "container stopped,plugin stopped,plugin started,mounted,container started"
  id=$(docker plugin inspect -f '{{.ID}}' tiny)
  has "the host has the plugin's mount" "$id" "$(grep '/data ' /proc/self/mountinfo)"
  fails "a plugin in use cannot be disabled" docker plugin disable tiny
  docker rm -f writer >/dev/null
  await "the volume is unmounted" is_unmounted

  pid=$(plugin_pid)
  kill -9 "$pid"
  await "a killed plugin is restarted" has_restarted "$pid"

  succeeds "the volume is removed" docker volume rm data
  succeeds "the plugin is disabled" docker plugin disable tiny
  is "by SIGTERM" "plugin stopped" "$(last_events 1)"
  succeeds "and removed" docker plugin rm tiny
  await "no shim is left" has_no_shim
  is "no cgroup is left" "" "$(find /sys/fs/cgroup -type d -name "*$id*")"
  is "no mount is left" "" "$(grep "${id:0:12}" /proc/self/mountinfo)"
  is "no file is left" "" "$(find /var/lib/shoal/plugins /run/shoal/plugins -name "${id:0:12}*" 2>&1)"
  return
  ;;
esac

echo "reboot $boot" >>$store/events
reboot_host
