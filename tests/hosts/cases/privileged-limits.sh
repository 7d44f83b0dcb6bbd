# shellcheck shell=bash
# A privileged container that rearranges its cgroups keeps its limits, and exec and health checks still reach it.

nest='cd /sys/fs/cgroup && mkdir init && echo $$ >init/cgroup.procs &&
  until echo "+memory +pids" >cgroup.subtree_control; do sleep 1; done && touch /nested && exec sleep 1000'
id=$(docker run -d --privileged -m 64m --health-cmd 'test -e /nested' --health-interval 3s busybox sh -c "$nest")
healthy() { [ "$(docker inspect -f '{{.State.Health.Status}}' "$id")" = healthy ]; }
await "the health check runs in nested cgroups" healthy

read -r mode pid < <(docker inspect -f '{{.HostConfig.CgroupnsMode}} {{.State.Pid}}' "$id")
is "the cgroup namespace" private "$mode"
cgroup=$(cut -d: -f3 "/proc/$pid/cgroup")
has "the process is below the container's cgroup" "/$id/init" "$cgroup"
is "the limit holds" 67108864 "$(cat "/sys/fs/cgroup${cgroup%/init}/memory.max")"
fails "the host's tree is untouched" test -d /sys/fs/cgroup/init
is "exec joins the first process" 0::/init "$(docker exec "$id" cat /proc/self/cgroup)"
docker exec "$id" dd if=/dev/zero of=/dev/null bs=128M count=1
is "an exec above the limit is killed" 137 $?
is "the kill is reported" "true true" "$(docker inspect -f '{{.State.Running}} {{.State.OOMKilled}}' "$id")"
docker rm -f "$id" >/dev/null
fails "nested cgroups are removed" test -d "/sys/fs/cgroup${cgroup%/init}"

options=$(findmnt -no FS-OPTIONS /sys/fs/cgroup)
succeeds "the host's cgroup namespace" docker run --rm --cgroupns=host busybox test -d /sys/fs/cgroup/system.slice
is "the host's mount options stay" "$options" "$(findmnt -no FS-OPTIONS /sys/fs/cgroup)"
