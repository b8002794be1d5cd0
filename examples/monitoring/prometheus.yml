# How Prometheus watches a cluster of three nodes. Copy this file and alerts.yml to /etc/prometheus.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: millrace
    static_configs:
      - targets: ["one:7440", "two:7440", "three:7440"]
    # If the brokers require authentication: see broker/docs/operate/monitoring.md.
    #authorization:
    #  credentials_file: /etc/prometheus/millrace-key

# Where alerts go.
#alerting:
#  alertmanagers:
#    - static_configs:
#        - targets: ["localhost:9093"]
