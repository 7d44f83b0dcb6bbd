# shellcheck shell=bash
# The steps of ../cluster.py. Node N is nodeN at 192.0.2.N.

# The longest stop timeout, in seconds: that of the service `stubborn`, which ignores its stop signal.
stop_timeout=5

init_cluster() {
  load_images
  succeeds "swarm init" docker swarm init --advertise-addr 192.0.2.1
  # Heartbeats cannot mark a node down within this test: only a node that announces its shutdown goes down.
  succeeds "a long heartbeat period" docker swarm update --dispatcher-heartbeat 10m
}

join_cluster() {
  load_images
  succeeds "$HOSTNAME joins" docker swarm join --advertise-addr "192.0.2.${HOSTNAME#node}" --token "$1" 192.0.2.1:2377
}

create_services() {
  local create=(docker service create --detach --no-resolve-image)
  succeeds "a web service" "${create[@]}" --name web --replicas 3 --publish 8080:80 --stop-signal KILL busybox httpd -f -h /www
  # Without its stop signal, Redis saves nothing.
  succeeds "a database on each node" "${create[@]}" --name db --mode global --mount type=bind,src=/usr,dst=/usr,ro \
    --mount src=db,dst=/data --publish mode=host,published=6379,target=6379 --stop-grace-period "${stop_timeout}s" \
    debian redis-server --dir /data --logfile /data/log --save '3600 1000' --protected-mode no
  succeeds "a service that ignores SIGTERM" "${create[@]}" --name stubborn --mode global --stop-grace-period "${stop_timeout}s" \
    busybox sleep 100000 || return
  await "all services run" converged
}

converged() {
  local replicas
  replicas=$(shoal service ls --format '{{.Name}} {{.Replicas}}' | sort | xargs)
  echo "$replicas"
  [ "$replicas" = "db 3/3 stubborn 3/3 web 3/3" ]
}

web_nodes() { shoal service ps web --filter desired-state=running --format '{{.Node}}'; }
redis() { timeout 20 redis-cli -h "192.0.2.${HOSTNAME#node}" "$@"; }
serves() { [ "$(curl -fsS -m 5 "http://192.0.2.${1#node}:8080/")" = hello ]; }
has_value() { [ "$(redis get key)" = "$HOSTNAME" ]; }
stores_value() { [ "$(redis set key "$HOSTNAME")" = OK ]; }

before_reboot_of() { has "$1 runs a task of web" "$1" "$(web_nodes)"; }
before_reboot() { await "the database of $HOSTNAME stores a key" stores_value; }

after_reboot() {
  local log
  log=$(cat /var/lib/shoal/volumes/db/_data/log)
  has "the database of $HOSTNAME logged a clean shutdown" "ready to exit, bye bye" "$log"
  # The final SIGTERM from systemd to all processes would also end Redis cleanly, but only after the network is gone.
  has "the daemon stopped the containers" "stopped all containers" "$(journalctl -q -b -1 -u shoald -o cat)"
  at_most "milliseconds for the shutdown of $HOSTNAME" $(((stop_timeout + 5) * 1000)) "$1"
  await "the database has its key again" has_value
  await "$HOSTNAME routes to the web service" serves "$HOSTNAME"
}

after_reboot_of() {
  await "all services run again" converged
  # A task that merely failed with the reboot would be replaced on the emptiest node, which is the rebooted one.
  lacks "the tasks of web moved away from $1" "$1" "$(web_nodes)"
  is "all nodes are ready" "Ready Ready Ready" "$(shoal node ls --format '{{.Status}}' | xargs)"
  await "$HOSTNAME routes to the web service" serves "$HOSTNAME"
}
