# A pipeline of jobs: three tasks count in parallel, and one adds their parts up. A job runs again when its spec changes.
version: "3.9"

x-step: &step
  image: ${IMAGE:-busybox:1.37}
  environment:
    RELEASE: ${RELEASE:-1}
    SLOT: "{{.Task.Slot}}"
  configs:
    - {source: steps, target: /steps.sh}

x-job: &job
  mode: replicated-job
  restart_policy: {condition: on-failure, delay: 2s, max_attempts: 60}

services:
  store:
    image: ${IMAGE:-busybox:1.37}
    init: true
    command: httpd -f -h /srv
    ports: ["8090:80"]
    volumes: ["results:/data"]
    configs:
      - {source: store, target: /srv/cgi-bin/store, mode: 0555}
    deploy:
      update_config: {monitor: "${MONITOR:-5s}"}

  count:
    <<: *step
    command: sh /steps.sh count
    deploy: {<<: *job, replicas: 3}

  sum:
    <<: *step
    command: sh /steps.sh sum
    deploy: {<<: *job, replicas: 1}

volumes:
  results:

configs:
  steps: {file: ./steps.sh}
  store: {file: ../store.cgi}
