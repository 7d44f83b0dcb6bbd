services:
  web:
    image: shop/web:1.4
    command: app web
    environment: { UPSTREAM: api }
    ports: ["8080:80"]
    networks: [front]
    configs: [{ source: site, target: /etc/site.conf }]
    deploy:
      replicas: 4
      update_config: { parallelism: 1, delay: 2s, monitor: 1s }
      resources:
        limits: { cpus: "0.25", memory: 32M }
        reservations: { cpus: "0.1", memory: 16M }
  api:
    image: shop/api:2.1
    command: app api
    environment: { PAYMENT_KEY: correct-horse }
    networks: [front, back]
    secrets: [db_password]
    healthcheck: { test: "wget -q -O - http://127.0.0.1/", interval: 15s, start_period: 10s, start_interval: 1s }
    deploy:
      replicas: 2
      resources:
        limits: { memory: 64M }
  db:
    image: shop/db:16
    command: app db
    networks: [back]
    secrets: [db_password]
    volumes: ["data:/data"]
    deploy:
      placement: { constraints: [node.labels.zone == b] }
      resources:
        reservations: { cpus: "0.5", memory: 2G }
networks: { front: {}, back: {} }
volumes: { data: {} }
secrets: { db_password: { file: password.txt } }
configs: { site: { file: site.conf } }
