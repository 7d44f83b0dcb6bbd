# A web application with a database, a cache, a worker and two secrets.
version: "3.9"

x-base: &base
  image: ${IMAGE:-busybox:1.37}
  init: true
  networks: [backend]

x-update: &update
  failure_action: rollback
  monitor: ${MONITOR:-5s}

x-store: &store
  <<: *base
  command: httpd -f -h /srv
  configs:
    - {source: store, target: /srv/cgi-bin/store, mode: 0555}
  deploy:
    update_config: *update

services:
  front:
    <<: *base
    command: httpd -f -h /srv
    environment:
      RELEASE: ${RELEASE:-1}
    ports: ["8080:80"]
    secrets: [db_password, session_key]
    configs:
      - {source: page, target: /srv/cgi-bin/index.cgi, mode: 0555}
    # A task with a key of fewer than 16 characters never gets healthy, and its update is rolled back.
    healthcheck:
      test: grep -qE '.{16}' /run/secrets/session_key
      interval: 1s
    deploy:
      replicas: 2
      labels:
        shoal.update.progress-deadline: 2m
      update_config: {<<: *update, order: start-first}
      rollback_config: {order: start-first, monitor: "${MONITOR:-5s}"}

  worker:
    <<: *base
    command: sh /worker.sh
    environment:
      RELEASE: ${RELEASE:-1}
    secrets: [db_password]
    configs:
      - {source: worker, target: /worker.sh}
    deploy:
      update_config: *update

  db:
    <<: *store
    secrets: [db_password]
    volumes: ["data:/data"]
    deploy:
      labels:
        # Waits for its node even while that is drained.
        shoal.volumes.affinity: strict
      update_config: *update

  cache:
    <<: *store
    volumes:
      - {type: tmpfs, target: /data}

networks:
  backend:

volumes:
  data:

secrets:
  db_password: {file: ./db_password.txt}
  session_key: {file: ./session_key.txt}

configs:
  page: {file: ./page.cgi}
  store: {file: ../store.cgi}
  worker: {file: ./worker.sh}
