#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Thousands of clients at a time, over real sockets: all of them stand, the node answers others, holds little memory for them,
# and gives it back when they have gone.

load ../lib/drmq
load ../lib/volume
topic=t$BATS_TEST_NUMBER
crowd=$(volume 2000 10000)

setup_file() {
        ulimit -n "$(ulimit -H -n)"
        [ "$(ulimit -n)" -ge 12000 ] || {
                lacks "12,000 descriptors are not allowed here (ulimit -n)"
                return 0
        }
        start_drmqd --set "limits.connections=$crowd" --set "limits.idle=$(volume 10s 30s)"
}
setup() {
        skip_where_it_lacks
        client=
}
# A crowd that a failed test leaves would take the next one its connections.
teardown() {
        [ -z "$client" ] || kill "$(pgrep -P "$client")" 2>/dev/null || true
}
teardown_file() {
        [ ! -d "$(drmqd_dir)" ] || stop_drmqd
}

hostile() { # WHAT [ARGUMENT]...
        timeout 300 "$BATS_TEST_DIRNAME/../lib/hostile.pl" "$(cat "$(drmqd_dir)/address")" "$@"
}

metric() {
        drmqctl metrics | awk -v name="$1" '$1 == name { print $2 }'
}

resident_mib() {
        awk '/^VmRSS/ { print int($2 / 1024) }' "/proc/$(cat "$(drmqd_dir)/pid")/status"
}

# Ten thousand greetings, one after another, take a busy machine minutes; hostile() gives up after five.
wait_long() { # COMMAND...
        wait_within 280 "$@"
}

# crowd_comes HOW [ARGUMENT]...
crowd_comes() {
        mkfifo "$BATS_TEST_TMPDIR/crowd"
        hostile crowd "$@" <"$BATS_TEST_TMPDIR/crowd" >"$BATS_TEST_TMPDIR/out" 3>&- &
        client=$!
        exec {hold}>"$BATS_TEST_TMPDIR/crowd"
        wait_long has_lines "$BATS_TEST_TMPDIR/out" 1
}

# All of them are still there; then they go.
crowd_goes() {
        echo >&"$hold"
        exec {hold}>&-
        wait "$client"
        grep -qx "stood $1" "$BATS_TEST_TMPDIR/out"
        is_alone
}

is_alone() {
        wait_long eval '[ "$(metric drmq_connections)" = 1 ]'
}

# It answers others meanwhile; what it holds is below a generous bound.
node_works() { # MIB
        seq 1000 | drmq-send "$topic"
        [ "$(all_of "$topic" | tail -n 1)" = 1000 ]
        drmqctl status >/dev/null
        echo "# $BATS_TEST_DESCRIPTION: $(resident_mib) MiB resident" >&3
        [ "$(resident_mib)" -lt "$1" ]
}

# What an idle node has, and what the allocator may keep.
memory_is_back() { # MIB
        wait_long eval "[ \$(resident_mib) -lt $1 ]"
        echo "# when they have gone: $(resident_mib) MiB" >&3
}

@test "idle connections" {
        crowd_comes $((crowd - 10)) idle
        node_works "$(volume 45 150)"
        crowd_goes $((crowd - 10))
        memory_is_back 40
}

@test "long polls" {
        drmqctl topics create quiet
        id=$(drmqctl topics describe quiet --json | jq '[.. | objects | .id? // empty] | first')
        crowd_comes $((crowd - 10)) polls "$id"
        [ "$(metric drmq_polls_used_bytes)" -gt 100000 ]
        node_works "$(volume 60 200)"
        crowd_goes $((crowd - 10))
        [ "$(metric drmq_polls_used_bytes)" = 0 ]
        memory_is_back 40
}

@test "members of a group: each has a message, and when they go others get them all" {
        drmqctl topics create shared
        id=$(drmqctl topics describe shared --json | jq '.partitions[0].id')
        crowd_comes $((crowd - 10)) members "$id"
        drmqctl groups list --json | jq -e ".group == \"crowd\" and .members == $((crowd - 10))"
        seq $((crowd + 10)) | drmq-send shared
        drmqctl groups list --json | jq -e ".leased == $((crowd - 10)) and .lag == $((crowd + 10))"
        node_works "$(volume 60 200)"
        timeout 60 drmq-recv shared -g crowd -n 20 | cmp - <(seq $((crowd - 9)) $((crowd + 10)))

        crowd_goes $((crowd - 10))
        all_left() { drmqctl groups list --json | jq -e '.members == 0 and .leased == 0'; }
        wait_until all_left
        timeout 60 drmq-recv shared -g crowd -n $((crowd - 10)) | sort -n | cmp - <(seq $((crowd - 10)))
        memory_is_back 40
}

@test "half frames, until their time is up" {
        crowd_comes $((crowd - 10)) halves
        node_works "$(volume 60 200)"
        is_alone # limits.idle
        [ "$(metric drmq_partial_requests_used_bytes)" -le 65536 ] # of the one that asks
        memory_is_back 40
        exec {hold}>&-
        wait "$client" || true
}

@test "a connection over the limit is refused; that is counted, and told of once" {
        refused=$(metric drmq_connections_refused_total)
        crowd_comes $((crowd - 10)) idle
        [ "$(hostile extra 110 0.4 greet)" = 'refused 100' ]
        crowd_goes $((crowd - 10))
        [ $(($(metric drmq_connections_refused_total) - refused)) -eq 100 ]
        [ "$(grep -c " rejected: the limit of $crowd is reached" "$(drmqd_dir)/log")" -eq 1 ]
}

@test "readers of half a gigabyte" {
        head -c 100000000 /dev/zero | tr '\0' x | fold -w 1000 | drmq-send "$topic"
        for i in 1 2 3 4 5; do
                all_of "$topic" >"$BATS_TEST_TMPDIR/read.$i" 3>&- &
                readers[i]=$!
        done
        for i in 1 2 3 4 5; do
                wait "${readers[i]}"
                [ "$(wc -c <"$BATS_TEST_TMPDIR/read.$i")" -eq 100100000 ]
                rm "$BATS_TEST_TMPDIR/read.$i"
        done
        is_alone
        memory_is_back 40
}

@test "large requests of several senders" {
        # A node of its own: what crowds left free in the heap of the other hides how much comes back.
        stop_drmqd
        start_drmqd
        head -c 15000000 /dev/urandom | base64 -w 7000000 >"$BATS_TEST_TMPDIR/in"
        for i in 1 2 3 4; do
                drmq-send "$topic" <"$BATS_TEST_TMPDIR/in" 3>&- &
                senders[i]=$!
        done
        wait "${senders[@]}"
        awk '/^VmHWM/ { exit $2 < 30 * 1024 }' "/proc/$(cat "$(drmqd_dir)/pid")/status" # there was a peak
        is_alone
        memory_is_back 30
}
