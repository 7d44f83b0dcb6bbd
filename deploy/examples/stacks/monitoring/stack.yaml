# An application, an agent on every node that probes it, and a collector that finds the agents by DNS.
version: "3.9"

x-server: &server
  image: ${IMAGE:-busybox:1.37}
  init: true
  command: httpd -f -h /srv

x-update: &update
  failure_action: rollback
  monitor: ${MONITOR:-5s}

services:
  app:
    <<: *server
    command: sh -c 'hostname > /tmp/index.html && exec httpd -f -h /tmp'
    deploy:
      replicas: 2
      update_config: *update

  agent:
    <<: *server
    environment:
      NODE: "{{.Node.Hostname}}"
      RELEASE: ${RELEASE:-1}
    configs:
      - {source: metrics, target: /srv/cgi-bin/index.cgi, mode: 0555}
    deploy:
      mode: global
      resources:
        reservations: {memory: 16M}
      update_config: *update
      rollback_config: {parallelism: 0, monitor: "${MONITOR:-5s}"}

  collector:
    <<: *server
    ports: ["9090:80"]
    configs:
      - {source: collect, target: /srv/cgi-bin/index.cgi, mode: 0555}
    deploy:
      placement:
        constraints: [node.role == manager]
      update_config: *update

configs:
  collect: {file: ./collect.cgi}
  metrics: {file: ./metrics.cgi}
