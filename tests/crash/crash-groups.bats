#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Consumer groups on three nodes, where workers and leaders are killed at random: what comes of each message is there
# once, and no position goes back.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume
topic="jobs"

setup_file() { export ROUNDS=${ROUNDS:-$(volume 2 10)}; }
setup() {
        cluster_setup
        cluster_start 3
        drmqctl topics create "$topic"
        pids=()
}
teardown() {
        for pid in "${pids[@]}"; do kill -KILL "$pid" 2>/dev/null || true; done
        cluster_teardown
}

# worker_start NUMBER — a death costs a try: there are enough of them.
# The lease is short, because a new leader waits that long for a worker that was killed during the election.
worker_start() {
        drmq-recv "$topic" -g work --exec cat -P 2 --to out --lease 3s --tries 10000 --backoff 10ms:100ms >"$cluster/worker-$1" 2>&1 3>&- &
        pids[$1]=$!
        disown
}

# wait_for_results N — until so many have come out.
wait_for_results() {
        cluster_until 60 has_lines "$cluster/out" "$1"
}

@test "--exec --to: each message once, whoever is killed" {
        each=50
        drmqctl topics create out --with "$topic"
        drmq-recv out >"$cluster/out" 3>&- &
        pids[9]=$!
        for i in 0 1 2; do worker_start "$i"; done
        for ((i = 0; i < ROUNDS; i++)); do
                seq $((i * each + 1)) $((i * each + each)) | drmq-send "$topic"
                leader=$(cluster_leader 1)
                wait_for_results $((i * each + RANDOM % each))
                cluster_kill "$leader"
                for k in 0 1 2; do
                        wait_for_results $((i * each + RANDOM % each))
                        kill -KILL "${pids[k]}"
                        worker_start "$k"
                done
                cluster_node_start "$leader"
                cluster_wait_healthy 60
        done
        wait_for_results $((ROUNDS * each))
        for i in 0 1 2; do kill -TERM "${pids[i]}"; done

        all_of out | sort -n | cmp - <(seq $((ROUNDS * each)))
        drmqctl groups describe work --json | jq -e '.lag == 0 and .dead == 0 and .lost == 0'
}

# kill_soon NODE — at any moment of what follows; $killer is who does it.
kill_soon() {
        { let_time_pass "0.$((RANDOM % 900 + 100))" 'the kill comes at a random moment' && cluster_kill "$1"; } 3>&- &
        killer=$!
}

@test "send one and take one, a thousand times, and leaders are killed in between: no position goes back" {
        exec 5> >(exec drmq-send "$topic" 3>&-)
        pids[0]=$!
        for ((i = 1; i <= 1000; i++)); do
                if ((i % (1000 / ROUNDS) == 1)); then
                        [ "$i" = 1 ] || { wait "$killer" && cluster_node_start "$leader"; }
                        cluster_wait_healthy 60
                        leader=$(cluster_leader 1)
                        kill_soon "$leader"
                fi
                echo "$i" >&5
                taken=$(drmq-recv "$topic" --single -g me -n 1 --idle 60s)
                [ "$taken" = "$i" ] || {
                        echo "Not what was acknowledged: message $i was sent, and '$taken' taken" >&2
                        return 1
                }
        done
        exec 5>&-
}
