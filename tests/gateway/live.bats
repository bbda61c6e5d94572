#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The live feed, the files of the dashboard, and the routes for its figures, without a browser.

load gateway
load ../lib/tls

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        start_gateway --client-timeout 2s
}

teardown_file() {
        stop_gateway
        cluster_teardown
}

setup() {
        cd "$BATS_TEST_TMPDIR"
        pids=()
}

teardown() {
        kill "${pids[@]}" 2>/dev/null || true
        # Otherwise a worker starts a further command, which waits forever for a writer of this pipe.
        rm -f never
        exec 7>&-
        for pid in "${pids[@]}"; do timeout 30 tail -s 0.02 --pid="$pid" -f /dev/null; done
        stop_gateway other
        [ ! -e "$(drmqd_dir secure)/pid" ] || { stop_drmqd secure && rm -f "$(drmqd_dir secure)/pid"; }
}

# watch NAME [MODE]: writes the feed to the file NAME.
watch() {
        "$BATS_TEST_DIRNAME/live-client.pl" "$url" "${2:-}" >"$1" 3>&- &
        pids+=($!)
}

# has NAME CONDITION: the jq condition holds for the array of the messages so far.
has() { jq -eRn "[inputs | fromjson?] | $2" "$1" >/dev/null; }
has_health() { has "$1" "map(select(.type == \"cluster\")) | last.health.text // \"\" | test(\"$2\")"; }
threads() { find "/proc/$(cat "$BATS_FILE_TMPDIR/other/pid")/task" -mindepth 1 -maxdepth 1 | wc -l; }
has_threads() { [ "$(threads)" -eq "$1" ]; }
sends_and_sees() {
        drmq-send -b "$1" meanwhile hello
        has feed 'any(.type == "sample" and .topics[0].name == "meanwhile" and .topics[0].messages_in > 0 and
                .point.messages_in == .topics[0].messages_in and .point.produce_ms.p99 > 0)'
}
group_is() { http GET "/consumer-groups/$1" && replies 200 "$2" 2>/dev/null; }

@test "the handshake is checked, including its origin" {
        upgrade=(-H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13')
        http GET /live
        problem 426 WebSocket
        http GET /live "${upgrade[@]}" -H 'Sec-WebSocket-Key: short'
        problem 400 Sec-WebSocket-Key
        http GET /live "${upgrade[@]}" -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' -H 'Origin: http://example.org'
        problem 403 origin
        watch large large
        wait_until grep -qx 'closed 1009' large
}

@test "a rejected TLS certificate makes the health degraded" {
        tls_setup
        # shellcheck disable=SC2154 # set by lib/tls
        start_drmqd_as secure "${tls_options[@]}"
        DRMQ_BROKERS=unix:$(drmqd_dir secure)/socket start_gateway_as other
        watch feed
        wait_until has_health feed '^The only node is up'
        tls_certificate node DNS:localhost ca -1
        run -78 drmqd --reload "$(cat "$(drmqd_dir secure)/pid")"
        wait_until has_health feed '^Node 1 reports that the new TLS certificate files were rejected'
}

@test "one collector serves all viewers, finds all nodes from one address, and stops with the last viewer" {
        DRMQ_BROKERS=$(cluster_address 2) start_gateway_as other
        idle=$(threads)
        watch first
        wait_until has_health first '^All 3 nodes are up'
        wait_until has first 'any(.type == "sample" and (.nodes | length) == 3)'
        watch second
        wait_until has second '.[0].type == "history" and (.[0].points | length) > 0 and any(.type == "cluster")'
        wait_until has_threads $((idle + 3))
        kill "${pids[@]}"
        wait_until has_threads "$idle"

        watch third
        wait_until has third 'any(.type == "cluster")'
        stop_gateway other
        wait_until grep -qx 'closed 1001' third
}

@test "a hung node and a deaf viewer do not stop the feed" {
        watch feed
        watch deaf deaf
        wait_until has_health feed '^All 3'
        hung=$(cluster_leader 1)
        cluster_pause "$hung"
        wait_until has feed "any(.type == \"cluster\" and .health.state == \"degraded\" and
                (.shards | all(.leader != $hung)) and .nodes[$hung - 1].details == null)"

        drmqctl -b "$(cluster_address $((hung % 3 + 1)))" topics create meanwhile
        wait_until sends_and_sees "$(cluster_address $((hung % 3 + 1)))"
        wait_until grep -qx 'closed none' deaf
        cluster_continue "$hung"
        cluster_wait_healthy
}

