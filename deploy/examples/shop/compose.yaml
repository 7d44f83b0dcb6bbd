# One file for `docker compose up` and for `shoal stack deploy`: see docs/deploy/stacks.md.
name: shop

# The programs are shell scripts around psql, so all images start from PostgreSQL's.
x-postgres: &postgres ${POSTGRES_IMAGE:-postgres:17-alpine}

# The clients inherit the image's VOLUME, and keep nothing in it. Remove this from a service that gets a volume.
x-stateless: &stateless
  shoal.volumes.affinity: none

x-client: &client
  init: true
  stop_signal: SIGTERM
  user: postgres
  environment:
    PGHOST: db
  secrets: [db_password]
  depends_on:
    migrate: {condition: service_completed_successfully}

services:
  db:
    image: *postgres
    restart: unless-stopped
    shm_size: 128m
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: [data:/var/lib/postgresql/data]
    # Backed up each night after `shoal backup target add offsite ...`. Until then, `shoal status` reports the missing target.
    labels:
      shoal.backup: offsite
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 2s
      start_period: 2m
      start_interval: 1s

  # Others wait for its completion, which makes it a job.
  migrate:
    <<: *client
    build: {context: ., target: migrate, args: {BASE: *postgres}}
    depends_on:
      db: {condition: service_healthy}
    deploy:
      labels: *stateless

  web:
    <<: *client
    build: {context: ., target: web, args: {BASE: *postgres}}
    restart: unless-stopped
    ports: ["8080:8080"]
    # Served over HTTPS after `shoal ingress enable`, which makes the published port unnecessary.
    labels:
      shoal.http.host: ${SHOP_HOST:-shop.localhost}
      shoal.http.port: 8080
    healthcheck:
      test: wget -qO- http://127.0.0.1:8080/
      interval: 2s
    deploy:
      labels: *stateless
      update_config: {order: start-first, failure_action: rollback}

  worker:
    <<: *client
    build: {context: ., target: worker, args: {BASE: *postgres}}
    restart: unless-stopped
    deploy:
      labels: *stateless
      replicas: 3

  # The cluster runs it each night. Compose has no schedules and runs it once.
  cleanup:
    <<: *client
    build: {context: ., target: client, args: {BASE: *postgres}}
    command: [sql, -c, "DELETE FROM orders WHERE shipped < now() - interval '30 days'"]
    deploy:
      labels:
        <<: *stateless
        shoal.cron: 0 3 * * *
        shoal.cron.timezone: Europe/Berlin

volumes:
  data:

secrets:
  db_password:
    file: db_password.txt
