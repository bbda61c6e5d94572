#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the DRMQ services of the compose file, as Compose resolves them. The tests share one cluster and run in order.

load runtime

secrets=$work/deploy/compose/secrets

start_service() { # NAME
        install -d -o 10001 -g 10001 "$work/volumes/$1"
        jq --arg name "$1" --arg work "$work" '.secrets as $secrets | .services[$name] | {
                env: .environment,
                args: (.command // []),
                mounts: [
                        (.volumes[]? | {destination: .target, source: "\($work)/volumes/\(.source)", options: ["bind"]}),
                        (.tmpfs[]? | split(":") | {destination: .[0], type: "tmpfs", source: "tmpfs", options: (.[1] | split(","))}),
                        (.secrets[] | {destination: "/run/secrets/\(.source)", source: $secrets[.source].file, options: ["bind", "ro"]})
                ]}' "$work/compose.json" | start_container "$1"
}

as_admin() {
        DRMQ_BROKERS=drmq1,drmq2,drmq3 DRMQ_USER=admin DRMQ_PASSWORD_FILE=$secrets/admin-password timeout 60 "$@"
}

setup_file() {
        runtime_setup
        "$work/deploy/make-secrets.sh" "$secrets"
        "$tools/docker-compose" -f "$work/deploy/compose/compose.yaml" config --format json >"$work/compose.json"
        for n in 1 2 3; do attach "drmq$n" "1$n" "drmq$n"; done
        attach gateway 20 gateway
}
teardown_file() { runtime_teardown; }

@test "the compose file names only files that exist, and publishes ports only on loopback" {
        [ "$(jq -r '.services | keys[]' "$work/compose.json" | xargs)" = 'drmq1 drmq2 drmq3 gateway grafana prometheus' ]
        jq -r '(.services[].volumes[]? | select(.type == "bind").source), .secrets[].file,
                (.services[].build // empty | "\(.context)/\(.dockerfile)")' "$work/compose.json" | xargs ls -d
        jq -e 'all(.services[].ports[]; .host_ip == "127.0.0.1")' "$work/compose.json"
}

@test "Debian's docker-compose accepts the file, and the project keeps its name" {
        /usr/bin/docker-compose -f "$work/deploy/compose/compose.yaml" config --quiet
        [ "$(jq -r .name "$work/compose.json")" = drmq ]
}

@test "without .env, Compose fails instead of using other volumes" {
        cp "$work/deploy/compose/compose.yaml" "$BATS_TEST_TMPDIR"
        for compose in /usr/bin/docker-compose "$tools/docker-compose"; do
                run -1 "$compose" -f "$BATS_TEST_TMPDIR/compose.yaml" config
                [[ $output == *'copy deploy/compose/.env too'* ]]
        done
}

@test "a node is unhealthy alone, and three nodes form a healthy cluster without root" {
        start_service drmq1
        wait_until runc exec drmq1 drmq-container alive
        run -1 passes_health_check drmq1

        for name in drmq2 drmq3 gateway; do start_service "$name"; done
        for n in 1 2 3; do wait_until passes_health_check "drmq$n"; done
        wait_until runc exec drmq2 drmqctl status
        [ "$(runc exec drmq1 stat -c %u /proc/1)" -eq 10001 ]
}

@test "the administrator from the secret file logs in, and nobody else gets in" {
        wait_until as_admin drmqctl topics create numbers --replicas 3 --rack-aware
        seq 1000 | as_admin drmq-send numbers
        run -6 drmq-recv -b drmq1 numbers -e
        run -6 drmq-recv -b drmq1 numbers -e --user admin --password-file "$secrets/grafana-password"
        runc exec drmq3 drmq-recv numbers -e | cmp - <(seq 1000)
}

@test "the gateway is healthy, serves the dashboard, and needs the caller's login" {
        wait_until exec_json gateway "$(jq '.services.gateway.healthcheck.test[1:]' "$work/compose.json")"
        curl -sSf http://gateway:8080/dashboard/main.js >/dev/null
        [ "$(curl -s -o /dev/null -w '%{http_code}' http://gateway:8080/topics)" = 401 ]
        curl -sSf -u "admin:$(<"$secrets/admin-password")" http://gateway:8080/topics | grep '"name":"numbers"'
}

@test "Prometheus scrapes all nodes with its token" {
        three_are_up() {
                curl -sf http://127.0.0.1:9090/api/v1/query --data-urlencode 'query=count(drmq_uptime_seconds)' |
                        jq -e '.data.result[0].value[1] == "3"' >/dev/null
        }

        [ "$(curl -s -o /dev/null -w '%{http_code}' http://drmq1:9092/metrics)" = 401 ]
        install -D -t /run/secrets "$secrets/metrics-token"
        cp "$work/deploy/prometheus/drmq-alerts.yml" "$work/deploy/compose/"
        prometheus --config.file="$work/deploy/compose/prometheus.yml" --storage.tsdb.path="$work/tsdb" \
                --web.listen-address=127.0.0.1:9090 >"$work/prometheus.log" 2>&1 3>&- &
        pid=$!
        wait_until three_are_up
        kill "$pid"
}

@test "all containers stop cleanly, and the messages are there after a start" {
        for name in gateway drmq1 drmq2 drmq3; do stop_container "$name"; done
        for n in 1 2 3; do start_service "drmq$n"; done
        for n in 1 2 3; do wait_until passes_health_check "drmq$n"; done
        as_admin drmq-recv numbers -e | cmp - <(seq 1000)
}
