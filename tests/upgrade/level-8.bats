#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data that uses the features of level 8 opens, complete, with the current build: transactions, jobs, schedules, SQS
# queues, limited tokens, mirrored topics and cold storage.

load ../gateway/gateway
load ../lib/transactions
load upgrade

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
        mkdir bucket
        use_node "$node"
}

teardown() {
        end_transaction KILL
        stop_gateway "gateway-$node"
        stop_drmqd "$node" KILL
}

start_node() { start_drmqd_as "$node" --set log.segment_size=1M --set "cold.url=file://$PWD/bucket" "$@"; }

sqs() { # ACTION BODY [CONDITION]
        start_gateway_as "gateway-$node"
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -d "$2"
        replies 200 "${@:3}"
        stop_gateway "gateway-$node"
}

fill_level_8() {
        drmqctl topics create events --local-retention 1s
        seq 100 | drmq-send events
        drmqctl cold flush --wait

        drmq-send ledger plain
        open_transaction ledger
        end_transaction TERM
        open_transaction ledger
        end_transaction
        wait_until shows ledger 'plain one two'

        drmq-send mail --id order-1 failing
        drmq-recv mail -g send -n 1 --backoff 1h:1h --exec 'echo no such user >&2; exit 3'
        drmq-send mail cancelled low
        drmq-send mail --priority 3 high
        drmqctl jobs cancel mail 1
        drmqctl groups alter send --rate 1000/s --per-key 1
        drmqctl schedules add yearly builds --cron '0 3 29 2 *' --zone Europe/Berlin --value build
        drmqctl topics create small --max-message-bytes 1K --timestamps append
        sqs CreateQueue '{"QueueName":"tasks.fifo","Attributes":{"FifoQueue":"true","VisibilityTimeout":"77"}}'
        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" "${DRMQ_BROKERS#unix:}" copy create
        drmqctl users add ann --admin --no-password
        (umask 077 && drmqctl tokens create ann --read ledger >token)
        drmqctl clean --wait
        old level_8_state >state
}

level_8_state() {
        local topic

        for topic in events ledger mail; do all_of "$topic" --json; done
        drmqctl schedules list
        drmqctl tokens list
        drmqctl mirrors list --json | jq -c '{topic, source}'
}

# Exit status 7 means that the command did not read the cold data.
verify() {
        run drmqctl log verify "$data"
        [[ $status == [07] && $output == *' 0 damaged'* ]]
}

as_ann() { DRMQ_TOKEN_FILE=token DRMQ_BROKERS=$(cat "$(drmqd_dir "$node")/address") "$@"; }

# The state is complete, and has its effect.
continues_level_8() {
        old level_8_state | diff state -
        drmqctl groups why send mail 0 | grep 'no such user'
        drmqctl groups describe send --table | grep 1000/s
        drmq-send mail --id order-1 duplicate
        [ "$(drmq-recv mail -g send -n 2 | xargs)" = 'high low' ]
        [ "$(log_end mail)" = 4 ]
        drmqctl schedules run yearly
        wait_until shows builds build
        run ! drmq-send small "$(seq -s , 1000)"
        run ! drmq-send copy local
        [[ $output == *mirror* ]]
        [ "$(as_ann drmq-recv ledger -e | xargs)" = 'plain one two' ]
        run -6 as_ann drmq-send ledger denied
        sqs GetQueueAttributes '{"QueueUrl":"tasks.fifo","AttributeNames":["All"]}' '.Attributes.VisibilityTimeout == "77"'

        seq 101 200 | drmq-send events
        drmqctl cold flush --wait
        all_of events | cmp - <(seq 200)
        stop_drmqd "$node"
        verify
}

upgrade() {
        verify
        start_node
        wait_until is_at_level "$current_level"
}

@test "a directory after a clean stop" {
        old start_node
        old fill_level_8
        stop_drmqd "$node"
        upgrade
        continues_level_8
}

@test "a directory after kill -9, and a transaction that commits after the upgrade" {
        old start_node
        old fill_level_8
        old drmqctl topics create open
        old open_transaction open
        stop_drmqd "$node" KILL
        upgrade 5>&-
        prints_nothing all_of open
        end_transaction
        wait_until shows open 'one two'
        continues_level_8
}

@test "the release's bucket can be restored" {
        old start_node
        old fill_level_8
        old drmqctl cold flush --wait
        stop_drmqd "$node"
        rm -r "$data"
        # Only "events" is tiered, so the other topics lose their messages.
        run drmq-snapshot restore --from-bucket "file://$PWD/bucket" --data-dir "$data"
        [[ $status == [07] ]]
        upgrade
        all_of events | cmp - <(seq 100)
}

@test "the release runs on what the current build wrote at the release's feature level" {
        start_node --set cluster.feature_level="$release_level"
        fill_level_8
        stop_drmqd "$node"
        old start_node
        old continues_level_8
}

@test "the commands of level 8 keep their JSON fields" {
        queries=({schedules,mirrors,transactions}' list' 'cold status' dedup 'jobs list send mail --state ready')
        all_fields() {
                for query in "${queries[@]}"; do
                        # shellcheck disable=SC2086 # several words
                        drmqctl $query --json >json
                        json_fields <json | sed "s/^/$query: /"
                done
        }

        start_node
        fill_level_8
        open_transaction ledger
        old all_fields >before
        all_fields >after
        run -1 grep -vxFf after <(grep -v ': null$' before)
}
