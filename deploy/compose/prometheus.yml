# Prometheus of compose.yaml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [meridian.rules.yml]
scrape_configs:
  - job_name: meridian
    static_configs:
      - targets: ["us-east-1:8730", "eu-west-1:8730", "ap-southeast-1:8730"]
    relabel_configs:
      - {source_labels: [__address__], regex: "(.*):8730", target_label: instance}
