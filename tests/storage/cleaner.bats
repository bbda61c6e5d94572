#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The cleaner and drmqctl clean: deleted messages leave the disk, and the others stay readable.

load ../lib/drmq
load ../lib/cluster
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

small=(--set log.segment_size=1M --set log.checkpoint_size=1M)

setup() {
        cluster_setup
}

teardown() {
        cluster_teardown
}

lines() { # WORD FIRST LAST
        seq -f "$1-%0200.0f" "$2" "$3"
}

# Both topics share every segment: 6 MB of SECRET and 1.2 MB of kept.
fill() {
        local i

        for ((i = 0; i < 6; i++)); do
                lines SECRET $((i * 5000)) $((i * 5000 + 4999)) | drmq-send secret
                lines kept $((i * 1000)) $((i * 1000 + 999)) | drmq-send kept
        done
}

is_gone() { # NODE...
        local node

        for node in "$@"; do
                if grep -rqs SECRET- "$(cluster_data "$node")"; then return 1; fi
        done
}

kept_is_intact() { # [OPTION OF drmq-recv]...
        cmp <(all_of kept "$@") <(lines kept 0 5999)
}

cleaner() { # FIELD [NODE]
        drmqctl clean status --json 2>/dev/null | jq -s "map(select(.node == ${2:-1}).$1) | add"
}

metric() { # NAME
        drmqctl metrics | awk -v name="$1{shard=\"1\"}" '$1 == name { print $2 }'
}

@test "a deleted topic leaves the disk by itself, and the other is read from packs" {
        cluster_start 1 "${small[@]}" --set log.clean_within=1s
        fill
        when=$(drmq-recv kept --from 3000 -n 1 -f '%T')
        when=@${when%???}.${when: -3}
        run ! is_gone 1

        drmqctl topics delete secret --yes
        wait_until is_gone 1
        wait_until grep -q 'have been removed from the files of shard 1' "$cluster/1/log"
        [ "$(metric drmq_store_packs)" -gt 0 ]
        [ "$(metric drmq_cleaner_freed_bytes_total)" -gt 5000000 ]

        cluster_kill 1
        cluster_node_start 1
        cluster_wait_healthy
        kept_is_intact
        kept_is_intact -g workers
        # This lease begins in the store and ends in the Raft log.
        drmq-send kept last
        [ "$(all_of kept -g others --take 10000 | wc -l)" -eq 6001 ]
        [ "$(drmq-recv kept --from "$when" -n 1 -f '%o')" -eq 3000 ]
        [ "$(drmq-recv kept --from 4321 -n 1)" = "$(lines kept 4321 4321)" ]
}

@test "clean --wait removes purged messages from all nodes" {
        cluster_start 3 "${small[@]}"
        fill
        drmqctl topics purge secret --yes
        run_timeout drmqctl clean --wait --progress --json
        expect 0
        says freed
        jq -es 'length == 3 and all(.state == "ok" and .freed_bytes > 5000000 and .packs > 0)' <<<"$output"
        is_gone 1 2 3
        for node in 1 2 3; do
                kept_is_intact --read-from "$node"
        done
}

@test "a node that was down during a purge catches up and cleans too" {
        cluster_start 3 "${small[@]}" --set log.clean_within=1s
        fill
        away=$(cluster_follower 1)
        cluster_kill "$away"
        drmqctl topics purge secret --yes
        wait_until is_gone "$(cluster_leader 1)"
        wait_until is_down "$away"
        run_timeout drmqctl clean
        expect 1
        says "Node $away is down"

        cluster_node_start "$away"
        cluster_wait_healthy
        wait_until is_gone 1 2 3
        kept_is_intact --read-from "$away"
}
is_down() { # NODE
        drmqctl nodes --json 2>/dev/null | jq -es "any(.node == $1 and (.up | not))" >/dev/null
}

