#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The files in deploy/grafana and deploy/prometheus, against a real Prometheus that scrapes a loaded three-node cluster.
# shellcheck disable=SC2016 # Grafana's and jq's variables
# shellcheck disable=SC2154 # cluster.bash sets $cluster

load ../lib/drmq
load ../lib/cluster

top=$BATS_TEST_DIRNAME/../..
rules=$top/deploy/prometheus/drmq-alerts.yml
cases=$BATS_TEST_DIRNAME/monitoring-alerts.yml
dashboards=("$top"/deploy/grafana/dashboards/*.json)

setup_file() {
        PROMTOOL=$("$top/tests/lib/promtool.sh" --fetch promtool)
        PROMETHEUS=$("$top/tests/lib/promtool.sh" --fetch prometheus)
        export PROMTOOL PROMETHEUS
}

setup() {
        cluster_setup
        pids=()
}

teardown() {
        [ ! -e "$(drmqd_dir source)/pid" ] || stop_drmqd source
        local pid

        for pid in "${pids[@]}"; do
                kill -KILL "$pid" 2>/dev/null || true
                wait "$pid" 2>/dev/null || true
        done
        cluster_teardown
}

# Starts Prometheus with the shipped files. Only the connection, the intervals and the times of DrmqGroupStalled are changed.
start_prometheus() {
        local dir=$BATS_TEST_TMPDIR/prometheus targets

        mkdir "$dir"
        sed '/drmq_group_oldest_due_seconds/ { s/> 600/> 1/; n; s/5m/1s/; }' "$rules" >"$dir/drmq-alerts.yml"
        targets=$(cluster_brokers | jq -Rc 'split(",")')
        sed -e "s/targets: .*/targets: $targets/" -e 's/_interval: .*/_interval: 1s/' -Ee '/^ *(scheme|tls_config|authorization):/d' \
                "$top/deploy/prometheus/prometheus.yml" >"$dir/prometheus.yml"
        [ "$(grep -c example.org "$dir/prometheus.yml")" = 0 ]
        "$PROMETHEUS" --config.file="$dir/prometheus.yml" --storage.tsdb.path="$dir/data" \
                --web.listen-address=127.0.0.1:0 >"$dir/log" 2>&1 3>&- &
        pids+=($!)
        wait_until grep -q 'Server is ready' "$dir/log"
        api=http://$(sed -n 's/.*Listening on.* address=\(127\.0\.0\.1:[0-9]*\).*/\1/p' "$dir/log")/api/v1
}

# Fails if the query is invalid or has no finite result, or if a result lacks a label that the legend shows.
has_result() { # QUERY [LEGEND]
        local response

        response=$(curl -sS --max-time 20 "$api/query" --data-urlencode "query=$1")
        jq -e --arg legend "${2:-}" '.status == "success" and any(.data.result[]; .value[1] | test("^-?[0-9]")) and
                all(.data.result[].metric; [$legend | scan("{{(\\w+)}}")[]] - keys == [])' <<<"$response" >/dev/null || {
                echo "No usable result for $1: $response" >&2
                return 1
        }
}

# Prints the series selectors in the queries on stdin. An "or" or a comparison could hide one that matches nothing.
selectors() { grep -oE '\b(up|drmq_\w+|process_\w+)\b(\{[^}]*\})?' | sort -u; }

# Substitutes the variables as Grafana does.
expand() { # INSTANCE
        sed -e 's/\$job/drmq/g; s/\$cluster/main/g; s/\$__rate_interval/5m/g; s/\$__range/1h/g' -e "s/\\\$instance/$1/g"
}

panel_queries() { jq -r '.panels[].targets[]? | "\(.expr)\t\(.legendFormat)"' "${dashboards[@]}"; }

all_have_results() { # reads lines of QUERY [TAB LEGEND]
        local query legend n=0

        while IFS=$'\t' read -r query legend; do
                has_result "$query" "$legend" || return
                n=$((n + 1))
        done
        [ "$n" -gt 0 ]
}

has_alert() { has_result "ALERTS{$1}" 2>/dev/null; }

