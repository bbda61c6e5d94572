# SPDX-License-Identifier: Apache-2.0
#
# Copy this file to /etc/grafana/provisioning/datasources/, unless Grafana already has a Prometheus data source.
apiVersion: 1
datasources:
  - name: Prometheus (DRMQ)
    uid: drmq-prometheus
    type: prometheus
    access: proxy
    url: http://localhost:9090
    jsonData:
      # Must equal the scrape interval, because Grafana derives the window of rates from it.
      timeInterval: 15s
