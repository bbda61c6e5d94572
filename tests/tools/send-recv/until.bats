#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --until.

load ../../lib/drmq
load ../../lib/transactions
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() { end_transaction KILL || true; }

has_come() { [ "$(date +%s)" -ge "${1#@}" ]; }
received() { timeout 60 drmq-recv "$@" | sort -n | xargs; }
gives() { [ "$(set -o pipefail && received "${@:2}")" = "$1" ]; }

@test "a past time ends every partition, in each mode" {
        drmqctl topics create "$topic" --partitions 4
        drmq-send "$topic" --partition 0 1 2
        drmq-send "$topic" --partition 1 --atomic 3
        drmq-send "$topic-other" 4
        let_time_pass 0.01 'the time must be later than the last append time'
        end=$(date +@%s.%3N)
        drmq-send "$topic" --partition 0 5
        drmq-send "$topic" --partition 2 6

        gives '1 2 3 4' "$topic" "$topic-other" --until "$end"
        gives '1 2 3' "$topic" --until "$end" -e
        gives 3 "$topic" --until "$end" --partition 1,2
        gives '5 6' "$topic" --from "$end" --until +1h -e
        wait_until gives '1 2 3 5 6' "$topic" -e --dir "$(drmqd_dir)/data"
        gives '1 2 3' "$topic" --until "$end" --dir "$(drmqd_dir)/data"
        run_timeout drmq-recv "$topic" --until 2001-01-01 --fail-if-empty
        expect 3

        # The commit covers exactly the printed messages, and never goes back.
        gives '1 2 3' "$topic" --single -g g --until "$end"
        gives '5 6' "$topic" --single -g g -e
        gives '' "$topic" --single -g g --until "$end"
        gives '' "$topic" --single -g g -e
}

@test "a future time is waited for, and divides a running stream where --from does" {
        drmqctl topics create "$topic" --partitions 2
        end=$(date -u -d '+2 seconds' +@%s)
        timeout 60 drmq-recv "$topic" --until "$end" --single -g g >before 3>&- &
        reader=$!
        timeout 60 drmq-recv "$topic" --until "$end" --dir "$(drmqd_dir)/data" >stored 3>&- &
        n=0
        send_one() { drmq-send "$topic" --partition 0 $((++n)) && has_come "$end"; }
        wait_until send_one
        send_one
        wait "$reader"
        wait $!
        drmq-recv "$topic" -e --from "$end" >after
        cat before after | diff <(seq "$n") -
        drmq-recv "$topic" -e --single -g g | diff after -
        diff before stored
}

@test "an open transaction is waited for up to the timeout, unless a commit lets the next run resume" {
        drmq-send "$topic" 1
        open_transaction "$topic"
        drmq-send "$topic" 4
        let_time_pass 0.01 'the time must be later than the last append time'
        end=$(date +@%s.%3N)
        run_timeout drmq-recv "$topic" --until +1h -e --single -g g
        expect 0
        prints 1
        says 'an open transaction holds back'
        for more in '' -e --idle=1ms; do
                run_timeout drmq-recv "$topic" --until "$end" --timeout 1s $more
                expect 4
                prints 1
                says 'transaction did not end'
        done

        timeout 60 drmq-recv "$topic" --until "$end" -e >out 2>err 3>&- 5>&- &
        reader=$!
        wait_until grep 'Waiting for an open transaction' err
        drmq-send "$topic" late
        end_transaction
        wait "$reader"
        [ "$(xargs <out)" = '1 one two 4' ]
}

@test "a period that begins during an open transaction has none of the earlier messages" {
        drmq-send "$topic" 1
        open_transaction "$topic"
        drmq-send "$topic" 4
        let_time_pass 0.01 'the time must be later than the last append time'
        start=$(date +@%s.%3N)
        drmq-send "$topic" 5
        timeout 60 drmq-recv "$topic" --from "$start" --until +1h -e >out 2>err 3>&- 5>&- &
        reader=$!
        wait_until grep 'Waiting for an open transaction' err
        let_time_pass 0.3 'the reader subscribes after that message'
        end_transaction
        wait "$reader"
        [ "$(<out)" = 5 ]
}

@test "the wait for a transaction ends when that is aborted" {
        drmq-send "$topic" 1
        open_transaction "$topic"
        timeout 60 drmq-recv "$topic" --until +1h -e >out 2>err 3>&- 5>&- &
        reader=$!
        wait_until grep 'Waiting for an open transaction' err
        end_transaction TERM
        wait "$reader"
        [ "$(<out)" = 1 ]
}

@test "what cannot stop at a time is rejected" {
        while IFS='|' read -r message options; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" $options
                expect 2
                says "$message"
        done <<'CASES'
is not a time|--until 17
is not a time|--until end
later than --from|--from -1h --until -2h
unless --single|--until now -g g
unless --single|--until now -g g --exec cat
unless --single|--until now -g g --ordered
unless --single|--until now -g g --peek
CASES
        run_timeout drmq-recv "$topic" --until now
        expect 1
        says 'does not exist'
}
