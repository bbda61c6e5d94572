# SPDX-License-Identifier: Apache-2.0
#
# A Prometheus configuration for a cluster from "drmqctl cluster init". Replace the targets, or copy the job and
# the rule file into your own.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - drmq-alerts.yml

scrape_configs:
  # The alert rules select this job name.
  - job_name: drmq
    # Copy both files from /etc/drmq/node1.cluster. For nodes without TLS and logins, delete these three lines and use port 9092.
    scheme: https
    tls_config: {ca_file: ca.pem}
    authorization: {credentials_file: metrics-token}
    static_configs:
      # List every node by its client address, not through a load balancer. Add one such entry for each cluster.
      - targets: ["a.example.org:9093", "b.example.org:9093", "c.example.org:9093"]
        labels:
          cluster: main
