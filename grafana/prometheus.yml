# What Prometheus reads of the cluster in compose.yaml. For your own cluster take over the job `rondo`, with the admin ports of
# your nodes, and alerts.yml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  # One job for each cluster, of any name: alerts and dashboards tell clusters apart by it.
  - job_name: rondo
    # The files come from `rondo cluster ca` and `rondo user create prometheus --monitor`. An open cluster needs none of the three lines.
    scheme: https
    tls_config: { ca_file: /run/rondo/ca.pem }
    basic_auth: { username: prometheus, password_file: /run/rondo/prometheus.password }
    # For nodes with many shards: docs/metrics.md, "Many shards".
    # params: { shards: [sum] }
    static_configs:
      - targets: [n1:7602, n2:7602, n3:7602]
