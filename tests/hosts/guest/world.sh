# shellcheck shell=bash
# Sourced by cases that need several hosts on one kernel. Host N is at 10.84.0.1N; 1 and 2 are a cluster, and 3 has no daemon.

world=/var/tmp/world
# on N COMMAND...
on() { shoal-test-host exec "$world" "host$1" "${@:2}"; }
# docker_on N ARG...
docker_on() { docker -H "unix://$world/host$1/shoal.sock" "${@:2}"; }
start_daemon() { shoal-test-host start "$world" "host$1" /usr/bin ${daemon_option:+"$daemon_option"}; }

defer "shoal-test-host down $world"
for n in 1 2 3; do
  shoal-test-host up "$world" "host$n" "10.84.0.1$n"
  on "$n" ip route add default via 10.84.0.1
done
for n in 1 2; do
  start_daemon "$n"
  docker_on "$n" import /opt/hosts/busybox.tar busybox >/dev/null
done
# Under emulation, a daemon's restart takes longer than the default heartbeat allows.
docker_on 1 swarm init --advertise-addr 10.84.0.11 --dispatcher-heartbeat 30s >/dev/null
docker_on 2 swarm join --advertise-addr 10.84.0.12 --token "$(docker_on 1 swarm join-token -q worker)" 10.84.0.11:2377 >/dev/null
