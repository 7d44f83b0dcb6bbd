# Each service has one kind of trouble.
services:
  # No node matches.
  trainer:
    image: shop/worker:3.0
    deploy:
      replicas: 2
      placement: { constraints: [node.labels.gpu == true] }
  # A crash loop.
  billing:
    image: shop/worker:3.0
    command: app crash
    deploy:
      restart_policy: { delay: 10s }
  # Killed for its memory use.
  reports:
    image: shop/worker:3.0
    command: app leak
    deploy:
      restart_policy: { delay: 20s }
      resources:
        limits: { memory: 16M }
  # Its update to 3.1 fails and is paused.
  mailer:
    image: shop/worker:3.0
    command: app mailer
    deploy:
      replicas: 3
      restart_policy: { delay: 60s }
      update_config: { parallelism: 1, failure_action: pause }
