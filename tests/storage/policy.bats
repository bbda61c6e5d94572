#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2030,SC2031 # a test that changes $topic changes it only for itself
# shellcheck disable=SC2317 # wait_until calls the functions that tests define
#
# Topic settings and logical deletion: retention, purge, cleanup=acked, and exemption from the limits of the log.

load ../lib/drmq
load ../lib/cluster
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() {
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic"
        [ -z "${cluster:-}" ] || cluster_teardown
        [ -z "${mnt:-}" ] || umount -l "$mnt"
}

own_daemon() { # [OPTION]...
        start_drmqd_as "$topic" "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}

# described FILTER [TOPIC]
described() { drmqctl topics describe "${2:-$topic}" --json | jq -c "$1"; }
shows() { [ "$(described "$1" "${3:-}")" = "$2" ]; } # FILTER VALUE [TOPIC]

# Sends each argument as a batch of its own.
send_each() {
        local m
        for m; do drmq-send "$topic" "$m"; done
}

# Returns once the leader has completed a round of decisions that began after the call.
await_round() {
        local probe=probe-$RANDOM$RANDOM
        drmqctl topics create "$probe" --cleanup acked --with "$topic"
        drmq-send "$probe" x
        drmqctl groups commit probe "$probe" 1 >/dev/null
        wait_until shows .messages 0 "$probe"
}

flood() { seq -f %01000.0f 3000 | drmq-send "$@"; }

@test "settings are stored, changed and removed, and survive a restart, a backup and a restore" {
        own_daemon
        drmqctl topics create "$topic" --retention 7d --retention-bytes 50G
        drmqctl topics create prices --cleanup compact --tombstone-retention 2h
        drmqctl topics create plain
        drmqctl topics alter "$topic" --retention 30d --partitions 2
        shows '[.retention_ms, .retention_bytes, .cleanup, (.partitions | length)]' '[2592000000,53687091200,"delete",2]'
        drmqctl topics alter "$topic" --retention forever --retention-bytes default
        seq 10 | drmq-send plain
        drmqctl topics purge plain --before 4 --yes

        local expected="plain 6 default|prices 0 cleanup=compact, tombstone-retention=2h|$topic 0 retention=forever|"
        listed() { drmqctl topics list --json | jq -j '"\(.topic) \(.live_messages) \(.policy)|"'; }
        [ "$(listed)" = "$expected" ]
        drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup"
        stop_drmqd "$topic" KILL
        own_daemon
        [ "$(listed)" = "$expected" ]

        stop_drmqd "$topic"
        drmqctl log dump "$(drmqd_dir "$topic")/data" | grep -q 'purge plain/0 below offset 4'
        rm -r "$(drmqd_dir "$topic")/data"
        drmq-snapshot restore "$BATS_TEST_TMPDIR/backup" --data-dir "$(drmqd_dir "$topic")/data"
        own_daemon
        [ "$(listed)" = "$expected" ]
}

@test "bad settings are rejected, and change nothing" {
        local options
        for options in '--retention 7' '--retention 0s' '--retention soon' '--retention-bytes 5' '--cleanup all' \
                '--tombstone-retention 1d' '--min-compaction-lag 1h' '--timestamps append --timestamp-after 1h' \
                '--cleanup compact --min-compaction-lag 2h --max-compaction-lag 1h'; do
                # shellcheck disable=SC2086
                run_timeout drmqctl topics create "$topic" $options
                expect 2
        done

        drmqctl topics create "$topic" --retention-bytes 1M
        run_timeout drmqctl topics alter "$topic" --max-compaction-lag 1h --partitions 3
        says 'only a compacted topic can have'
        shows '[.policy, (.partitions | length)]' '["retention-bytes=1M",1]'
        run_timeout drmqctl topics alter missing --retention 1d
        says 'no such topic'
}

@test "messages that the settings cannot honor are rejected, and the next ones are accepted" {
        drmqctl topics create "$topic" --retention 1h
        run_timeout drmq-send "$topic" --delay 2h late
        says "delay exceeds the topic's retention"
        drmq-send "$topic" --delay 30min soon

        drmqctl topics alter "$topic" --cleanup compact
        for codec in none zstd; do
                run_timeout drmq-send "$topic" -z "$codec" -K = a=1 "keyless$(printf %01000d 0)"
                says 'requires a key'
        done
        for option in --ttl --delay; do
                run_timeout drmq-send "$topic" -k a "$option" 1min v
                says 'no delay or TTL'
        done
        shows .messages 1
}

@test "a tombstone is sent and shown" {
        drmq-send "$topic" -k a ''
        drmq-send "$topic" -k a --tombstone
        printf 'b\nc\n' | drmq-send "$topic" --tombstone
        [ "$(drmq-recv "$topic" -e -f '%k:%z ')" = 'a: a:tombstone b:tombstone c:tombstone ' ]
        [ "$(drmq-recv "$topic" -e --json | jq -sc 'map(.value)')" = '["",null,null,null]' ]
}

@test "purge deletes by offset, by time or everything, and a group reports what it lost" {
        send_each 0 1 2 3
        drmq-recv "$topic" -g g -n 1
        run_timeout drmqctl topics purge "$topic"
        expect 2
        run_timeout drmqctl topics purge "$topic" --before 5 --yes
        says 'past the end'
        [ "$(drmqctl topics purge "$topic" --before -1h --yes --json | jq .purged)" = 0 ]
        [ "$(drmqctl topics purge "$topic" --before 2 --yes --json | jq .purged)" = 2 ]
        [ "$(all_of "$topic")" = $'2\n3' ]

        local time
        time=$(described '.partitions[0].last_append' | tr -d '"')
        drmqctl topics purge "$topic" --before "$time" --yes
        run_timeout drmq-recv "$topic" -g g -e
        prints 3
        says 'skipped 2 messages'

        drmqctl topics alter "$topic" --partitions 2
        drmq-send "$topic" --partition 1 other
        run_timeout drmqctl topics purge "$topic" --before 1 --yes
        says 'needs a partition'
        drmqctl topics purge "$topic" --partition 0 --yes
        [ "$(all_of "$topic")" = other ]
        drmqctl topics purge "$topic" --yes
        shows '[.messages, .live_bytes]' '[0,0]'
}

@test "retention and log.max_age delete on a quiet log, and only where they apply" {
        own_daemon --set log.max_age=1s
        drmqctl topics create "$topic" --retention 1s
        drmqctl topics create kept --retention forever
        for t in kept plain "$topic"; do drmq-send "$t" m; done
        wait_until shows .messages 0
        wait_until shows .messages 0 plain
        prints_nothing all_of plain
        [ "$(all_of kept)" = m ]
}

@test "a delay that exceeds log.max_age is rejected, unless the topic has a policy" {
        own_daemon --set log.max_age=1h
        run_timeout drmq-send plain --delay 2h late
        says "delay exceeds the topic's retention"
        drmqctl topics create "$topic" --cleanup acked
        drmq-send "$topic" --delay 2h late
}

@test "retention-bytes reports the delayed messages that it deletes before a group exists" {
        own_daemon
        drmqctl topics create "$topic" --retention-bytes 200K
        drmq-send "$topic" --delay 1h late
        flood "$topic" --batch 8K
        wait_until grep -q "removed delayed messages of $topic/0" "$(drmqd_dir "$topic")/log"
}

@test "retention-bytes keeps the newest messages, also if it is set afterwards" {
        seq -f %01000.0f 2000 | drmq-send "$topic" --batch 8K
        drmqctl topics alter "$topic" --retention-bytes 200K
        is_trimmed() { shows '.live_bytes < 230000' true; }
        for last in 2000 4000; do
                wait_until is_trimmed
                all_of "$topic" >"$BATS_TEST_TMPDIR/left"
                [ "$(wc -c <"$BATS_TEST_TMPDIR/left")" -ge 195000 ]
                [ "$(wc -c <"$BATS_TEST_TMPDIR/left")" -le 230000 ]
                [ "$(tail -n 1 "$BATS_TEST_TMPDIR/left")" = "$(seq -f %01000.0f "$last" "$last")" ]
                seq -f %01000.0f 2001 4000 | drmq-send "$topic" --batch 8K
        done
}

@test "acked: a delayed message stays while what follows it goes, for readers and for a new group" {
        drmqctl topics create "$topic" --cleanup acked
        send_each a
        drmq-send "$topic" --delay 1h delayed
        send_each b c d
        await_round
        shows '[.messages, .partitions[0].pinned_state]' '[5,"no-group"]'

        drmq-recv "$topic" -g g -n 4
        wait_until shows .messages 1
        shows .pinned '"group g, partition 0, offset 1 (delayed)"'
        send_each e
        [ "$(all_of "$topic" --from 2)" = e ]
        [ "$(drmq-recv "$topic" -g late -n 1)" = e ]
        [ "$(drmqctl groups describe late --json | jq .lost)" = 4 ]
        drmqctl groups delete late --yes
        drmqctl groups delete g --yes
        await_round
        shows .messages 2
}

@test "acked: a committed offset on another shard and node counts for the whole topic" {
        cluster_setup
        cluster_start 3
        drmqctl shards add --replicas 1
        spans_shards() {
                topic=t$RANDOM$RANDOM
                drmqctl topics create "$topic" --partitions 2 --cleanup acked
                shows '[.partitions[].shard] | unique | length' 2
        }
        wait_until spans_shards
        # The shard with three replicas must be led by a node that does not have the other one.
        cluster_until 20 drmqctl transfer-leader 1 --to "$(cluster_follower 2)"
        local near far
        near=$(described '.partitions[] | select(.shard == 1).partition')
        far=$((1 - near))

        drmq-send "$topic" --partition "$near" a b c
        drmq-send "$topic" --partition "$far" x
        drmqctl groups commit audit "$topic" 0 --partition "$far"
        drmq-recv "$topic" -g g -n 4
        await_round
        shows "[.messages, (.partitions[$near] | .pinned_by, .pinned_state)]" '[4,"audit","not-joined"]'

        drmqctl groups commit audit "$topic" 2 --partition "$near"
        wait_until shows .messages 2
        for node in 1 2 3; do
                [ "$(drmqctl -b "$(cluster_address "$node")" offsets "$topic" --at beginning --json | jq -s 'map(.offset) | add')" = 2 ]
        done
}

@test "a flood does not destroy the delayed job and the dead letter of a topic with a policy" {
        own_daemon --set log.segment_size=1M --set log.max_bytes=3M
        drmqctl topics create "$topic" --cleanup acked
        drmq-send unprotected old
        drmq-send "$topic" poison
        drmq-recv "$topic" -g g -e --exec 'exit 100' || true
        wait_until shows '[.messages, .policy]' '[1,"retention=forever"]' "dlq.g.$topic"
        drmq-send "$topic" --delay 1s job

        is_flooded() {
                flood flood
                shows '.partitions[0].first_offset > 9000' true flood
        }
        wait_until is_flooded
        shows .messages 0 unprotected
        stop_drmqd "$topic" KILL
        own_daemon --set log.segment_size=1M --set log.max_bytes=3M
        [ "$(drmqctl dlq show g "$topic" --json | jq -r .value)" = poison ]
        [ "$(timeout 30 drmq-recv "$topic" -g g -n 1)" = job ]
}

@test "messages are rejected when only exempt data is left, until a purge" {
        own_daemon --set log.segment_size=1M --set log.max_bytes=3M
        drmqctl topics create "$topic" --retention forever
        is_full() { ! flood "$topic" --timeout 1s 2>"$BATS_TEST_TMPDIR/error"; }
        wait_until is_full
        grep -q 'has reached log.max_bytes' "$BATS_TEST_TMPDIR/error"
        shows '.partitions[0].first_offset' 0
        drmqctl topics purge "$topic" --yes
        drmq-send "$topic" again
}

@test "a purge works on a full disk" {
        mkdir -p "$(drmqd_dir "$topic")/data"
        mount -t tmpfs -o size=48M,mode=700 none "$(drmqd_dir "$topic")/data" || skip "needs root to mount"
        mnt=$(drmqd_dir "$topic")/data
        own_daemon --set log.segment_size=1M
        is_full() { ! flood "$topic" --timeout 1s 2>"$BATS_TEST_TMPDIR/error"; }
        wait_until is_full
        grep -q 'disk is .*full' "$BATS_TEST_TMPDIR/error"
        drmqctl topics purge "$topic" --yes
        shows .messages 0
}
