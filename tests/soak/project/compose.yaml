x-app: &app
  build: .
  init: true
  secrets: [token]

services:
  db:
    image: soak/base
    init: true
    # It rewrites pages in place, so its data has a constant size, and logs nothing.
    command: [sh, -c, "while :; do dd if=/dev/urandom of=/data/pages bs=8k count=1 seek=$$((RANDOM % 32)) conv=notrunc 2>/dev/null; sleep 2; done"]
    volumes: [data:/data]
    x-shoal:
      volumes: {standby: 1m, failover: auto}

  migrate:
    <<: *app
    command: [sh, /release/migrate]
    depends_on: [db]

  web:
    <<: *app
    command: [sh, /release/serve]
    volumes: [./static:/www/static:ro]
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: wget -qO- http://127.0.0.1:8080/
      interval: 10s
      start_period: 1m
      start_interval: 1s
    x-shoal:
      http: {host: "${COMPOSE_PROJECT_NAME}.internal", port: 8080}
    deploy:
      replicas: 2
      update_config: {parallelism: 2, order: start-first, failure_action: rollback}

  cleanup:
    <<: *app
    command: [echo, cleaned]
    deploy:
      labels: {shoal.cron: "* * * * *"}

volumes:
  data:

secrets:
  token:
    environment: TOKEN
