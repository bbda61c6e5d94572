#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data that uses the features of levels 6 and 7 opens, complete, with the current build.

load ../gateway/gateway
load ../lib/access
load upgrade

# The release writes one directory, which each test copies: "killed" has the changes in its log, and "stopped" in
# its checkpoints.
setup_file() {
        cd "$BATS_FILE_TMPDIR" || return
        use_node source
        old start_drmqd_as source --set log.segment_size=1M --set node.rack=r1
        old start_gateway
        old fill_features source
        stop_gateway
        old feature_state >state
        old drmq-snapshot create --to running.tar.zst
        stop_drmqd source KILL
        cp -a source/data killed
        old start_drmqd_as source --set log.segment_size=1M --set node.rack=r1
        stop_drmqd source
        cp -a source/data stopped
}

teardown_file() {
        stop_gateway
        stop_drmqd source KILL
}

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        mkdir "$(drmqd_dir "$node")"
        cd "$BATS_TEST_TMPDIR" || return
        use_node "$node"
}

teardown() {
        stop_gateway "gateway-$node"
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
}

# Prints the messages, settings and access rules that fill_features() wrote. It runs the released tools, because later
# ones may print more.
feature_state() {
        local topic list

        for topic in kept sized acked cut prices placed; do
                drmq-recv "$topic" -e -f '%t %p %o %T %k %v\n' | sort
                drmqctl topics describe "$topic" --json | jq -c '{topic, created, cleanup, retention_forever, retention_ms,
                        retention_bytes, tombstone_retention_ms,
                        partitions: [.partitions[] | {id, shard, first_offset, next_offset}]}'
        done
        for list in users acl tokens quota; do
                drmqctl "$list" list
        done
        drmqctl groups list --json | jq -c '{group, topic, kind, lag}'
        drmqctl config show auth.anonymous --json | jq -r .value
}

# Starts the current daemon on $data, and checks that all state is there and has its effect.
opens_with_features() {
        drmqctl log verify "$data"
        start_drmqd_as "$node" --set log.segment_size=1M --set node.rack=r1
        wait_until is_at_level "$current_level"
        old feature_state | diff "$BATS_FILE_TMPDIR/state" -

        TCP=$(cat "$(drmqd_dir "$node")/address")
        [ "$(as ann drmq-recv cut -g inorder --ordered -n 1)" = 70 ]
        denied ann 'User ann may not' drmq-send cut denied
        denied anonymous 'User anonymous may not' drmqctl topics create denied
        DRMQ_TOKEN_FILE=$BATS_FILE_TMPDIR/token drmqctl -b "$TCP" whoami --json | jq -e '.user == "ann"'
        [ "$(kafka_offset "$node")" = '42 a note' ]

        start_gateway_as "gateway-$node"
        http POST /topics/kept/produce -H 'Idempotency-Key: once' -d '{"value":"once"}'
        replies 200
        [ "$(drmq-recv kept -e | grep -c once)" = 1 ]
        http POST /consumer-groups/holders/topics/kept/ack -d "$(jq -c '.messages[0] | {lease}' "$BATS_FILE_TMPDIR/held")"
        replies 200
        [ "$(drmqctl groups why holders kept 0 --json | jq -r .state)" = acknowledged ]

        # The current cleaner rewrites the packs of the release.
        drmq-send prices -K : hot:3
        drmqctl clean --wait
        [ "$(drmq-recv prices -e -f '%k=%v ')" = 'first=1 gone= hot=3 ' ]
        stop_drmqd "$node"
        drmqctl log verify "$data"
}

@test "a directory with packs, policies, users and offsets, after a clean stop" {
        cp -a "$BATS_FILE_TMPDIR/stopped" "$data"
        [ "$(checkpoint_version 0)" = 7 ]
        [ "$(checkpoint_version 1)" = 7 ]
        [ "$(od -A n -t u1 -j 8 -N 1 "$(printf '%s\n' "$data"/shard-1/checkpoint-* | tail -n 1)")" -eq 2 ]
        [ -e "$data/shard-1/manifest" ]
        [ -n "$(find "$data" -name '*.pack')" ]
        drmq-recv cut -e --dir "$data" | cmp - <(seq 40 99)
        opens_with_features
}

@test "the same directory after kill -9" {
        cp -a "$BATS_FILE_TMPDIR/killed" "$data"
        opens_with_features
}

@test "a version 2 archive of that directory" {
        tar -xOf "$BATS_FILE_TMPDIR/running.tar.zst" drmq-snapshot | grep -x 'drmq-snapshot 2'
        drmq-snapshot verify "$BATS_FILE_TMPDIR/running.tar.zst"
        drmq-snapshot restore "$BATS_FILE_TMPDIR/running.tar.zst" --data-dir "$data"
        opens_with_features
}

@test "the release runs on packs that the current build wrote at the release's feature level" {
        start_drmqd_as "$node" --set log.segment_size=1M --set node.rack=r1 --set cluster.feature_level="$release_level"
        start_gateway_as "gateway-$node"
        fill_features "$node"
        old feature_state >state
        stop_drmqd "$node"

        old drmqctl log verify "$data"
        old start_drmqd_as "$node" --set node.rack=r1
        old feature_state | diff state -
        [ "$(kafka_offset "$node")" = '42 a note' ]
}

# bats test_tags=not:f55be4d1,not:d81e1626,not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "a limited token needs level 8, and never becomes an unlimited one in the release" {
        old start_drmqd_as "$node"
        drmqctl users add ann --admin --no-password
        run ! drmqctl tokens create ann --read orders
        stop_drmqd "$node"
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        run ! drmqctl tokens create ann --read orders
        [[ $output == *'needs feature level 8'* ]]
        prints_nothing drmqctl tokens list
        stop_drmqd "$node"

        tar -xzf "$BATS_TEST_DIRNAME/../golden/limited-tokens/killed.tar.gz"
        run ! old drmqctl log salvage data --to copy
}

# bats test_tags=not:d81e1626,not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "an ACL needs level 9, and the release neither hides nor drops one" {
        old start_drmqd_as "$node"
        run ! drmqctl acl add ann deny read --topic orders
        [[ $output == *'does not support ACLs'* ]]
        stop_drmqd "$node"
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        run ! drmqctl acl add ann deny read --topic orders
        [[ $output == *'need feature level 9'* ]]
        stop_drmqd "$node"
        start_drmqd_as "$node"
        wait_until drmqctl acl add ann deny read --topic orders
        run ! old drmqctl acl list
        [[ $output == *'cannot show'* ]]
        stop_drmqd "$node"

        tar -xzf "$BATS_TEST_DIRNAME/../golden/acls/killed.tar.gz"
        run ! old drmqctl log salvage data --to copy
}