@test "the page has a strict policy, only its own files are served, and a missing dashboard is explained" {
        http GET /
        replies 200
        [[ $(header Content-Security-Policy) == "default-src 'none'; script-src 'self';"* ]]
        http GET /dashboard/main.js
        cmp "$reply" "$DRMQ_BUILD/share/drmq/dashboard/main.js"
        http GET /dashboard/main.js -H "If-None-Match: $(header ETag)"
        replies 304
        http GET /dashboard/other.js
        problem 404

        mkdir bin
        cp "$DRMQ_BUILD/bin/drmq-gateway" bin
        PATH=$PWD/bin:$PATH start_gateway_as other
        http GET /
        replies 404
        [[ $body == *'make dashboard'* ]]
}

@test "groups are listed with their lag, members and leases" {
        cluster_wait_healthy
        drmqctl topics create jobs
        seq 10 | drmq-send jobs
        drmq-recv jobs -g partly -n 4 >/dev/null
        mkfifo never
        drmq-recv jobs -g busy --lease 10m --exec '{ touch started; cat; } <never' >/dev/null 2>&1 3>&- &
        pids+=($!)
        drmq-recv jobs -g turns --ordered >/dev/null 2>&1 3>&- &
        pids+=($!)
        exec 7<>never
        wait_until test -e started

        wait_until group_is busy '.lag == 10 and (.members | length) == 1 and .members[0].connected and
                .leases[0].first_offset == 0 and .leases[0].member == .members[0].id and .leases[0].delivery == 1 and
                .leases[0].left_ms > 300000 and .leases[0].left_ms <= 600000 and
                ([.leases[].messages] | add) == .partitions[0].leased'
        wait_until group_is turns '.members[0].assignment == [{"topic": "jobs", "partition": 0}] and .partitions[0].offset == 10'
        http GET /consumer-groups
        replies 200 '.groups | map([.group, .kind, .lag, .members]) | sort ==
                [["busy", "queue", 10, 1], ["partly", "queue", 6, 0], ["turns", "ordered", 0, 1]]'
        http GET /consumer-groups/missing
        problem 404 'no group'
}

@test "sizes and settings are shown, settings are changed, and a topic is purged" {
        drmqctl topics create sized --partitions 2
        seq 10 | drmq-send sized
        http GET /admin/topic-usage
        replies 200 '.topics[] | select(.name == "sized") | .live_messages == 10 and .live_bytes > 10 and .num_partitions == 2'

        http PATCH /topics/sized/settings -d '{"retention_forever":true,"retention_bytes":1073741824}'
        replies 204
        http GET /topics/sized/usage
        replies 200 '.retention_forever and .retention_ms == null and .retention_bytes == 1073741824'
        http PATCH /topics/sized/settings -d '{"retention_ms":86400000,"retention_bytes":null,"cleanup":"acked"}'
        http GET /topics/sized/usage
        replies 200 '[.retention_forever, .retention_ms, .retention_bytes, .cleanup] == [false, 86400000, null, "acked"] and
                any(.partitions[]; .pinned_state == "no-group")'
        for body in '{}' '{"cleanup":"soon"}' '{"retention_ms":0}' '{"retention_ms":1,"retention_forever":true}' '{"age":1}'; do
                http PATCH /topics/sized/settings -d "$body"
                problem 400
        done

        http POST /topics/sized/purge -d '{"before":3}'
        problem 400
        http POST /topics/sized/purge
        replies 200 '.purged == 10'
        http GET /topics/sized/usage
        replies 200 '.live_messages == 0 and .appended == 10'
}

@test "a planned removal ends with a node that has left, not with one that is down" {
        local since
        since=$(date +%s%3N)
        watch feed
        wait_until has_health feed '^All 3'
        cluster_until 30 drmqctl node remove 3 --yes
        wait_until has feed 'any(.[].events[]?; .kind == "node-left" and .node == 3)'
        touch "$cluster/3/removed"
        has feed "all(.[].events[]? | select(.time_ms >= $since and .node == 3); .kind != \"node-down\")"
}
