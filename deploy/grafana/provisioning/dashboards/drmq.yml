# SPDX-License-Identifier: Apache-2.0
#
# Copy this file to /etc/grafana/provisioning/dashboards/.
apiVersion: 1
providers:
  - name: drmq
    folder: DRMQ
    type: file
    options:
      path: /usr/share/drmq/grafana/dashboards
