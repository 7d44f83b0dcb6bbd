# shellcheck shell=bash
# The engine with the package's defaults, on a host with systemd, cgroup v2 and AppArmor. selinux-engine.sh runs it with SELinux.
is "systemd is PID 1" systemd "$(cat /proc/1/comm)"
info=$(docker info --format '{{.CgroupVersion}} {{.MemoryLimit}} {{.PidsLimit}} {{.SecurityOptions}}')
has "cgroup v2 with its controllers" "2 true true" "$info"
has "the security module is in use" "name=${security_module:-apparmor}" "$info"
for group in system.slice system.slice/shoald.service; do
  is "the memory of $group is protected" $((128 << 20)) "$(cat "/sys/fs/cgroup/$group/memory.min")"
done
is "the socket belongs to the group docker" "root docker 660" "$(stat -c '%U %G %a' /run/docker.sock)"

is "input, output and exit status" $'hi\n7' "$(echo hi | docker run --rm -i busybox sh -c 'cat; exit 7'; echo $?)"

outside
docker network create app >/dev/null
docker run -d --name web --network app -p 8080:80 -v data:/data -m 64m --cpus 0.5 --pids-limit 50 --cpuset-cpus 0 \
  busybox sh -c 'echo started; echo kept >/data/file; exec httpd -f -h /www' >/dev/null
is "limits are set" "67108864 50000 100000 50 0" \
  "$(docker exec -w /sys/fs/cgroup web cat memory.max cpu.max pids.max cpuset.cpus | xargs)"
docker update -m 96m --memory-swap 96m web >/dev/null
is "stats show an updated limit" 96MiB "$(docker stats --no-stream --format '{{.MemUsage}}' web | sed 's/.* //')"
has "exec is confined" "${confined:-docker-default (enforce)}" "$(docker exec web cat /proc/self/attr/current | tr -d '\0')"
is "exec has a terminal" /dev/pts/0 "$(docker exec -t web tty | tr -d '\r')"
is "a published port, from outside" hello "$(in_outside curl -fsS -m 20 http://198.51.100.1:8080/)"
is "a published port, on loopback" hello "$(curl -fsS -m 20 http://127.0.0.1:8080/)"
is "names, the outside and a shared volume" "hello hello kept" "$(docker run --rm --network app -v data:/data busybox \
  sh -c 'wget -qO- http://web/; wget -qO- http://198.51.100.2/; cat /data/file' | xargs)"
is "the module denies mounts, and the cgroup denies devices" "no-mount no-disk" "$(docker run --rm --cap-add SYS_ADMIN busybox \
  sh -c "mount -t tmpfs x /tmp || echo no-mount; mknod /dev/disk b $(stat -c '%Hr %Lr' /dev/vda); head -c1 /dev/disk || echo no-disk" \
  2>/dev/null | xargs)"

docker run --name greedy -m 16m --memory-swap 16m busybox dd if=/dev/zero of=/dev/null bs=64M count=1
is "the memory limit kills" "137 true" "$(docker inspect -f '{{.State.ExitCode}} {{.State.OOMKilled}}' greedy)"

docker pause web >/dev/null
fails "a paused container does not answer" curl -fsS -m 2 http://127.0.0.1:8080/
docker unpause web >/dev/null

mkdir -p /tmp/context
printf 'FROM busybox\nRUN echo built >/file\n' >/tmp/context/Dockerfile
succeeds "a build" shoal build -q -t built /tmp/context
is "its image runs" built "$(docker run --rm built cat /file)"

state() { docker inspect -f '{{.State.Status}} {{.State.Pid}} {{.State.StartedAt}}' web; }
before=$(state)
systemctl restart shoald
is "a restart of the daemon touches no container" "$before" "$(state)"
kill -9 "$(systemctl show -P MainPID shoald)"
is "nor does a crash" "$before" "$(state)"
systemctl restart shoal-shutdown
is "nor does a restart of shoal-shutdown.service" "$before" "$(state)"
daemon=$(systemctl show -P MainPID shoald)
succeeds "the package is upgraded" dpkg -i /opt/hosts/shoal.deb
fails "which restarts the daemon" kill -0 "$daemon"
is "and touches no container" "$before" "$(state)"
systemctl daemon-reload
is "the limits survive a reload of systemd" 100663296 "$(docker exec web cat /sys/fs/cgroup/memory.max)"
succeeds "the settings are reloaded" systemctl reload shoald
defer 'rm -f /etc/shoal/daemon.json'
echo '{"no-such-option": true}' >/etc/shoal/daemon.json
fails "but not from an invalid file" systemctl reload shoald
rm /etc/shoal/daemon.json
succeeds "which leaves the daemon running" systemctl is-active shoald
is "the log is complete" started "$(docker logs web)"

id=$(docker inspect -f '{{.Id}}' web)
docker rm -f web >/dev/null
is "no cgroup is left" "" "$(find /sys/fs/cgroup -type d -name "*$id*")"
