#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Text that a user chooses neither controls an operator's terminal nor forges a line.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/gateway

setup_file() {
        start_drmqd --set node.log_level=debug
        start_gateway
}

teardown() { [ -z "${child:-}" ] || kill "$child"; }
teardown_file() { stop_gateway && stop_drmqd; }

# Fails if the input lacks the marker, has it at the start of a line, or has a control character.
is_harmless() {
        perl -ne '$seen ||= /FORGED/; die "Forged: $_" if /^FORGED/;
                s/[\xc3-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}//g;
                die "Control character: $_" if /[\x00-\x08\x0b-\x1f\x7f-\x9f]/; END { $? ||= !$seen }'
}

@test "control characters in names and errors reach neither a terminal nor a log" {
        local form text=$'\e[2J\x7f\xc2\x9b31m\r\nFORGED' json='\u001b[2J\u007f\u009b31m\r\nFORGED'

        drmq-send t "$text"
        http POST /consumer-groups/ordered/register -d "{\"topics\":[\"t\"],\"consumer_id\":\"$json\"}"
        problem 400
        drmqctl topics create empty
        curl -sS --noproxy '*' -m 40 -d "{\"consumer_id\":\"$json\",\"wait_ms\":20000}" \
                "$url/consumer-groups/named/topics/empty/receive" >/dev/null 3>&- &
        child=$!
        has_joined() { drmqctl groups describe named 2>/dev/null | grep -q FORGED; }
        wait_until has_joined
        jobs_fail drmq-recv t -g worker -n 1 --exec "printf '%s' '$text' >&2; exit 100"
        wait_until drmq-recv dlq.worker.t -e --fail-if-empty >/dev/null
        run ! drmq-send "$text" x
        is_harmless <<<"$output"

        for form in --table '' --json; do
                drmqctl log dump "$(drmqd_dir)/data" ${form:+"$form"} | is_harmless
                drmqctl groups describe named ${form:+"$form"} | is_harmless
                drmqctl dlq show worker t ${form:+"$form"} | is_harmless
        done
        {
                drmqctl groups describe named
                drmqctl groups list
                drmqctl connections
                drmqctl top -n 1
                drmqctl metrics
                cat "$(drmqd_dir)/log" "$BATS_FILE_TMPDIR/gateway/log"
        } >"$BATS_TEST_TMPDIR/printed"
        is_harmless <"$BATS_TEST_TMPDIR/printed"
}
