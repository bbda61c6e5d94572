#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the loaded files set them
#
# What status, lists, metrics and backups report if a cluster lacks replicas, racks or the leader of a shard.

load ../gateway/gateway

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        kill ${viewer:+"$viewer"} 2>/dev/null || true
        stop_gateway
        cluster_teardown
}

state_is() { [ "$({ drmqctl status --json || true; } | jq -r .state)" = "$1" ]; }
metrics_of() { drmqctl -b "$(cluster_address "$1")" metrics; }
has_metric() { metrics_of "$1" | grep -xF "$2" >/dev/null; }
place_of() { drmqctl topics describe "$1" --json | jq -r ".partitions[${2:-0}] | \"\(.leader) \(.shard)\""; }

watch_feed() {
        start_gateway --timeout 30s
        "$BATS_TEST_DIRNAME/../gateway/live-client.pl" "$url" '' >feed 3>&- &
        viewer=$!
}
feed_shows() { jq -eRn "[inputs | fromjson? | select(.type == \"$1\")] | last // {} | $2" feed >/dev/null; }

# all_agree EXIT_STATUS STATE CODES: status, top and the dashboard have that state, and the same list of problems.
all_agree() {
        local status=0

        drmqctl status --json >views || status=$?
        drmqctl top --json --interval 100ms >>views
        jq -Rn '[inputs | fromjson? | select(.type == "cluster")] | last | .state = .health.state' feed >>views
        jq -es --arg state "^$2" --arg codes "$3" 'length == 3 and all(.state | test($state)) and
                (map(.problems | map([.code, .severity, .node, .shard, .action])) | unique | debug |
                        length == 1 and (.[0] | map(.[0]) | unique | join(" ")) == $codes)' views && [ "$status" = "$1" ]
}

@test "status, top and the dashboard agree" {
        cluster_start 3
        drmqctl balance pause
        drmqctl config set limits.delayed 10
        seq 8 | drmq-send later --delay 30d
        drmqctl topics create single --replicas 1
        read -r node _ < <(place_of single)
        cluster_ask $((node % 3 + 1))
        watch_feed
        cluster_until 30 all_agree 0 healthy 'few-replicas limit-near'

        cluster_kill "$node"
        cluster_until 30 all_agree 5 no.quorum 'limit-near no-leader node-down'
        # No write fails if the shard without a leader has no topics.
        drmqctl topics delete single --yes
        cluster_until 30 all_agree 1 degraded 'limit-near node-down voters-missing'
        cluster_kill $(((node + 1) % 3 + 1))
        cluster_until 30 all_agree 5 no.quorum 'no-leader node-down voters-missing'
}

@test "a topic that loses a replica for good makes the cluster degraded, but ready" {
        cluster_start 3
        drmqctl topics create orders --replicas 3
        read -r _ shard < <(place_of orders)
        problem="shard $shard has 2 of the 3 replicas that its topics require"
        has_metric 1 'drmq_shards_short_of_replicas 0'

        run -0 drmqctl node remove 3 --yes
        [[ $output == *"Without node 3, $problem"* ]]
        cluster_ask 1 2
        cluster_until 60 state_is "degraded: $problem"
        run -1 drmqctl status
        has_metric 1 'drmq_shards_short_of_replicas 1'
        has_metric 1 'drmq_healthy 1'
        url=http://$(cluster_address 1) http GET /health
        replies 200
        [[ $body == 'ok, but '* ]]

        watch_feed
        http GET /cluster/status
        replies 200 ".status == \"degraded\" and .shortfalls == [{shard: $shard, text: \"$problem\"}]"
        http GET /health
        replies 200
        wait_until feed_shows cluster ".health == {state: \"degraded\", text: \"S${problem#s}.\"}"

        drmqctl topics delete orders --yes
        cluster_until 30 state_is healthy
}

@test "a rack-aware topic that loses a rack makes the cluster degraded" {
        racks=(- a b b c)
        for node in 1 2 3 4; do cluster_add_node "$node"; done
        for node in 1 2 3 4; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" --set "node.rack=${racks[node]}"
        done
        cluster_ask
        cluster_wait_healthy 60
        drmqctl topics create orders --replicas 3 --rack-aware
        read -r _ shard < <(place_of orders)
        problem="shard $shard has 2 of the 3 racks that its topics require"

        # Without --yes, the command only warns. Rack b has a node to spare.
        for node in 2 3; do
                run -2 drmqctl node remove "$node" </dev/null
                [[ $output != *Without* ]]
        done
        run -0 drmqctl node remove 4 --yes
        [[ $output == *"Without node 4, $problem"* ]]
        cluster_ask 1 2 3
        cluster_until 60 state_is "degraded: $problem"
        has_metric 1 'drmq_shards_short_of_racks 1'
}

