# shellcheck shell=bash
# Metrics and history on cgroup v2, and the discovery socket, users and the audit log under the packaged unit.

metric() { curl -fsS http://127.0.0.1:9323/metrics | awk -v name="$1{" -v container="name=\"$2\"" \
  'index($0, name) == 1 && index($0, container) { sum += $NF } END { printf "%d", sum }'; }
reaches() { [ "$(metric "$1" "$2")" -ge "$3" ]; }
has_history() { curl -fsS --unix-socket /var/run/docker.sock "http://shoal/shoal/history?container=$1" |
  jq -e '.Containers[0].Memory | map(select(. > 0)) | length > 0'; }

configure '{"metrics-addr": "127.0.0.1:9323"}'
defer 'systemctl stop monitored.slice'
work='dd if=/dev/zero of=/file bs=1M count=4 conv=fsync; while :; do :; done'
docker run -d --name plain -m 64m --cpus 0.1 busybox sh -c "$work" >/dev/null
docker run -d --name sliced --cgroup-parent monitored.slice busybox sleep 1000 >/dev/null
await "CPU time" reaches container_cpu_usage_seconds_total plain 1
await "throttling" reaches container_cpu_cfs_throttled_periods_total plain 1
await "written bytes" reaches container_fs_writes_bytes_total plain 4000000
await "memory" reaches container_memory_working_set_bytes plain 4096
await "memory in a slice" reaches container_memory_working_set_bytes sliced 4096
is "the memory limit" 67108864 "$(metric container_spec_memory_limit_bytes plain)"
await "history" has_history "$(docker inspect -f '{{.Id}}' plain)"

discovery=(docker -H unix:///run/shoal-discovery/docker.sock)
has "the discovery socket lists containers" sliced "$("${discovery[@]}" ps)"
fails "and stops none" "${discovery[@]}" stop sliced

defer 'shoal user rm ann; docker context rm -f ann'
shoal user add ann --role viewer --host localhost | docker context import ann - >/dev/null
restart_daemon
await "a user connects after a restart" docker --context ann ps
fails "a viewer stops nothing" docker --context ann stop sliced
has "the refusal is audited" ann "$(shoal audit --outcome refused)"
