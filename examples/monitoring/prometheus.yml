# Scrapes three nodes and loads the alerting rules from this directory.
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: aedile
    # Nodes that listen on a non-loopback address require the admin token.
    authorization:
      credentials_file: /etc/prometheus/aedile-token
    static_configs:
      - targets: ["maintenance-1:7460", "maintenance-2:7460", "maintenance-3:7460"]