@test "the leader keeps its log for a lagging member, but only up to log.lag_bytes" {
        cluster_start 3 "${small[@]}" --set log.lag_bytes=5M
        drmqctl topics create kept --retention forever
        leader=$(cluster_leader 1)
        away=$(cluster_follower 1)
        cluster_kill "$away"

        for ((i = 0; i < 12; i++)); do
                lines kept 1 5000 | drmq-send kept
                if ((i == 3)); then
                        [ "$(cleaner store_bytes "$leader")" -lt 100000 ]
                fi
        done
        has_moved() { [ "$(cleaner store_bytes "$leader")" -gt 5000000 ]; }
        wait_until has_moved
        [ "$(cleaner log_bytes "$leader")" -gt 4000000 ]
}

@test "catch-up sends a returning node only the packs that it lacks" {
        cluster_start 3 "${small[@]}" --set log.lag_bytes=off
        drmqctl topics create kept --retention forever
        away=$(cluster_follower 1)
        for ((i = 0; i < 70000; i += 5000)); do
                if ((i == 50000)); then
                        drmqctl clean --wait
                        cluster_kill "$away"
                        cluster_wait_leader 1 "$away"
                        drmqctl topics create marker
                        drmq-send marker x
                        missed=$(log_index "$(cluster_leader 1)" last_index)
                fi
                lines kept "$i" $((i + 4999)) | drmq-send kept
        done
        # Neither of the others may be able to send the missed entries, from its log or from memory.
        has_moved() { [ "$(log_index "$1" first_index)" -gt "$missed" ]; }
        for node in $(cluster_live); do
                wait_until has_moved "$node"
                cluster_kill "$node"
                cluster_node_start "$node"
                wait_until drmq-send marker x
        done

        cluster_node_start "$away"
        wait_until grep -q 'Shard 1 finished catch-up' "$cluster/$away/log"
        [ "$(received "$away")" -lt 9000000 ]
        cmp <(all_of kept --read-from "$away") <(lines kept 0 69999)

        # Without its manifest, the node needs everything.
        cluster_kill "$away"
        rm "$(cluster_data "$away")/shard-1/manifest"
        : >"$cluster/$away/log"
        cluster_node_start "$away"
        wait_until grep -q 'Shard 1 finished catch-up' "$cluster/$away/log"
        [ "$(received "$away")" -gt 14000000 ]
        cmp <(all_of kept --read-from "$away") <(lines kept 0 69999)
        has_no_leftovers() { [ "$(du -sb "$(cluster_data "$away")/shard-1" | cut -f 1)" -lt 21000000 ]; }
        wait_until has_no_leftovers
}
log_index() { # NODE FIELD
        drmqctl -b "$(cluster_address "$1")" status --json 2>/dev/null | jq ".shards[] | select(.shard == 1).$2"
}
received() { # NODE
        sed -n 's/.*Shard 1 finished catch-up.* \([0-9]*\) bytes in.*/\1/p' "$cluster/$1/log" | head -n 1
}

@test "a delayed message does not keep the acknowledged ones on the disk" {
        cluster_start 1 "${small[@]}" --set log.clean_within=1s
        drmqctl topics create secret --cleanup acked
        drmq-send secret later --delay 1h
        lines SECRET 1 30000 | drmq-send secret
        drmq-recv secret -g workers -n 30000 >/dev/null
        wait_until is_gone 1
        [ "$(all_of secret)" = later ]
}

@test "log.max_bytes frees the flood and keeps a topic with a policy" {
        cluster_start 1 "${small[@]}" --set log.max_bytes=4M
        drmqctl topics create kept --retention forever
        fill
        lines flood 1 60000 | drmq-send flood
        is_trimmed() { prints_nothing all_of secret; }
        wait_until is_trimmed
        drmqctl clean --wait
        is_gone 1
        [ "$(metric drmq_log_size_bytes)" -lt 7000000 ]
        kept_is_intact
}

