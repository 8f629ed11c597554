# Scrapes a cluster that `novacron init` set up on this machine. Add the `metrics` address of every
# other process. The alerts rely on the job's name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml, slo.yaml]
# alerting: {alertmanagers: [{static_configs: [{targets: ['127.0.0.1:9093']}]}]}
scrape_configs:
  - job_name: novacron
    static_configs:
      - targets: ['127.0.0.1:9464', '127.0.0.1:9465', '127.0.0.1:9466']
      # The API server. Remove this after `init --no-api`.
      - targets: ['127.0.0.1:9467']
