#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Why an attempt has failed, and the time limit of a command.
# shellcheck disable=SC2016,SC2034,SC2154 # commands expand their own variables; the loaded files share others

load ../../lib/drmq
load ../../lib/access
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

teardown() {
        stop_workers
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

own_daemon() {
        start_drmqd_as "$topic"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}
last_error() { "$@" drmqctl groups why g "$topic" 0 --json | jq -r .last_error; }
has_letters() { [ "$(drmqctl dlq list g "$topic" --json 2>/dev/null | jq .messages)" = "$1" ]; }

@test "the time limit ends a command and its children, and counts a failed attempt" {
        drmq-send "$topic" slow quick
        cat >worker.conf <<END
topic = $topic
group = g
tries = 1
time_limit = 1s
command = [ "\$(cat)" = quick ] || { trap 'exit 0' TERM; echo working >&2; env --ignore-signal=TERM tail -f /dev/null & echo \$! >child; wait; }
END
        run_timeout drmq-recv --config worker.conf -n 2
        says '^working$'
        says 'exceeded the time limit of 1s'
        is_gone "$(cat child)"
        wait_until has_letters 1
        [ "$(dead exit_status)" = 124 ]
        [ "$(dead stderr)" = $'working\ndrmq-recv: the command exceeded the time limit of 1s' ]
}

@test "an ordered worker retries a command that exceeds the time limit" {
        drmq-send "$topic" a
        run_timeout drmq-recv "$topic" -g g --ordered -n 1 --time-limit 1s --backoff 1ms \
                --exec '[ "$DRMQ_DELIVERY" -gt 1 ] || tail -f /dev/null; cat'
        expect 0
        prints a
        says 'delivery 1: the command exceeded the time limit'
}

@test "a lost worker and an expired lease are named in the dead letter" {
        local signal

        for signal in KILL STOP; do
                drmq-send "$topic" "$signal"
                start_worker "$topic" --tries 1 --lease 1s --exec 'touch "$dir/$(cat)"; tail -f /dev/null'
                wait_until test -e "$signal"
                kill "-$signal" "$worker"
                wait_until has_letters "${#workers[@]}"
        done
        dead error >errors
        grep -Ex "worker .*:${workers[0]} disconnected or stopped responding" errors
        grep -Ex "the lease of worker .*:${workers[1]} expired" errors
}

@test "an error text survives a crash and a backup, and goes with its message" {
        own_daemon
        has_text_bytes() { drmqctl metrics | grep -Fxq "drmq_failure_texts_bytes{shard=\"1\"} $1"; }
        drmq-send "$topic" a
        run_timeout drmq-recv "$topic" -g g -n 1 --backoff 5min --exec 'echo why >&2; exit 3'
        stop_drmqd "$topic" KILL
        start_drmqd_as "$topic"
        [ "$(last_error)" = "exit status 3: why" ]

        drmq-snapshot create --to backup
        stop_drmqd "$topic"
        rm -r "$(drmqd_dir "$topic")/data"
        drmq-snapshot restore backup --data-dir "$(drmqd_dir "$topic")/data"
        start_drmqd_as "$topic"
        [ "$(last_error)" = "exit status 3: why" ]
        has_text_bytes 132
        drmqctl topics purge "$topic" --yes
        wait_until has_text_bytes 0
}

@test "only a reader of the topic sees an error text" {
        TCP=$(cat "$(drmqd_dir)/address")
        drmq-send "$topic" a
        run_timeout drmq-recv "$topic" -g g -n 1 --backoff 5min --exec 'printf "sec\033[2Jret" >&2; exit 3'
        add_user watcher --monitor
        [ "$(last_error as watcher)" = null ]
        drmqctl acl allow watcher read --topic "$topic"
        [ "$(last_error as watcher)" = "exit status 3: sec [2Jret" ]
}
