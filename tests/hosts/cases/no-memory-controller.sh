# shellcheck shell=bash
# Without the memory controller, as on Raspberry Pi OS, memory limits are discarded with a warning and other limits hold.
# kernel: cgroup_disable=memory

warning="Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded."
has "info warns" "No memory limit support" "$(docker info 2>&1)"
has "doctor warns" "the memory controller is missing" "$(shoal doctor 2>&1)"
has "run warns" "$warning" "$(docker run -d --name limited --cgroup-parent /elsewhere -m 64m --memory-reservation 32m \
  --pids-limit 20 busybox sleep 1000 2>&1)"
defer 'docker rm -f limited; rmdir /sys/fs/cgroup/elsewhere'
has "update warns" "$warning" "$(docker update -m 32m --memory-swap 64m limited 2>&1)"
is "the pids limit holds" 20 "$(docker exec limited cat /sys/fs/cgroup/pids.max)"
is "inspect shows no memory limit" 0 "$(docker inspect -f '{{.HostConfig.Memory}}' limited)"
succeeds "stats work" docker stats --no-stream limited

built=$(printf 'FROM busybox\nRUN true\n' | DOCKER_BUILDKIT=0 docker build -m 64m - 2>&1)
has "a build warns" "$warning" "$built"
has "and succeeds" "Successfully built" "$built"

docker swarm init --advertise-addr 127.0.0.1 >/dev/null
defer 'docker swarm leave --force'
docker service create -d --name limited --limit-memory 64m busybox sleep 1000 >/dev/null 2>&1
runs() { docker service ps --format '{{.CurrentState}}' limited | grep -q ^Running; }
await "a service with a memory limit runs" runs
