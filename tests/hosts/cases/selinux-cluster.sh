# shellcheck shell=bash disable=SC2016,SC2154 source=/dev/null
# Volumes get their SELinux labels after a move and after a standby's promotion. The daemons have the categories of a login.
# debian: trixie
# kernel: security=selinux
# timeout: 2400

. /opt/hosts/selinux.sh
daemon_option=--selinux-enabled . /opt/hosts/world.sh
export DOCKER_HOST=unix://$world/host1/shoal.sock await_seconds=400
nodes=("" "$(docker_on 1 info -f '{{.Swarm.NodeID}}')" "$(docker_on 2 info -f '{{.Swarm.NodeID}}')")
# append HOST WORD: the task on that host adds a line, and prints all of them.
append() {
  docker_on "$1" exec "$(docker_on "$1" ps -q -f name=db)" sh -c \
    "grep -q container_t /proc/1/attr/current && mkdir -p /data/dir && echo $2 >>/data/dir/file && xargs </data/dir/file"
}

shoal node update --availability pause "${nodes[2]}" >/dev/null
shoal service create -d --no-resolve-image --name db --stop-signal KILL --mount src=db,dst=/data busybox sleep 10000 >/dev/null
await "a confined task writes to its volume" append 1 first || return
shoal node update --availability active "${nodes[2]}" >/dev/null
succeeds "it moves" shoal service move db.1 "${nodes[2]}"
is "and writes there" "first moved" "$(append 2 moved)"

shoal service update -d --label-add shoal.volumes.standby=10s db >/dev/null
has_copy() { grep -qs moved "$world"/host1/data/volumes/.standby-*/db/dir/file && shoal service promote --dry-run db; }
await "it has a standby" has_copy || return
# With a healthy owner, the promotion would be another move.
shoal-test-host kill "$world" host2
is_down() { [ "$(shoal node inspect -f '{{.Status.State}}' "${nodes[2]}")" = down ]; }
await "its owner is lost" is_down
succeeds "the standby is promoted" shoal service promote -y db
is "and is writable" "first moved promoted" "$(append 1 promoted)"
no_denials "the cluster"
