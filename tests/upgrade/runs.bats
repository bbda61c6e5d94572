#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster and upgrade.bash set them
#
# A producer may send runs of batches only once every node remembers them.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${sender:-}" ] || kill "$sender" 2>/dev/null || true
        cluster_teardown
}

has_message() { drmq-recv q -e | grep -qx "$1"; }

# send_and_kill FIRST NODE: kills the node while it leads a send of 3,000 batches, and starts the current build there.
send_and_kill() {
        cluster_until 20 drmqctl transfer-leader 1 --to "$2"
        seq "$1" $(($1 + 2999)) | jq -c '{value: tostring, deliver_at_ms: ((now + 3600 | floor) * 1000 + .)}' >input
        drmq-send q --json --timeout 2min <input 3>&- &
        sender=$!
        cluster_until 20 has_message "$1"
        cluster_kill "$2" KILL
        cluster_node_start "$2"
        wait "$sender"
        sender=
        cluster_wait_healthy 60
}

@test "messages with their own times are stored once while the leaders of a release are killed and upgraded" {
        old cluster_start 3
        drmqctl topics create q
        send_and_kill 1 1
        send_and_kill 3001 2
        send_and_kill 6001 3
        cluster_until 20 grep -q "All nodes support feature level $current_level" "$cluster"/[123]/log
        send_and_kill 9001 1
        old drmq-recv q -e | cmp - <(seq 12000)
}