@test "clean --wait frees the padding of a quiet log on all nodes, without a policy" {
        cluster_start 3 --set log.sector_size=4096
        drmqctl topics create slow
        # The followers are asked first.
        drmqctl transfer-leader 1 --to 3
        for ((i = 1; i <= 150; i++)); do
                printf '%0100d\n' "$i" | drmq-send slow
        done
        drmqctl clean --wait
        for node in 1 2 3; do
                [ "$(cleaner store_bytes "$node")" -gt 15000 ]
                [ "$(cleaner store_bytes "$node")" -le $((4 * 15000)) ]
                [ "$(cleaner log_bytes "$node")" -le 300000 ]
                cmp <(all_of slow --read-from "$node") <(seq -f %0100.0f 150)
        done
}

@test "a missing pack is reported, and is not taken for deleted messages" {
        cluster_start 1 "${small[@]}"
        fill
        drmqctl topics delete secret --yes
        drmqctl clean --wait
        cluster_kill 1
        packs=("$(cluster_data 1)"/shard-1/*.pack)
        rm "${packs[0]}"
        cluster_node_start 1
        wait_until grep -q "${packs[0]##*/}.*is missing or corrupt" "$cluster/1/log"
        cluster_wait_leader 1
        run_timeout drmq-recv kept -e
        [ "$status" -ne 0 ]
        says corrupt
}

# Whether at most that many finished jobs are left in the files of node 1.
keeps_at_most() {
        drmqctl clean >/dev/null
        [ "$(grep -raoh SECRET- "$(cluster_data 1)" | wc -l)" -le "$1" ]
}

@test "delayed jobs do not keep the finished ones between them on disk" {
        cluster_start 1 "${small[@]}"
        drmqctl topics create jobs --cleanup acked
        seq 1500 | jq -c '{value: "later-\(.)", delay_ms: 2592000000}, (range(10) | {value: ("SECRET-" + "x" * 200)})' | drmq-send jobs --json
        [ "$(timeout 60 drmq-recv jobs -g g -e | wc -l)" = 15000 ]
        wait_until keeps_at_most 1500

        cluster_kill 1 TERM
        drmqctl log salvage "$(cluster_data 1)" --to "$cluster/salvaged"
        rm -r "$(cluster_data 1)"
        mv "$cluster/salvaged" "$(cluster_data 1)"
        cluster_node_start 1 "${small[@]}"
        cluster_wait_healthy
        drmqctl topics describe jobs --json | jq -e '.messages == 1500'
        seq 0 11 16499 | xargs drmqctl jobs run g jobs >/dev/null
        timeout 60 drmq-recv jobs -g g -n 1500 | sort -V | cmp - <(seq -f later-%.0f 1500)
}

@test "a job in a long back-off does not keep the finished ones of its batch on disk" {
        local codec

        cluster_start 1 "${small[@]}"
        for codec in none lz4; do
                drmqctl topics create "$codec" --cleanup acked
                seq 3000 | awk '{ printf "%s-%0600d\n", $1 % 100 ? "SECRET" : "failing", $1 }' | drmq-send "$codec" -z "$codec" --linger 10s
                timeout 60 drmq-recv "$codec" -g g -n 3000 --no-commit --lease 1h --json >"$cluster/jobs"
                jq -r 'select(.value | startswith("failing")).lease' "$cluster/jobs" | xargs drmqctl groups nack --delay 1h >/dev/null
                jq -r 'select(.value | startswith("SECRET")).lease' "$cluster/jobs" | xargs drmqctl groups ack >/dev/null
        done
        wait_until keeps_at_most 300

        for codec in none lz4; do
                seq 99 100 2999 | xargs drmqctl jobs run g "$codec" >/dev/null
                timeout 60 drmq-recv "$codec" -g g -n 30 | sort | cmp - <(seq -f failing-%0600.0f 100 100 3000)
        done
        cluster_kill 1 TERM
        drmqctl log verify "$(cluster_data 1)"
}
