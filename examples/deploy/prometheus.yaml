global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  # Compose resolves the name of a service to all of its replicas.
  - job_name: counters
    dns_sd_configs:
      - names: [app]
        type: A
        port: 4790
