# SPDX-License-Identifier: Apache-2.0
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - drmq-alerts.yml

scrape_configs:
  - job_name: drmq
    authorization:
      credentials_file: /run/secrets/metrics-token
    static_configs:
      - targets: ["drmq1:9092", "drmq2:9092", "drmq3:9092"]
        labels:
          cluster: compose
