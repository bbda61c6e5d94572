#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Options, worker files and input as people type them and as Windows saves them.

load ../../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

@test "rights and roles may have capitals and spaces" {
        echo 'correct horse battery' | drmqctl users add u --password-file -
        drmqctl acl allow u 'read, write' --topic a
        drmqctl acl allow u READ --topic b
        diff <(drmqctl acl list --json | jq -r '.rights') <(printf '%s\n' read,write read)
        run_timeout drmqctl acl allow u ', ' --topic c
        expect 2
        drmqctl users role u Monitor
        drmqctl users list | grep -q $'^u\tmonitor'
}

@test "a retention may be given in years, and keywords in capitals" {
        drmqctl topics create year --retention 1y --cleanup DELETE --partitions $'2\r'
        drmqctl topics create days --retention 365d --cleanup delete --partitions 2
        diff <(drmqctl topics describe year | grep -i retention) <(drmqctl topics describe days | grep -i retention)
        drmq-send year --partition 1 message
        [ "$(drmq-recv year --partition '0, 1' --from Beginning -e)" = message ]
        run_timeout drmqctl topics alter year --retention 6M
        expect 2
}

@test "a delivery time may be a day and a time" {
        TZ=UTC drmq-send later --at 'tomorrow 09:00' message
        drmq-recv later -e --json | jq -e '.deliver_at_ms % 86400000 == 9 * 3600000'
}

@test "a back-off may have spaces, and a job's state capitals" {
        drmq-send spaced --delay 1h message
        drmq-recv spaced -g spaced --backoff '2s : 5 min' -e
        [ "$(drmqctl jobs list spaced spaced --state Delayed | wc -l)" = 1 ]
}

@test "a worker file may have comments and quotes, which stay in its command" {
        drmq-send jobs one
        printf '%s\n' 'topic="jobs" # the queue' "group='g'" 'parallelism=4  # four' 'command=cat; echo " # kept"' >w.conf
        [ "$(drmq-recv --config w.conf -e)" = 'one # kept' ]
}

@test "a byte order mark and carriage returns are kept, with one warning each" {
        printf '\xef\xbb\xbfa\r\nb\r\n' >input
        run_timeout drmq-send windows <input
        expect 0
        says 'starts with a byte order mark'
        says 'Line 1 ends with a carriage return'
        # shellcheck disable=SC2154 # bats sets it
        [ "${#stderr_lines[@]}" -eq 2 ]
        drmq-recv windows -e | cmp - input

        tail -c +4 input | drmq-send unix -D '\r\n' 2>errors
        [ ! -s errors ]
        [ "$(drmq-recv unix -e)" = $'a\nb' ]
}
