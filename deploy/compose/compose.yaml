# SPDX-License-Identifier: Apache-2.0
#
# Three nodes, the gateway, Prometheus and Grafana. Ports are published on the host's loopback address only.
# See docs/containers.md. In this directory:
#
#     ../make-secrets.sh secrets
#     docker compose build && docker compose up -d

x-drmq: &drmq
  # Without .env, Compose would name the project after the directory, and start the nodes with other, empty volumes.
  image: ${DRMQ_IMAGE:?copy deploy/compose/.env too, because it names the project and its volumes}
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *drmq
  tmpfs: ["/run/drmq:uid=10001,gid=10001,mode=755"]
  secrets: [cluster-secret, admin-password, metrics-token]
  stop_grace_period: 2m

# Other containers use port 9092. Clients on the host use port 19092, and are given the published ports.
x-node-environment: &node-environment
  DRMQ_NODE_LISTEN: 0.0.0.0:9092,0.0.0.0:19092
  DRMQ_CLUSTER_PEERS: 1:drmq1:9092,2:drmq2:9092,3:drmq3:9092
  DRMQ_AUTH_ANONYMOUS: none

services:
  drmq1:
    <<: *node
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    environment:
      <<: *node-environment
      DRMQ_NODE_ID: "1"
      DRMQ_NODE_RACK: a
      DRMQ_NODE_ADVERTISE: drmq1:9092
      DRMQ_NODE_ADVERTISE_ON: host:19092=127.0.0.1:19091
    ports: ["127.0.0.1:19091:19092"]
    volumes: ["drmq1:/var/lib/drmq"]

  drmq2:
    <<: *node
    environment:
      <<: *node-environment
      DRMQ_NODE_ID: "2"
      DRMQ_NODE_RACK: b
      DRMQ_NODE_ADVERTISE: drmq2:9092
      DRMQ_NODE_ADVERTISE_ON: host:19092=127.0.0.1:19092
    ports: ["127.0.0.1:19092:19092"]
    volumes: ["drmq2:/var/lib/drmq"]

  drmq3:
    <<: *node
    environment:
      <<: *node-environment
      DRMQ_NODE_ID: "3"
      DRMQ_NODE_RACK: c
      DRMQ_NODE_ADVERTISE: drmq3:9092
      DRMQ_NODE_ADVERTISE_ON: host:19092=127.0.0.1:19093
    ports: ["127.0.0.1:19093:19092"]
    volumes: ["drmq3:/var/lib/drmq"]

  gateway:
    <<: *drmq
    command: [drmq-gateway, --listen, "0.0.0.0:8080", --allow-host, gateway]
    environment:
      DRMQ_BROKERS: drmq1:9092,drmq2:9092,drmq3:9092
      # The gateway uses this token only for /health and to find the nodes. Callers log in themselves.
      DRMQ_TOKEN_FILE: /run/secrets/metrics-token
    secrets: [metrics-token]
    healthcheck:
      test: [CMD, drmq-container, ready, "8080"]
    ports: ["127.0.0.1:8080:8080"]

  prometheus:
    image: prom/prometheus:v2.53.0
    restart: unless-stopped
    secrets: [metrics-token]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/drmq-alerts.yml:/etc/prometheus/drmq-alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:11.1.0
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
    secrets: [grafana-password]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana-datasource.yml:/etc/grafana/provisioning/datasources/drmq.yml:ro
      - ../grafana/provisioning/dashboards/drmq.yml:/etc/grafana/provisioning/dashboards/drmq.yml:ro
      - ../grafana/dashboards:/usr/share/drmq/grafana/dashboards:ro
      - grafana:/var/lib/grafana

volumes:
  drmq1:
  drmq2:
  drmq3:
  prometheus:
  grafana:

secrets:
  cluster-secret:
    file: secrets/cluster-secret
  admin-password:
    file: secrets/admin-password
  metrics-token:
    file: secrets/metrics-token
  grafana-password:
    file: secrets/grafana-password
