#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data that uses the features of level 9 opens, complete, with the current build: the commit journal, the results of
# jobs, ACLs, access keys and altered schedules. level-8.bats restores the release's bucket.
# shellcheck disable=SC2154 # sigv4.bash and gateway.bash set variables

load ../gateway/gateway
load ../lib/sigv4
load ../lib/transactions
load upgrade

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

level_9_state() {
        drmqctl acl list
        drmqctl keys list
        drmqctl schedules list
}

fill_level_9() {
        drmqctl topics create orders secrets
        drmq-send sums --keep-result 1h finished waiting
        drmq-recv sums -g workers -n 1 --exec 'printf 42'
        drmqctl users add ann --no-password
        drmqctl acl allow ann read,write --topic '*'
        drmqctl acl add ann deny write --topic secrets
        new_key ann
        drmqctl schedules add yearly builds --cron '0 3 29 2 *' --value build
        drmqctl schedules alter yearly --value altered
        old level_9_state >state
}

send_signed() { # QUEUE
        local body="{\"QueueUrl\":\"$1\",\"MessageBody\":\"signed\"}"

        sign "${url#http://}" SendMessage "$body"
        http POST / -H 'X-Amz-Target: AmazonSQS.SendMessage' -H 'Content-Type: application/x-amz-json-1.0' \
                -H "X-Amz-Date: $amz_date" -H "Authorization: $authorization" -d "$body"
}

continues_level_9() {
        old level_9_state | diff state -
        DRMQ_BROKERS=$(cat "$(drmqd_dir "$node")/address") start_gateway_as "gateway-$node"
        drmq-recv sums -g workers -n 1 --exec 'printf 43'
        for offset in 0 1; do
                http GET "/topics/sums/partitions/0/results/$offset?wait=20s"
                replies 200 ".value == \"$((42 + offset))\""
        done
        send_signed orders
        replies 200
        send_signed secrets
        replies 403
        drmqctl schedules run yearly
        wait_until shows builds altered
}

# Kills the node while it has a journal, which it keeps only under load. Sets $n_sent to the length of the topic "load".
kill_with_journal() {
        n_sent=$((n_sent + 400))
        drmq-bench send load --in-flight 1 -n 400 >/dev/null
        kill -STOP "$(cat "$(drmqd_dir "$node")/pid")"
        [ -e "$data/journal" ] || {
                kill -CONT "$(cat "$(drmqd_dir "$node")/pid")"
                return 1
        }
        stop_drmqd "$node" KILL
}

@test "a directory that has the release's commit journal" {
        old start_drmqd_as "$node"
        old fill_level_9
        wait_until kill_with_journal
        drmqctl log verify "$data"
        [ "$(drmq-recv load -e --dir "$data" -f '%o\n' | wc -l)" -gt 0 ]
        start_drmqd_as "$node"
        wait_until is_at_level "$current_level"
        [ "$(log_end load)" = "$n_sent" ]
        continues_level_9
}

@test "the release runs on what the current build wrote at the release's feature level, its journal included" {
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        fill_level_9
        wait_until kill_with_journal
        old start_drmqd_as "$node"
        [ "$(log_end load)" = "$n_sent" ]
        old continues_level_9
}
