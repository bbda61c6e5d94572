# SPDX-License-Identifier: Apache-2.0
apiVersion: 1
datasources:
  - name: Prometheus (DRMQ)
    uid: drmq-prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    jsonData:
      # Must equal the scrape interval, because Grafana derives the window of rates from it.
      timeInterval: 15s
