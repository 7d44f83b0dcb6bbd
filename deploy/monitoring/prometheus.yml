global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert rules expect this job name.
  - job_name: shoal
    http_sd_configs:
      # Any one node. Prometheus keeps the last list while that node is down.
      - url: http://node1.example.com:9323/targets
        refresh_interval: 30s
