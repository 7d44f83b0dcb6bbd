# shellcheck shell=bash
# Containers are in delegated scopes, a slice as parent limits them, and limits survive reloads and daemon restarts.

cgroup_of() { cut -d: -f3 "/proc/$(docker inspect -f '{{.State.Pid}}' "$1")/cgroup"; }
limits_of() { (cd "/sys/fs/cgroup$1" && cat memory.max pids.max cpu.max cpuset.cpus | xargs); }
limits=(-m 64m --pids-limit 20 --cpus 0.5 --cpuset-cpus 0)
expected="67108864 20 50000 100000 0"

printf '[Slice]\nMemoryMax=48M\n' >/run/systemd/system/my-apps.slice
defer 'systemctl stop my.slice; rm /run/systemd/system/my-apps.slice'
systemctl daemon-reload
docker run -d --name plain "${limits[@]}" busybox sleep 1000 >/dev/null
docker run -d --name sliced --cgroup-parent my-apps.slice "${limits[@]}" busybox sleep 1000 >/dev/null
plain=$(cgroup_of plain) sliced=$(cgroup_of sliced)
has "the default parent" /system.slice/shoal- "$plain"
has "a slice as parent" /my.slice/my-apps.slice/shoal- "$sliced"
for cgroup in "$plain" "$sliced"; do
  properties=$(systemctl show -p Delegate,Before,ActiveState "$(basename "${cgroup%/*}")")
  has "the scope is active" ActiveState=active "$properties"
  has "it is delegated" Delegate=yes "$properties"
  has "it stops after the daemon" shoald.service "$properties"
done

systemctl stop shoald.service shoald.socket
systemctl daemon-reload
systemctl start shoald
systemctl daemon-reexec
is "limits survive in the default parent" "$expected" "$(limits_of "$plain")"
is "limits survive in a slice" "$expected" "$(limits_of "$sliced")"
docker update --pids-limit 30 plain sliced >/dev/null
is "the new daemon finds both" "30 30" "$(cat "/sys/fs/cgroup$plain/pids.max" "/sys/fs/cgroup$sliced/pids.max" | xargs)"

docker run --rm --cgroup-parent my-apps.slice busybox dd if=/dev/zero of=/dev/null bs=64M count=1
is "the slice's limit holds for a container without one" 137 $?
is "its neighbour survives" true "$(docker inspect -f '{{.State.Running}}' sliced)"

docker rm -f plain sliced >/dev/null
systemctl stop my-apps.slice
has "a stopped slice is started again" /my-apps.slice/ \
  "$(docker run --rm --cgroupns=host --cgroup-parent my-apps.slice busybox cat /proc/self/cgroup)"
is "and is active" active "$(systemctl is-active my-apps.slice)"
has "an invalid name is refused" "invalid slice name" "$(docker create --cgroup-parent a--b.slice busybox true 2>&1)"

configure '{"cgroup-parent": "my-apps.slice"}'
has "the daemon's own setting" /my.slice/my-apps.slice/ "$(docker run --rm --cgroupns=host busybox cat /proc/self/cgroup)"
