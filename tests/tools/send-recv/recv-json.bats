#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Printing messages: the origin field of --json, and messages with very many headers.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

# Quadratic code needs minutes for this many headers, linear code a fraction of a second.
n=200000
quickly() { timeout --signal=KILL 15 "$@"; }

@test "--json names the cluster and the topic that a message was read from" {
        local origin
        drmq-send "$topic" x
        origin="{\"cluster_id\":\"$(drmqctl status --json | grep -oE '"cluster_id":"[0-9a-f]{32}"' | cut -d '"' -f 4 | sort -u)\",\"topic\":\"$topic\"}"

        [ "$(all_of "$topic" --json | jq -c .origin)" = "$origin" ]
        [ "$(quickly drmq-recv "$topic" -g g -n 1 --json | jq -c .origin)" = "$origin" ]
        [ "$(quickly drmq-recv "$topic" --single -g s -n 1 --json | jq -c .origin)" = "$origin" ]
        [ "$(all_of "$topic" --dir "$(drmqd_dir)/data" --uncommitted --json | jq -c .origin)" = "$origin" ]
        [ "$(quickly drmqctl shell --json <<<"subscribe $topic in h"$'\npoll' | jq -c .origin)" = "$origin" ]
}

@test "--json groups repeated headers in order of first occurrence" {
        use_real_jq
        drmq-send "$topic" -H b=1 -H aa=2 -H b=3 -H a=4 -H aa=5 -H b=6 x y
        drmq-send "$topic" -H z=7 z
        all_of "$topic" --json | jq -c .headers | diff - <(printf '%s\n' \
                '{"b":["1","3","6"],"aa":["2","5"],"a":"4"}' '{"b":["1","3","6"],"aa":["2","5"],"a":"4"}' '{"z":"7"}')
}

@test "200,000 headers are printed in every output form" {
        local data
        data=$(drmqd_dir)/data
        echo "\"headers\":{$(seq -f '"h%.0f":"v"' $n | paste -sd ,)}" >json
        seq -f 'h%.0f=v' $n | paste -sd , >plain
        echo "{\"value\":\"x\",$(cat json)}" | quickly drmq-send "$topic" --json

        has_them() { grep -o '"headers":{[^}]*}' | cmp - json; }
        quickly drmq-recv "$topic" -e --json | has_them
        quickly drmq-recv "$topic" -g g -n 1 --json | has_them
        quickly drmq-recv "$topic" -e --dir "$data" --uncommitted --json | has_them
        quickly drmqctl shell --json <<<"subscribe $topic in h"$'\npoll' | has_them
        quickly drmq-recv "$topic" -e -f '%h\n' | cmp - plain
        quickly drmq-recv "$topic" -e --dir "$data" --uncommitted -f '%h\n' | cmp - plain
}

@test "a dead letter with 200,000 headers is shown and redriven" {
        drmq-send "$topic" first
        quickly drmq-recv "$topic" -g "g$topic" -n 1
        echo "{\"value\":\"dead\",\"headers\":{\"h\":[$(seq -f '"%.0f"' $n | paste -sd ,)]}}" |
                quickly drmq-send "dlq.g$topic.$topic" --json

        [ "$(quickly drmqctl dlq show "g$topic" "$topic" --json | jq -r .value)" = dead ]
        quickly drmqctl dlq redrive "g$topic" "$topic"
        quickly drmq-recv "$topic" -e --from 1 --json | jq -r '.headers.h[]' | cmp - <(seq $n)
}