@test "while one shard has no leader, its figures are unknown and the others are listed" {
        cluster_start 3
        drmqctl balance pause
        drmqctl topics create split --replicas 1 --partitions 3
        for partition in 0 1 2; do drmq-send split --partition "$partition" a; done
        drmq-send safe a b c
        drmq-recv split -g workers -e >/dev/null
        for partition in 0 1 2; do drmqctl groups commit reader split 0 --partition "$partition"; done
        drmq-recv safe -g workers -n 1 >/dev/null
        read -r node shard < <(place_of split)
        read -r other _ < <(place_of split 1)
        [ "$node" != "$other" ]
        has_metric "$other" 'drmq_offset_group_lag_messages{group="reader",topic="split"} 1'
        cluster_ask "$other" $((6 - node - other))
        watch_feed
        wait_until feed_shows sample '.point.group_lag == 2'

        cluster_kill "$node"
        cluster_wait_leader 0 "$node"
        cluster_wait_leader 1 "$node"
        run -7 --separate-stderr drmqctl groups list --json --timeout 2s
        [[ $stderr == *"shard $shard has no leader"* ]]
        [ "$(jq -sc 'map([.group, .topic, .lag])' <<<"$output")" = '[["workers","safe",2],["workers","split",null],["reader","split",null]]' ]
        run -7 drmqctl groups list --table --timeout 2s
        grep -E '^workers +split +shared +[0-9]+ +unknown ' <<<"$output"
        drmqctl topics list --table | grep -E '^split .* unknown +unknown '
        drmqctl top -n 1 --json | jq -e '.groups_complete == false and (.groups | map(.lag) | sort == [null, null, 2])'

        metrics_of "$other" >metrics
        run -1 grep -E '^drmq_(offset_)?group_lag_messages( |.*"split")' metrics
        grep -F 'drmq_group_dead_total{group="workers",topic="split"} 0' metrics
        http GET /consumer-groups
        replies 200 ".unavailable_shards == [$shard] and (.groups | map(.lag) | sort == [null, null, 2])"
        wait_until feed_shows sample '.point | has("group_lag") and .group_lag == null'

        cluster_node_start "$node"
        cluster_until 30 drmqctl groups list
}

@test "without a leader of shard 0, the groups of a shard that has one are listed" {
        cluster_start 3
        drmqctl balance pause
        drmqctl topics create single --replicas 1
        drmq-send single a b c
        drmq-recv single -g workers -n 1 >/dev/null
        read -r node _ < <(place_of single)
        cluster_kill $((node % 3 + 1))
        cluster_kill $(((node + 1) % 3 + 1))
        cluster_ask "$node"
        wait_until has_metric "$node" 'drmq_raft_leader{shard="0"} 0'

        run -7 --separate-stderr drmqctl groups list --json --timeout 2s
        jq -e '.group == "workers" and .lag == 2' <<<"$output"
        [[ $stderr == *'shard 0 has no leader'* ]]
        run -1 grep '^drmq_ordered_groups ' < <(metrics_of "$node")
}

@test "verify and restore report the shards that archives lack, and archives of different ages" {
        cluster_start 3
        drmqctl balance pause
        drmqctl topics create single --replicas 1
        drmqctl topics create triple --replicas 3
        drmq-send single kept
        read -r node shard < <(place_of single)
        other=$((node % 3 + 1))

        drmq-snapshot create --own-shards -b "$(cluster_address "$node")" --to old.tar.zst
        created=$EPOCHSECONDS
        drmq-snapshot verify old.tar.zst --json | jq -e '.missing_shards == []'
        drmq-send triple newer
        let_time_pass_until "$((created + 2))000" 'the next backup must have a later time'
        run -7 drmq-snapshot create --own-shards -b "$(cluster_address "$other")" --to log.tar.zst
        # A clean stop writes a checkpoint, which then has the list of shards.
        cluster_kill "$other" TERM
        run -7 drmq-snapshot create --dir "$(cluster_data "$other")" --to checkpoint.tar.zst
        drmq-snapshot inspect checkpoint.tar.zst --json | jq -e '.shards[0].checkpoint_index > 0'

        for archive in log checkpoint; do
                run -0 --separate-stderr drmq-snapshot verify - --json <"$archive.tar.zst"
                jq -e ".is_whole and .missing_shards == [$shard]" <<<"$output"
                [[ $stderr == *"The archive lacks shard $shard;"* ]]
                run -7 --separate-stderr drmq-snapshot restore "$archive.tar.zst" --data-dir "$archive" --json
                jq -e ".missing_shards == [$shard]" <<<"$output"
                [[ $stderr == *"No archive has shard $shard,"* && $stderr != *'differ in age'* ]]
                [ -e "$archive/node" ]
        done

        run -0 drmq-snapshot restore old.tar.zst log.tar.zst --data-dir both
        [[ $output == *'differ in age: old.tar.zst is '*' older than log.tar.zst'* ]]
        [[ $output == *'1 topic(s) require more than one replica'* && $output != *'No archive has'* ]]
}

@test "the gateway is healthy if each shard has a leader, also on another node than the one that it asks" {
        cluster_start 3
        drmqctl topics create single --replicas 1 --partitions 3
        start_gateway
        is_healthy() { http GET /health && [ "$code" = 200 ]; }
        wait_until is_healthy

        read -r leader _ < <(place_of single)
        cluster_kill "$leader"
        is_down() { http GET /health && [ "$code" = 503 ] && [[ $body == *'has no leader'* ]]; }
        wait_until is_down
}
