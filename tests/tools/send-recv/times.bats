#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Delays and times to live in JSON, and durations without a unit.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

times_of() { drmq-recv "$@" --json | jq -c '[.value, .deliver_at_ms, .expires_at_ms]'; }
files_match() { times_of "$topic" -e --dir "$(drmqd_dir)/data" | diff original -; }

@test "a copy through JSON is due and expires when the original does" {
        drmq-send "$topic" --delay 1h --ttl 1h both
        drmq-send "$topic" --ttl 1h expiring
        drmq-send "$topic" plain
        times_of "$topic" -e >original
        jq -se '.[0][2] - .[0][1] == 3600000 and .[1][1] == null and .[1][2] > now * 1000 and .[2] == ["plain", null, null]' original
        wait_until files_match

        drmq-recv "$topic" -e --json >objects
        run_timeout drmq-send "$topic-copy" --json --ignore-topic <objects
        expect 0
        silent
        times_of "$topic-copy" -e | diff original -
        times_of "$topic-copy" -g g -n 2 | diff <(tail -n 2 original) -
}

@test "the fields of an object override the options" {
        run_timeout drmq-send "$topic" --json --atomic --delay 1h --ttl 1s <<<'{"value":"a"}{"value":"b"}'
        expect 0
        run_timeout drmq-send "$topic" --json --delay 1h --ttl 1s <<'JSON'
{"value":"c","delay_ms":7200000,"ttl_ms":5000}
{"value":"d","delay_ms":0,"ttl_ms":0}
{"value":"e","deliver_at_ms":"2100-01-01T00:00:00Z","expires_at_ms":4102444809000}
{"value":"f","deliver_at_ms":"2001-01-01T00:00:00Z","ttl_ms":null}
JSON
        expect 0
        silent
        [ "$(times_of "$topic" -e | jq -j '"\(.[0]):\(if .[1] then .[2] - .[1] else .[2] end) "')" = 'a:1000 b:1000 c:5000 d:null e:9000 f:1000 ' ]
        times_of "$topic" -e | jq -se '.[2][1] - .[0][1] >= 3599000 and .[4][1] == 4102444800000'
}

@test "a message that is already due can be copied to a compacted topic" {
        drmqctl topics create "$topic" --cleanup compact
        drmq-send "$topic" --json <<<'{"key":"k","value":"v","deliver_at_ms":1000000000000}'
        [ "$(times_of "$topic" -e)" = '["v",null,null]' ]
}

@test "a time that cannot be meant is rejected" {
        while read -r message fields; do
                run_timeout drmq-send "$topic" --json <<<"{\"value\":1,$fields}"
                expect 1
                says "$message"
        done <<'CASES'
milliseconds "delay_ms":-1
milliseconds "delay_ms":"5s"
milliseconds "ttl_ms":1.5
milliseconds "ttl_ms":315360000001
range "deliver_at_ms":4102444800
range "expires_at_ms":60000
together "delay_ms":1,"deliver_at_ms":4102444800000
together "ttl_ms":1,"expires_at_ms":4102444800000
CASES
}

@test "a header name that is not UTF-8 survives a copy" {
        local headers='[{"key":{"base64":"/w=="},"value":"a"},{"key":"b","value":null}]'

        drmq-send "$topic" --json <<<"{\"value\":1,\"headers\":$headers}"
        [ "$(drmq-recv "$topic" -e --json | jq -c .headers)" = "$headers" ]
}

@test "a duration without a unit is seconds, with a warning" {
        for option in --delay=5000 --ttl=5 --linger=5 --timeout=30000; do
                run_timeout drmq-send "$topic" "$option" m
                expect 0
                says "${option%=*}: .* has no unit and is read as seconds"
        done
        times_of "$topic" -n 1 | jq -e '.[1] / 1000 - now > 4000'
        run_timeout drmq-send "$topic" --delay 5000ms --linger 0 --timeout 30 m
        expect 0
        silent
}

@test "an application's own field expires_at is ignored, and an expiry in the past gets a warning" {
        run_timeout drmq-send "$topic" --json <<<'{"value":"kept","expires_at":"2001-01-01T00:00:00Z"}'
        expect 0
        says 'ignoring fields.*expires_at'
        run_timeout drmq-send "$topic" --json <<<'{"value":"gone","expires_at_ms":1000000000000}'
        expect 0
        says 'in the past'
        [ "$(all_of "$topic")" = kept ]
}