@test "promtool accepts the configuration and the rules" {
        cp "$top"/deploy/prometheus/*.yml "$BATS_TEST_TMPDIR"
        touch "$BATS_TEST_TMPDIR"/{ca.pem,metrics-token}
        "$PROMTOOL" check config "$BATS_TEST_TMPDIR/prometheus.yml"
}

@test "every alert fires when it should, and only then" {
        "$PROMTOOL" test rules "$cases"
}

@test "every alert has a case in which it fires and one in which it does not" {
        alerts=$(sed -n 's/^ *- alert: //p' "$rules" | sort)
        "$PROMTOOL" check rules "$rules" | grep "SUCCESS: $(wc -l <<<"$alerts") rules found"
        diff <(echo "$alerts") <(awk '/- alertname:/ { name = $3 } /- exp_labels:/ { print name }' "$cases" | sort -u)
        diff <(echo "$alerts") <(sed -n 's/.*{alertname: \(\w*\),.*exp_alerts: \[\]}$/\1/p' "$cases" | sort -u)
}

@test "the dashboards have variables, units, descriptions and a layout without overlaps" {
        jq -se '(map(.title) | sort) == ["DRMQ Cluster Overview", "DRMQ Performance", "DRMQ Replication", "DRMQ Storage"] and
                (map(.uid) | unique | length) == 4' "${dashboards[@]}"
        run -0 jq -r '
                def require(ok; problem): if ok then empty else "\(input_filename): \(.title): \(problem)" end;
                def distinct: length == (unique | length);
                require([.templating.list[].name] == ["datasource", "job", "cluster", "instance"]; "variables"),
                require([.. | .datasource?.uid? // empty] | unique == ["${datasource}"]; "fixed data source"),
                require([.panels[].id] | distinct; "duplicate panel IDs"),
                require([.panels[].gridPos | range(.x; .x + .w) as $x | range(.y; .y + .h) | [$x, .]] |
                        distinct and all(.[0] < 24); "panels overlap or overflow"),
                (.panels[] | select(.type != "row") |
                        require(.type | IN("timeseries", "stat", "bargauge", "state-timeline"); "not a built-in panel"),
                        require(.description | length > 0; "no description"),
                        require(.fieldConfig.defaults.unit | IN("none", "short", "s", "bytes", "binBps", "percentunit", "reqps",
                                "ops") or startswith("suffix:"); "unknown unit"),
                        require([.targets[].refId] | length > 0 and distinct; "no queries, or duplicate query IDs"))
                ' "${dashboards[@]}"
        prints ''
        # Every selector is restricted to the chosen cluster.
        run -1 grep -vF '{job="$job",cluster="$cluster"' < <(panel_queries | cut -f 1 | selectors)
}

@test "the files are installed where the provisioning file says, and uninstalled" {
        root=$BATS_TEST_TMPDIR/root
        make -s -C "$top" install-monitoring DESTDIR="$root" PREFIX=/opt/q
        diff -r "$top/deploy/prometheus" "$root/opt/q/share/drmq/prometheus"
        path=$(sed -n 's/^ *path: //p' "$root/opt/q/share/drmq/grafana/provisioning/dashboards/drmq.yml")
        diff -r "$top/deploy/grafana/dashboards" "$root$path"
        make -s -C "$top" uninstall DESTDIR="$root" PREFIX=/opt/q
        [ ! -e "$root/opt/q/share/drmq" ]
}

@test "every panel, variable and alert finds its data in a loaded cluster, and a killed node is noticed" {
        local source=unix:$BATS_FILE_TMPDIR/source/socket

        start_drmqd_as source
        drmq-send -b "$source" mirrored message
        cluster_start 3 --set log.checkpoint_size=1M
        drmq-mirror --from "drmq://$source" --topics mirrored --groups '!*' >/dev/null 2>&1 3>&- &
        pids+=($!)
        drmqctl topics create orders --partitions 3
        start_prometheus
        drmq-recv orders -g workers >/dev/null 2>&1 3>&- &
        pids+=($!)
        yes "$(printf '%01000d' 0)" 2>/dev/null 3>&- | drmq-send orders --rate 500 --linger 50ms >/dev/null 2>&1 3>&- &
        pids+=($!)
        drmq-recv tasks -g workers --exec true >/dev/null 2>&1 3>&- &
        pids+=($!)
        yes '{"task":"welcome"}' 2>/dev/null 3>&- | drmq-send tasks --rate 5 >/dev/null 2>&1 3>&- &
        pids+=($!)

        # Rates need a sample from before the event.
        wait_until has_result 'count(drmq_build_info) == 3' 2>/dev/null
        run ! drmqctl topics create orders
        cluster_until 60 has_result 'sum(rate(drmq_errors_total[5m])) > 0 and sum(rate(drmq_checkpoint_seconds_count[5m])) > 0 and
                sum(rate(drmq_fetch_seconds_count[5m])) > 0 and sum(rate(drmq_produce_seconds_count[5m])) > 0 and
                sum(drmq_group_members) > 0'

        # Series that only a leader reports are absent during an election, so each check may be repeated.
        check() { all_have_results <"$BATS_TEST_TMPDIR/queries"; }
        curl -sS "$api/rules" >"$BATS_TEST_TMPDIR/rules"
        {
                panel_queries | expand '.*' | sort -u
                panel_queries | cut -f 1 | expand '.*' | selectors
                jq -r '.data.groups[].rules[].query' "$BATS_TEST_TMPDIR/rules" | selectors
                jq -r '.templating.list[] | select(.type == "query").query |
                        capture("^label_values\\((?<series>.*), (?<name>\\w+)\\)$") // error("unknown variable query") |
                        "\(.series)\t{{\(.name)}}"' "${dashboards[@]}" | expand '.*' | sort -u
        } >"$BATS_TEST_TMPDIR/queries"
        cluster_until 30 check

        # The instance filter selects one node.
        has_result "count($(panel_queries | cut -f 1 | grep '^process_resident' | expand "$(cluster_address 2)")) == 1"

        rules_are_healthy() {
                curl -sS "$api/rules" | jq -e '[.data.groups[].rules[]] | length > 0 and all(.health == "ok" and
                        (.labels.severity | IN("warning", "critical")) and .annotations.summary and .annotations.description)'
        }
        cluster_until 30 rules_are_healthy

        # The alerts become pending. Their delays are covered by promtool.
        cluster_kill 3
        cluster_until 60 has_alert "alertname=\"DrmqNodeDown\",cluster=\"main\",instance=\"$(cluster_address 3)\""
        cluster_until 60 has_alert 'alertname="DrmqReplicaUnresponsive",cluster="main",node="3"'
}

@test "a stalled group of any kind fires an alert, also after a failover, and jobs that are not due do not" {
        cluster_start 3
        start_prometheus
        drmqctl topics create orders --partitions 1
        drmqctl topics create later --partitions 1
        drmq-send orders first
        drmq-recv orders later -g queue -e
        timeout 60 kcat -b "$(cluster_brokers)" -G kafka -X auto.offset.reset=earliest -e orders
        drmq-recv orders -g single --single -e
        seq 20000 | drmq-send later --delay 1h
        seq 20000 | drmq-send orders
        # This member hangs before its first commit.
        drmq-recv orders -g ordered --ordered --exec 'exec tail --pid=$PPID -f /dev/null' >/dev/null 2>&1 3>&- &
        pids+=($!)

        cluster_until 60 has_result 'count(ALERTS{alertname="DrmqGroupStalled",alertstate="firing",topic="orders"}) == 4'
        cluster_until 60 has_result 'sum(drmq_group_due_messages) == 80001 and sum(drmq_group_delayed_messages) == 20000'
        run ! has_alert 'topic="later"'
        drmqctl groups list --json | jq -es 'map(select(.oldest_due_usec >= 1e6 and .due >= 20000).group) | sort ==
                ["kafka", "ordered", "queue", "single"]'

        leader=$(drmqctl topics describe orders --json | jq '.partitions[0].leader')
        cluster_kill "$leader"
        cluster_until 60 has_result "count(drmq_group_oldest_due_seconds{instance!=\"$(cluster_address "$leader")\"} > 1) == 4"
        drmqctl groups reset queue orders --to end
        cluster_until 60 has_result 'absent(ALERTS{alertname="DrmqGroupStalled",group="queue"})'
}

has_due() { # GROUP N
        drmqctl groups list --json | jq -es "any(.group == \"$1\" and .members == 1 and .due == $2)" &&
                drmqctl metrics | grep -x "drmq_group_due_messages{group=\"$1\",topic=\"$1\"} $2"
}

@test "the backlog of a Kafka group that has committed nothing counts from where it began" {
        cluster_start 1
        for start in earliest latest; do
                drmq-send $start old old old
                kcat -b "$(cluster_brokers)" -G $start -X auto.offset.reset=$start -X enable.auto.offset.store=false -uq $start \
                        >"$BATS_TEST_TMPDIR/$start" 3>&- &
                pids+=($!)
        done
        cluster_until 60 has_due latest 0
        cluster_until 60 test -s "$BATS_TEST_TMPDIR/earliest"
        has_due earliest 3
        drmq-send latest new
        cluster_until 60 test -s "$BATS_TEST_TMPDIR/latest"
        has_due latest 1
}
