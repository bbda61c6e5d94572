#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The cost of a group is proportional to the number of its topics. The tests count the bytes written to the log.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
n=2000

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() { [ -z "${worker:-}" ] || kill "$worker" 2>/dev/null || true; }

# create FIRST LAST — topics with one message each.
create() {
        seq -f "$topic.%.0f" "$1" "$2" | drmqctl topics create - >/dev/null
        seq "$1" "$2" | sed "s/.*/{\"topic\":\"$topic.&\",\"value\":\"&\"}/" | drmq-send --json "$topic.$1"
}

log_bytes() {
        drmqctl metrics | awk '/^drmq_log_written_bytes_total/ { n += $2 } END { printf "%.0f\n", n }'
}

# The target is 10 MB for 10,000 topics.
is_cheap() { # BYTES-BEFORE
        local bytes=$(($(log_bytes) - $1))

        echo "$bytes bytes for $n topics"
        [ "$bytes" -gt 0 ] && [ "$bytes" -lt $((n * 1000)) ]
}

@test "topics that match a pattern" {
        create 1 $n
        before=$(log_bytes)
        timeout 60 drmq-recv "$topic.*" -g "$topic" -n $n | sort -n | cmp - <(seq $n)
        is_cheap "$before"
}

@test "topics that are named on the command line" {
        create 1 $n
        before=$(log_bytes)
        mapfile -t names < <(seq -f "$topic.%.0f" $n)
        timeout 60 drmq-recv "${names[@]}" -g "$topic" -n $n | sort -n | cmp - <(seq $n)
        is_cheap "$before"
}

@test "topics that appear later do not make the worker join the others again" {
        create 1 $n
        drmq-recv "$topic.*" -g "$topic" --take 16 >"$BATS_TEST_TMPDIR/out" 3>&- &
        worker=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/out" $n
        is_done() { [ "$(drmqctl groups list --json | jq -s 'map(.lag) | add')" -eq 0 ]; }
        wait_until is_done

        before=$(log_bytes)
        create $((n + 1)) $((n + 1))
        wait_until has_lines "$BATS_TEST_TMPDIR/out" $((n + 1))
        # Joining takes more than 20 bytes per topic.
        [ $(($(log_bytes) - before)) -lt $((n * 20)) ]
}
