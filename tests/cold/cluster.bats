#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes with a bucket: eviction, outages, failover and deletion. The tests share the cluster, and each has its own topic.
# shellcheck disable=SC2154 # cold.bash and bats set the variables

load cold
load ../lib/transactions

cluster=$BATS_FILE_TMPDIR/cluster

setup_file() {
        bucket_start
        use_prefix three
        cluster_setup
        cluster_start 3 "${cold[@]}" --set cold.delete_after=1s
}

teardown_file() {
        cluster_teardown
        store_stop
}

setup() {
        use_prefix three
        cd "$BATS_TEST_TMPDIR" || return
        topic=topic$BATS_TEST_NUMBER
        drmqctl topics create "$topic" --retention 365d --local-retention 1d
}

teardown() {
        end_transaction KILL
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
        bucket_up
}

is_only_cold() { ! on_disk "$1-0" "$cluster"/*/data && bucket_has_text "$1-0"; }
# Orphans may be deleted meanwhile, so the number of objects need not grow.
has_new_object() { bucket_objects | grep -vxFf "$1" >/dev/null; }
is_erased() { flush && ! bucket_has_text "$1"; }
health_says() { curl -s --noproxy '*' "http://$(cluster_address "$1")/health" | grep -q "$2"; }
metric() { drmqctl metrics -b "$(cluster_address "$1")" | awk -v name="$2" '$1 == name { print $2 }'; }

@test "a flush moves the messages to the bucket, and every node still serves them" {
        drmqctl topics create local
        send_lines local 1 100
        send_lines "$topic" 1 15000
        status_is ".state == \"ok\" and .url == \"$url\" and .cold_bytes == 0 and .pending_bytes > 3e6"

        flush
        is_only_cold "$topic"
        run ! bucket_has_text local-0
        status_is '.state == "ok" and .cold_bytes > 3e6 and .objects > 2 and .pending_bytes == 0 and .upload_lag_usec == 0'
        status_is "[.topics[] | [.topic, .local_bytes, .cold_bytes > 3e6]] == [[\"$topic\", 0, true]]"
        [ "$(metric "$(cluster_leader 1)" drmq_cold_bytes)" -gt 3000000 ]

        send_lines "$topic" 15001 15100
        for node in 1 2 3; do holds "$topic" 1 15100 -b "$(cluster_address "$node")"; done
        holds local 1 100
}

@test "a pack beside evicted messages is repaired from the other replicas" {
        drmqctl topics create beside
        send_lines "$topic" 1 100
        send_lines beside 1 100
        flush
        place=$(grep -raob -m 1 --include='*.pack' --include='*.seg' beside-0 "$(cluster_data 2)" | head -n 1)
        IFS=: read -r file at _ <<<"$place"
        printf X | dd of="$file" bs=1 seek="$at" conv=notrunc status=none
        is_repaired() { drmqctl scrub start --wait && ! on_disk Xeside-0 "$(cluster_data 2)"; }
        wait_until is_repaired
        holds beside 1 100 --read-from 2
        holds "$topic" 1 100 --read-from 2
        is_only_cold "$topic"
}

@test "an outage during uploads loses nothing, and status, health and flush report it" {
        bucket_objects >before
        send_lines "$topic" 1 50000
        drmqctl cold flush >/dev/null
        wait_until has_new_object before
        bucket_down

        send_lines "$topic" 50001 50100
        holds "$topic" 50001 50100 --from 50000
        run_timeout drmqctl cold flush --wait
        expect 1
        says 'Cannot flush to the bucket: shard'
        run_timeout drmqctl cold status --json
        expect 1
        jq -e '.state == "failing" and .errors > 0 and .pending_bytes > 0 and .failure != null' <<<"$output"
        leader=$(cluster_leader 1)
        wait_until health_says "$leader" 'ok, but shard . cannot use the bucket; its upload lag is'
        [ "$(metric "$leader" drmq_cold_failing)" -eq 1 ]

        bucket_up
        flush
        is_only_cold "$topic"
        holds "$topic" 1 50100
        cluster_wait_healthy
}

@test "a reader waits for the end of an outage, and skips nothing" {
        send_lines "$topic" 1 200000 # more than the node's cache and the reader's buffers hold
        flush
        mkfifo pipe
        drmq-recv "$topic" -e --timeout 100s >pipe 3>&- &
        reader=$!
        exec 6<pipe
        read -r first <&6
        bucket_down
        { echo "$first" && cat; } <&6 >received 3>&- &
        copier=$!
        exec 6<&-
        wait_until status_is '.state == "failing"'
        kill -0 "$reader"

        bucket_up
        wait "$reader"
        wait "$copier"
        cmp received <(lines "$topic" 1 200000)
        drmqctl topics delete "$topic" --yes
        flush
        cluster_wait_healthy
}

@test "a new leader completes a flush that nobody waits for" {
        send_lines "$topic" 1 100
        bucket_down
        drmqctl cold flush >/dev/null
        leader=$(cluster_leader 1)
        cluster_kill "$leader"
        bucket_up
        wait_until status_is "any(.topics[]; .topic == \"$topic\" and .local_bytes == 0 and .cold_bytes > 0)"
        holds "$topic" 1 100
        cluster_node_start "$leader"
        cluster_wait_healthy
}

@test "a new leader continues the uploads, and sweeps the orphans of the old one" {
        bucket_objects >before
        send_lines "$topic" 1 30000
        leader=$(cluster_leader 1)
        drmqctl cold flush >/dev/null
        wait_until has_new_object before
        cluster_kill "$leader"
        echo 'an orphan' >orphan
        bucket_put "$(bucket_objects | head -n 1 | sed 's/[0-9a-f]\{8\}\.pack$/00000000.pack/')" orphan
        cluster_wait_leader 1 "$leader"

        send_lines "$topic" 30001 30100
        flush
        holds "$topic" 1 30100
        wait_until is_erased 'an orphan'
        drmqctl topics create later --local-retention 1h # a node that is down does not prevent this

        cluster_node_start "$leader"
        cluster_wait_healthy
        flush
        is_only_cold "$topic"
        status_is ".objects == $(bucket_objects | wc -l) or .garbage_bytes > 0"
}

@test "a purge erases the messages in the bucket, also if a deletion follows" {
        drmqctl topics create doomed --local-retention 1d
        send_lines doomed 1 100
        lines secret 1 100 | drmq-send "$topic" --compress none
        send_lines "$topic" 1 100
        flush
        is_only_cold secret
        is_only_cold doomed

        drmqctl topics purge "$topic" --before 100 --yes
        drmqctl topics purge doomed --yes
        drmqctl topics delete doomed --yes
        flush
        run ! bucket_has_text 'secret-0\|doomed-0'
        holds "$topic" 1 100
}

@test "retention deletes objects" {
        send_lines "$topic" 1 100
        flush
        is_only_cold "$topic"
        drmqctl topics alter "$topic" --retention 1s
        wait_until is_erased "$topic-0"
}

@test "an open transaction stays local, and aborted messages stay hidden in the bucket" {
        open_transaction "$topic"
        end_transaction TERM
        echo kept | drmq-send "$topic"
        wait_until shows "$topic" kept
        open_transaction "$topic"
        flush
        shows "$topic" kept
        status_is ".topics[] | select(.topic == \"$topic\") | .cold_bytes > 0 and .local_bytes > 0"

        end_transaction
        wait_until shows "$topic" 'kept one two'
        flush
        status_is ".topics[] | select(.topic == \"$topic\") | .local_bytes == 0"
        shows "$topic" 'kept one two'
}

@test "a new replica copies no cold data, and serves it" {
        send_lines "$topic" 1 10000
        flush
        cluster_kill 3
        cluster_wipe 3
        cluster_node_start 3
        cluster_wait_healthy 60
        run ! on_disk "$topic-0" "$(cluster_data 3)"
        drmqctl transfer-leader 1 --to 3
        holds "$topic" 1 10000 -b "$(cluster_address 3)"
}

@test "a missing object stops readers until its loss is accepted" {
        flush
        bucket_objects >before
        send_lines "$topic" 1 100
        flush
        key=$(bucket_objects | comm -13 before -)
        bucket_delete "$key"
        echo after | drmq-send "$topic"

        drmq-recv "$topic" -g workers -n 1 >received 3>&- &
        reader=$!
        wait_until status_is ".failure // \"\" | contains(\"$key is missing\")"
        [ ! -s received ]

        run_timeout drmqctl cold accept-loss "${key%/*}/$(printf %020d-%020d 1 1).pack" --yes
        expect 1
        says 'no such object'
        drmqctl cold accept-loss "$url/$key" --yes
        wait_until has_lines received 1
        [ "$(cat received)" = after ]
}

@test "a shard whose only replica is lost is recovered from the bucket" {
        drmqctl config set cluster.spread_after off
        shard=$(drmqctl shards add --replicas 1)
        cluster_wait_healthy 60
        drmqctl topics create alone --partitions 4 --local-retention 1d
        seq 1000 | sed 's,.*,&=&,' | drmq-send alone -K =
        wait_until flush
        lost=$(cluster_leader "$shard")
        cluster_kill "$lost" KILL
        cluster_wipe "$lost"
        cluster_node_start "$lost"
        wait_until grep -q 'has no quorum without the previous disk' "$cluster/$lost/log"
        drmqctl node replace "$lost" "$(cluster_address "$lost")" --yes
        wait_until test -e "$(cluster_data "$lost")/shard-$shard"
        cluster_kill "$lost" TERM

        drmqctl node recover --data-dir "$(cluster_data "$lost")" --shard "$shard" --accept-loss --from-bucket "$url"
        cluster_node_start "$lost"
        all_of alone | sort -n | cmp - <(seq 1000)
        wait_until flush
}
