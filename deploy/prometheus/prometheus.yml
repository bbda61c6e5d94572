# SPDX-License-Identifier: Apache-2.0
#
# A Prometheus configuration for a DRMQ cluster. Use it as it is, or copy the job and the rule file into your own.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - drmq-alerts.yml

scrape_configs:
  # The alert rules select this job name.
  - job_name: drmq
    # If the cluster requires a login, use the token in the nodes' auth.metrics_token_file.
    # authorization:
    #   credentials_file: /etc/prometheus/drmq-token
    static_configs:
      # List every node by its client address, not through a load balancer. Add one such entry for each cluster.
      - targets: ["node1.example.com:9092", "node2.example.com:9092", "node3.example.com:9092"]
        labels:
          cluster: main
