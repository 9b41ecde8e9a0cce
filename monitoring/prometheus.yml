# A minimal configuration: prometheus --config.file=prometheus.yml
# To be notified of the alerts, add an `alerting` section that names your Alertmanager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - storage.rules.yml
scrape_configs:
  # List the address at which each process serves its metrics. Use one job per cluster, and start its
  # name with "holdfast", so that a process that never came up raises an alert too.
  - job_name: holdfast
    static_configs:
      - targets: ["10.0.0.1:9464", "10.0.0.2:9464", "10.0.0.3:9464"]
