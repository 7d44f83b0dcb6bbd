# shellcheck shell=bash disable=SC2154
# systemd runs as the init of a privileged container, as in kind's nodes, and keeps its units below the container's cgroup.

id=$(docker run -d -t --privileged -m 256m -e container=docker --tmpfs /run --tmpfs /tmp --stop-signal RTMIN+3 \
  "${debian[@]}" /sbin/init --unit=basic.target systemd.mask=systemd-sysctl.service)
await "systemd has booted" docker exec "$id" systemctl is-active --quiet basic.target
pid=$(docker inspect -f '{{.State.Pid}}' "$id")
has "its init is below the container's cgroup" "/$id/init.scope" "$(cat "/proc/$pid/cgroup")"
is "its units get limits" 33554432 "$(docker exec "$id" systemd-run --quiet --scope --unit=probe -p MemoryMax=32M \
  cat /sys/fs/cgroup/system.slice/probe.scope/memory.max)"
docker stop -t 100 "$id" >/dev/null
lacks "it shuts down by itself" 137 "$(docker inspect -f '{{.State.ExitCode}}' "$id")"
is "no cgroup is left" "" "$(find /sys/fs/cgroup -name "$id")"
