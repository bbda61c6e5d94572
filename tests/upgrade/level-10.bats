#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data that uses the features of level 10 opens, complete, with the current build: a split shard, an unfinished batch, a
# job with progress, and an exported file. The other direction works while the feature level is held back.
# shellcheck disable=SC2154 # gateway.bash sets variables

load ../gateway/gateway
load upgrade

queue=/consumer-groups/workers/topics/parts

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
        use_node "$node"
}

teardown() {
        stop_gateway "gateway-$node"
        stop_drmqd "$node" KILL
}

receive() {
        http POST "$queue/receive" -d '{"wait_ms":30000,"lease_ms":600000}'
        lease=$(jq -e '.messages[0].lease' "$reply")
}

succeed() {
        http POST "$queue/ack" -d "{\"lease\":$lease,\"results\":[{\"value\":\"done\",\"keep_ms\":600000}]}"
        replies 200
}

fill_level_10() {
        drmqctl topics create wide --partitions 2
        drmqctl topics create parts finished --partitions 1
        for partition in 0 1; do seq 50 | drmq-send wide --partition "$partition"; done
        drmqctl groups alter limited --concurrency 2
        drmqctl shards split 1 wide:0
        wait_until grep -q 'split of shard .* is complete' "$(drmqd_dir "$node")/log"
        drmq-recv wide -g limited -n 10 --take 1 --exec true
        drmq-send sums --keep-result 1h first second
        drmq-recv sums -g billing -n 1 --exec 'printf 42'

        start_gateway_as "gateway-$node"
        http POST "$queue/batches" -H 'Idempotency-Key: k' -d '{"jobs":[{"value":"a"},{"value":"b"}],"then":{"topic":"finished","value":"then"}}'
        replies 200
        receive
        http POST "$queue/extend" -d "{\"leases\":[$lease],\"progress\":[\"half\"],\"lease_ms\":600000}"
        replies 200
        old drmqctl export >exported
        stop_gateway "gateway-$node"
        stop_drmqd "$node" KILL
}

# At level 10, a gateway watches a batch only while a worker polls its queue.
has_called_back() {
        http POST "$queue/receive" -d '{"wait_ms":500}'
        [ "$(all_of finished)" = 'then' ]
}

continues_level_10() {
        drmqctl apply exported
        old drmqctl export | diff exported -
        [ "$(timeout 60 drmq-recv wide -g limited -e | wc -l)" = 90 ]
        start_gateway_as "gateway-$node"
        http GET /topics/sums/partitions/0/results/0
        replies 200 '.value == "42"'
        succeed
        receive
        succeed
        wait_until has_called_back
}

@test "a split directory with an unfinished batch" {
        old start_drmqd_as "$node"
        old fill_level_10
        drmqctl log verify "$data"
        start_drmqd_as "$node"
        wait_until is_at_level "$current_level"
        continues_level_10
}

@test "the release's gateway sends a batch, and leaves its steps to the leader" {
        start_drmqd_as "$node"
        old start_gateway_as "gateway-$node"
        http POST "$queue/batches" -H 'Idempotency-Key: k' -d '{"jobs":[{"value":"a"},{"value":"b"}],"then":{"topic":"finished","value":"then"}}'
        batch=$(jq -er .batch "$reply")
        for _ in 1 2; do
                receive
                replies 200 'has("warning") | not'
                succeed
        done
        http GET "/topics/parts/batches/$batch?wait=30s"
        replies 200 '.state == "succeeded" and .succeeded == 2'
        wait_until has_called_back
        replies 200 '.messages == [] and (has("warning") | not)'
}

# bats test_tags=not:a4424656,not:9354c140,not:5542c23f
@test "the release rejects a file with cluster settings, and its node takes other files without a trial" {
        old start_drmqd_as "$node"
        old run -2 drmqctl apply "$BATS_TEST_DIRNAME/../golden/apply/0.7.0.conf"
        [[ $output == *"0.7.0.conf:1: 'cluster' is not one of"* ]]
        run -8 drmqctl apply --dry-run - <<<'[topic t]'
        [[ $output == *'cannot validate the changes in advance'* ]]
        prints_nothing old drmqctl export
        drmqctl apply - <<<$'[topic t]\n[cluster]\nlimits.partitions = 5000'
        drmqctl export | grep -x 'limits.partitions = 5000'
}

@test "the release runs on what the current build wrote at the release's feature level" {
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        fill_level_10
        old start_drmqd_as "$node"
        old continues_level_10
}
