# Use one job per cluster and list all its agents. Their status pages must be open to Prometheus.
global:
  scrape_interval: 10s # farm metrics cover 10 s, so a longer interval misses short bursts
  evaluation_interval: 10s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: backhand
    metrics_path: /backhand/metrics
    static_configs:
      - targets: ["10.58.4.1:4445", "10.58.4.2:4445", "10.58.4.3:4445"]
