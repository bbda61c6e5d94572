#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# A leader is stopped for longer than an election takes, another one takes messages meanwhile, and then it goes on: whoever
# asks it what the leader has, in that very moment, gets what was acknowledged meanwhile too, or is told to try again.

load ../lib/drmq
load ../lib/cluster
load ../lib/net
load ../lib/volume
topic=numbers

setup_file() {
        local why

        export ROUNDS=${ROUNDS:-$(volume 1 3)}
        why=$(net_is_there) || {
                lacks "$why"
                return 0
        }
        net_begin
}
teardown_file() {
        [ -z "${CLUSTER_NET:-}" ] || net_end
}

setup() {
        skip_where_it_lacks
        cluster_setup
}
teardown() {
        kill -KILL ${asking:+"$asking"} ${reading:+"$reading"} 2>/dev/null || true
        cluster_teardown
}

begin() { # [OPTION]...
        cluster_start 3 "$@"
        drmqctl topics create "$topic"
        partition=$(drmqctl topics describe "$topic" --json | jq '.partitions[0].id')
        sent=0
}

# Connections to a node that ask when they are told to: while it is stopped, so that it has their questions when it goes on.
asking_start() { # NODE
        rm -f "$cluster/ask"
        mkfifo "$cluster/ask"
        : >"$cluster/asked"
        timeout 60 nsenter --net="/run/netns/$CLUSTER_NET" "$BATS_TEST_DIRNAME/../lib/hostile.pl" "$(cluster_address "$1")" \
                ask 20 "$partition" <"$cluster/ask" >"$cluster/asked" 3>&- &
        asking=$!
        exec {ask}>"$cluster/ask"
        wait_until has_lines "$cluster/asked" 1
}
ask_now() {
        echo >&"$ask"
        exec {ask}>&-
        wait_until has_lines "$cluster/asked" 2
}

link_is_down() { # FROM TO
        timeout 5 drmqctl -b "$(cluster_address "$1")" nodes --json --timeout 1s |
                jq -es --argjson to "$2" 'any(.[]; .node == $to and .up == false)'
}

# Stops the leader of shard 1, has another one take a thousand messages, and asks the old one, which is to continue then.
# What it finds: news of the others, links that they have closed, or nothing, because it is cut off.
leader_sleeps() { # news|closed|nothing
        local others i

        leader=$(cluster_leader 1)
        mapfile -t others < <(cluster_live | grep -vx "$leader")
        asking_start "$leader"
        [ "$1" != nothing ] || isolate "$leader"
        cluster_pause "$leader"
        cluster_wait_leader 1 "$leader"
        seq $((sent + 1)) $((sent + 1000)) | drmq-send "$topic" -b "$(cluster_brokers "${others[@]}")"
        sent=$((sent + 1000))
        if [ "$1" = closed ]; then
                for i in "${others[@]}"; do cluster_until 10 link_is_down "$i" "$leader"; done
        fi
        ask_now
}

# What was answered, but for all that was sent, and for refusals after which one tries again.
wrong_answers() {
        awk -v sent="$sent" 'NR > 2 && $1 != "refused" && !(($1 == "offsets" || $1 == "fetch") && $2 == sent) {
                print "Not what was acknowledged: " $0 }' "$cluster/asked"
}

@test "a leader that was stopped, and goes on, tells nobody what was true before" {
        begin
        for ((round = 0; round < ROUNDS; round++)); do
                for finds in news closed nothing; do
                        leader_sleeps "$finds"
                        # Who comes now waits to be let in.
                        timeout 60 drmq-recv "$topic" -e --read-from leader -b "$(cluster_address "$leader")" >"$cluster/read" 3>&- &
                        reading=$!
                        cluster_continue "$leader"
                        [ "$(timeout 60 drmqctl offsets "$topic" -b "$(cluster_address "$leader")" --json | jq .offset)" -eq "$sent" ]
                        wait "$asking"
                        [ "$(wc -l <"$cluster/asked")" -eq 42 ]
                        [ -z "$(wrong_answers | tee /dev/stderr)" ]
                        wait "$reading"
                        seq "$sent" | cmp - "$cluster/read"
                        heal
                        cluster_wait_healthy 60
                done
        done
}

@test "the test notices a leader that believes itself" {
        export CLUSTER_DRMQD=$DRMQ_BUILD/planted/bin/drmqd
        begin --plant stale-read
        for ((round = 0; round < ROUNDS * 5; round++)); do
                leader_sleeps nothing
                cluster_continue "$leader"
                wait "$asking"
                if [ -n "$(wrong_answers | tee /dev/stderr)" ]; then return 0; fi
                heal
                cluster_wait_healthy 60
        done
        false
}
