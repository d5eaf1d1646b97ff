# Scrapes `flotilla dev`. For your cluster, list the HTTP address of every broker and every manager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - prometheus-rules.yml

scrape_configs:
  # One job for each cluster. The rules expect a name that begins with "flotilla".
  - job_name: flotilla
    static_configs:
      - targets: ["127.0.0.1:8001", "127.0.0.1:8002", "127.0.0.1:8003"] # brokers
      - targets: ["127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103"] # managers
    # With certificates:
    # scheme: https
    # tls_config: { ca_file: ca.pem }
    # Once clients must log in:
    # basic_auth: { username: prometheus, password_file: flotilla-password }
