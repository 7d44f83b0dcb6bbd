# shellcheck shell=bash
# The steps of upgrade.py, which run on the laptop.

# shoal_on N ARG...
shoal_on() { shoal -H "ssh://root@node$1" "${@:2}"; }
settings() { shoal_on "$1" info -f '{{.Swarm.Cluster.Spec.Dispatcher.HeartbeatPeriod}} {{json .Swarm.Cluster.Spec.Labels}}'; }
serves() { [ "$(curl -fsS -m 60 "http://192.0.2.$1:8080/")" = hello ]; }
converged() { [ "$(shoal service ls --format '{{.Replicas}}' | sort | xargs)" = "1/1 3/3" ] && serves 1 && serves 2 && serves 3; }

# Includes stopped containers, so that a short-lived replacement shows.
containers() {
  local n
  for n in 1 2 3; do ssh "root@node$n" 'shoal inspect -f "{{.Name}} {{.State.Pid}} {{.State.StartedAt}}" $(shoal ps -aq)'; done | sort
}

# upgrade FOLDER: also saves the output in ./output.
upgrade() { shoal swarm upgrade --from "$1" 2>&1 | tee output; }

form_cluster() {
  local n create=(shoal service create --detach --no-resolve-image --stop-signal KILL)
  # shellcheck disable=SC2086 # a list
  shoal swarm up --from previous $HOSTS && shoal context use swarm || return
  for n in 1 2 3; do
    # Each restart outlasts the default grace period.
    ssh "root@node$n" 'cd /etc/systemd/system && mkdir -p shoald.service.d &&
      printf "[Service]\nExecStartPre=/bin/sleep 6\n" >shoald.service.d/slow.conf &&
      shoal import /opt/hosts/busybox.tar busybox && shoal run -d --name plain --restart always busybox sleep 100000' >/dev/null || return
  done
  succeeds "a web service" "${create[@]}" --name web --replicas 3 --publish 8080:80 busybox httpd -f -h /www
  succeeds "a service with a volume" "${create[@]}" --name db --mount src=db,dst=/data busybox sleep 100000
  await "the services run" converged
  settings 1 >original
}

load() {
  local n
  until [ -e stop ]; do
    for n in 1 2 3; do if serves $n; then echo served; else echo "failed on node$n at $(date +%T)"; fi; done
    sleep 0.5
  done
}

upgrade_under_load() {
  local before version
  before=$(containers)
  load >requests &
  upgrade release || return
  touch stop
  wait
  version=$(dpkg-deb -f release/*.deb Version)
  is "all nodes run this build" 3 "$(shoal node ls | grep -c "Ready.*shoal\.${version%+*}")"
  is "containers before" 7 "$(wc -l <<<"$before")"
  is "no container restarted" "$before" "$(containers)"
  is "all $(wc -l <requests) requests were served" served "$(sort -u requests)"
  is "the heartbeat period is restored" "$(cat original)" "$(settings 1)"
  is "the laptop has only the backup's key" 600 "$(stat -c %a .shoal/backups/*/* | xargs)"
  is "a manager has the backup" 600 "$(ssh root@node1 'stat -c %a /var/lib/shoal-upgrade-backups/*')"
  has "a second run has no work" "Nothing to upgrade" "$(upgrade release)"
}

go_back_and_forth() {
  local before
  before=$(containers)
  upgrade previous || return
  is "the previous package is back" "$(dpkg-deb -f previous/*.deb Version)" "$(ssh root@node1 dpkg-query -W shoal | cut -f 2)"
  await "the services run" converged
  upgrade release || return
  is "no container restarted" "$before" "$(containers)"
}

# broken_release COMMAND: makes ./broken, whose daemon passes the checks before the installation, and then runs COMMAND.
broken_release() {
  mkdir -p broken
  dpkg-deb -R release/*.deb tree
  rm tree/usr/bin/shoal{,-shim,-proxy}
  printf '#!/bin/sh\ncase $* in --version) echo "shoald 9.0.0, commit broken" ;; --validate*) ;; *) %s ;; esac\n' "$1" >tree/usr/bin/shoald
  sed -i 's/^Version: .*/Version: 9.0.0/' tree/DEBIAN/control
  dpkg-deb -Znone --build tree broken/shoal_9.0.0_amd64.deb >/dev/null
  rm -r tree
  (cd broken && sha256sum -- *.deb >SHA256SUMS)
}

stop_at_a_broken_package() {
  local n intact=()
  broken_release 'echo this build is broken; exit 1'
  if upgrade broken; then failed "the broken package was accepted"; fi
  has "the daemon's error is shown" "this build is broken" "$(cat output)"
  has "and the state of the cluster" "2 of 3 managers are up" "$(cat output)"
  for n in 1 2 3; do [[ $(ssh "root@node$n" dpkg-query -W shoal) == *9.0.0 ]] || intact+=("$n"); done
  is "untouched nodes" 2 ${#intact[@]} || return
  succeeds "the cluster accepts a change" shoal_on "${intact[0]}" node update --label-add quorum=yes node1
  is "the cluster's settings are restored" "$(cat original)" "$(settings "${intact[0]}")"
}

repair() {
  upgrade release || return
  has "only the broken node was upgraded" "Upgraded 1 of 3" "$(cat output)"
  await "the services run" converged
}
