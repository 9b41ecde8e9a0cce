# A minimal configuration for the cluster of docs/deploy.md: prometheus --config.file=prometheus.yml
# To be notified of the alerts, add an `alerting` section that names your Alertmanager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - holdfast.rules.yml
scrape_configs:
  # Use one job per cluster, and list each member's METRICS_HOST and METRICS_PORT.
  - job_name: holdfast
    static_configs:
      - targets: ["10.0.0.1:9464", "10.0.0.2:9464", "10.0.0.3:9464"]
