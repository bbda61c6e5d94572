#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl groups alter, and the limits of drmq-recv. Rates are so low that no test depends on timing.

load ../../lib/drmq
load ../../lib/access
topic=t$BATS_TEST_NUMBER
group=g$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

fill() { # TOPIC PARTITIONS
        drmqctl topics create "$1" --partitions "$2" >/dev/null
        seq 12 | jq -c "{value: tostring, partition: (. % $2)}" | drmq-send "$1" --json
}

field() { drmqctl groups describe "$group" --json | jq -c "$1"; }
settings() { field '[.settings[] | "\(.setting) \(.value) \(.set_by)"] | join(", ")' | jq -r; }
# Leases what it can without acknowledging it, and prints the number of messages.
take() { drmq-recv -g "$group" --no-commit --idle 500ms "$@" | wc -l; }

@test "settings hold before the group exists, and override a worker's options" {
        drmqctl groups alter "$group" --tries 9 --lease 90s --backoff 2s:1h --breaker off
        [ "$(field .kind)" = '"unused"' ]
        [ "$(settings)" = 'lease 90s administrator, tries 9 administrator, backoff 2s:1h administrator, breaker off administrator' ]

        fill "$topic" 2
        run drmq-recv "$topic" -g "$group" -n 1 --tries 2 --lease 90s
        [[ $output == *"--tries has no effect: drmqctl groups alter has set it to 9 for group $group"* ]]
        [[ $output != *--lease* ]]
        [ "$(field '[.tries, .lease_usec, .backoff_min_usec, .backoff_max_usec]')" = '[9,90000000,2000000,3600000000]' ]

        drmqctl groups alter "$group" --tries default
        [ "$(field '[.tries, .lease_usec]')" = '[5,90000000]' ]
        run -0 drmqctl groups delete "$group" --yes
        [[ $output == *'keeps its settings'* ]]
        drmq-recv "$topic" -g "$group" -n 1
        [ "$(field .lease_usec)" = 90000000 ]
}

@test "a concurrency holds for all partitions and topics, and for a worker without the option" {
        fill "$topic" 4
        fill "$topic-b" 1
        [ "$(take "$topic" "$topic-b" --concurrency 3 --lease 1h)" = 3 ]
        [ "$(take "$topic" "$topic-b")" = 0 ]
        [ "$(settings)" = 'concurrency 3 worker' ]
        [ "$(drmqctl groups why "$group" "$topic-b" 0 --json | jq -r .limited_by)" = "the group's concurrency limit of 3" ]

        drmqctl groups alter "$group" --concurrency 5
        [ "$(take "$topic" "$topic-b" --concurrency none)" = 2 ]
        drmqctl groups alter "$group" --concurrency default
        [ "$(take "$topic" "$topic-b")" = 19 ]
}

@test "with one topic, a limit is that queue's, and it is refused if it would have no effect or reach other queues" {
        fill "$topic" 1
        fill "$topic-b" 1
        [ "$(take "$topic" --concurrency 3 --lease 1h)" = 3 ]
        [ "$(take "$topic-b" --lease 1h)" = 12 ]
        [ "$(take "$topic")" = 0 ]
        [ "$(take "$topic" --concurrency none)" = 9 ]

        for limit in rate=5/s concurrency=50 fair=on; do
                run -2 drmq-recv "$topic-[b]" -g "$group" -e "--$limit"
                [[ $output == *"and so for $topic too"*"drmqctl groups alter $group"* ]]
                drmq-recv "$topic" "$topic-b" -g "$group" -e "--$limit"
                drmq-recv "$topic" -g "$group" -e "--$limit"
                run -2 drmq-recv "$topic" -g "$group" -e "--${limit%=*}=none"
                [[ $output == *"has --$limit for all of its queues"*"drmqctl groups alter $group --${limit%=*}=default"* ]]
                drmqctl groups alter "$group" "--${limit%=*}=default"
                drmq-recv "$topic" -g "$group" -e "--${limit%=*}=none"
        done
}

@test "a rate from a worker file holds messages back until it is raised" {
        fill "$topic" 3
        printf '%s\n' "topic = $topic" "group = $group" "command = cat >>$BATS_TEST_TMPDIR/done" 'rate = 1/h' >"$BATS_TEST_TMPDIR/conf"
        drmq-recv --config "$BATS_TEST_TMPDIR/conf" -e 3>&- &
        throttled() { drmqctl metrics | grep -qx "drmq_group_throttled_partitions{group=\"$group\",topic=\"$topic\"} 3"; }
        acknowledged() { [ "$(field .acknowledged)" = 1 ]; }
        wait_until throttled
        wait_until acknowledged
        [ "$(drmqctl groups why "$group" "$topic" 3 --partition 0 --json | jq -r .limited_by)" = "the queue's rate limit of 1/h" ]

        drmqctl groups alter "$group" --queue "$topic" --rate 20/s
        wait $!
        [ "$(field .acknowledged)" = 12 ]
}

@test "bad settings are rejected with the name of the option" {
        local setting

        for setting in rate=0/s rate=1.5/s rate=10/ rate=10/5 rate=1/2d rate=10000001/s concurrency=0 per-key=65537 \
                lease=500ms tries=0 tries=none backoff=2s:1s breaker=maybe; do
                run -2 drmqctl groups alter "$group" "--$setting"
                [[ $output == *"Option --${setting%=*}: "* ]]
        done
        run -2 drmqctl groups alter "$group"
        run -2 drmq-recv "$topic" --rate 1/s
        run -2 drmq-recv "$topic" -g "$group" --ordered --concurrency 1
        run -1 drmqctl groups describe "$group"
}

@test "a worker needs the manage right to change a limit of the whole group, but not to repeat it" {
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
        fill "$topic" 1
        add_user eve
        drmqctl acl allow eve read --topic "$topic" --group "$group"
        for limit in rate=1/24h concurrency=1 per-key=1; do
                denied eve "acl allow USER manage --group $group" drmq-recv "$topic*" -g "$group" -n 1 "--$limit"
        done
        run -1 drmqctl groups describe "$group"

        timeout 30 drmq-recv "$topic*" -g "$group" -n 1 --rate 100/s
        drmqctl groups alter "$group" --concurrency 8
        as eve drmq-recv "$topic*" -g "$group" -n 1 --rate 100/s --concurrency 1 --per-key none
        denied eve 'may not manage' drmq-recv "$topic*" -g "$group" -n 1 --rate none

        as eve drmq-recv "$topic" -g "$group" -n 1 --fair
        drmqctl acl allow eve manage --group "$group"
        as eve drmq-recv "$topic*" -g "$group" -n 1 --rate 200/s
        [[ $(settings) == *'rate 200/s'* ]]
}

@test "adding partitions needs --move-keys while a group with a limit per key has unfinished jobs" {
        fill "$topic" 2
        timeout 30 drmq-recv "$topic" -g plain -n 1
        drmqctl topics alter "$topic" --partitions 2
        timeout 30 drmq-recv "$topic" -g "$group" -n 1 --per-key 1
        run -1 drmqctl topics alter "$topic" --partitions 3
        [[ $output == *"limit per key"*--move-keys* ]]
        drmqctl topics alter "$topic" --partitions 2
        drmqctl topics alter "$topic" --partitions 3 --move-keys
        timeout 30 drmq-recv "$topic" -g "$group" -e
        drmqctl topics alter "$topic" --partitions 4

        # A declared group counts before its first worker has joined.
        drmqctl topics create "$topic-declared" --group "$group"
        drmq-send "$topic-declared" -k key job
        run -1 drmqctl topics alter "$topic-declared" --partitions 2
}
