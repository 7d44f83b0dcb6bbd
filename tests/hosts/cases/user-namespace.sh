# shellcheck shell=bash
# The daemon runs as in an unprivileged LXC container: 65,536 shifted ids, its own namespaces and a delegated cgroup.

dir=/var/tmp/lxc
install -d -o 100000 -g 100000 "$dir"
defer "systemctl stop lxc.service; rm -rf $dir"
cat >"$dir/start" <<'END'
set -e
unit=/sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)
mkdir "$unit"/{monitor,payload}
echo $$ >"$unit/monitor/cgroup.procs"
echo '+memory +pids +cpu' >"$unit/cgroup.subtree_control"
chown 100000:100000 "$unit/payload" "$unit"/payload/cgroup.{procs,subtree_control,threads}
setpriv --reuid 100000 --regid 100000 --clear-groups unshare --user sh -c '
  until grep -q . /proc/self/uid_map; do sleep 0.2; done
  exec unshare --mount --net --uts --ipc --cgroup sh -ec "
    mount -t sysfs sysfs /sys; mount -t cgroup2 cgroup2 /sys/fs/cgroup; mount -t tmpfs tmpfs /run; ip link set lo up
    exec shoald --config-file $0/daemon.json --data-root $0/data -H unix://$0/shoal.sock"' "$1" &
until [ "$(readlink /proc/$!/ns/user)" != "$(readlink /proc/$$/ns/user)" ]; do sleep 0.2; done
echo $! >"$unit/payload/cgroup.procs"
echo '0 100000 65536' >/proc/$!/gid_map
echo '0 100000 65536' >/proc/$!/uid_map
wait
END
echo '{}' >"$dir/daemon.json"
systemd-run --quiet --collect --unit=lxc -p Delegate=yes -p KillSignal=KILL bash "$dir/start" "$dir"
inner() { docker -H "unix://$dir/shoal.sock" "$@"; }
await "the daemon answers" inner version
has "a controller that was not delegated is missing" "No cpuset support" "$(inner info 2>&1)"
inner import /opt/hosts/busybox.tar busybox >/dev/null

is "a container runs with a limit" 33554432 "$(inner run --rm -m 32m busybox cat /sys/fs/cgroup/memory.max)"
is "a privileged one has devices" 3 "$(inner run --rm --privileged --oom-score-adj -500 busybox sh -c 'head -c 3 /dev/zero | wc -c')"
inner run -d --name changed --cgroupns host busybox sh -c 'rm -r /www; mkdir /www; touch /www/new; sleep 1000' >/dev/null
await "exec works" inner exec changed test -e /www/new
inner commit changed opaque >/dev/null
inner save -o "$dir/opaque.tar" opaque
inner rmi opaque >/dev/null
inner load -q -i "$dir/opaque.tar" >/dev/null
is "an opaque directory is unpacked" new "$(inner run --rm opaque ls /www)"
