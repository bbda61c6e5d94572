# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of tests/mirror. $A is the source and $B the target. Each test has its own $topic.

topic=t${BATS_TEST_NUMBER:-}

start_sides() { # [OPTION OF THE SOURCE]...
        start_drmqd_as a "$@"
        start_drmqd_as b
        export A=unix:$BATS_FILE_TMPDIR/a/socket B=unix:$BATS_FILE_TMPDIR/b/socket
}
stop_sides() {
        stop_drmqd a
        stop_drmqd b
}

a() { DRMQ_BROKERS=$A timeout 60 "$@"; }
b() { DRMQ_BROKERS=$B timeout 60 "$@"; }

# mirror OPTION...: runs drmq-mirror for $topic and the topics that begin with "$topic-".
mirror() { run_timeout drmq-mirror --from "drmq://$A" -b "$B" --topics "$topic,$topic-*" --groups '*' "$@"; }

# follow [OPTION]...: the same in the background. Sets $follower, and logs to the file "log".
follow() {
        drmq-mirror --from "drmq://$A" -b "$B" --topics "$topic,$topic-*" --groups '*' "$@" >>log 2>&1 3>&- &
        follower=$!
        followers+=("$follower")
}
stop_followers() {
        local pid

        for pid in "${followers[@]}"; do
                kill -KILL "$pid" 2>/dev/null || true
                wait "$pid" 2>/dev/null || true
        done
        followers=()
        [ ! -e log ] || cat log
}

listing() { "$1" drmq-recv "${2:-$topic}" -e -f '%p %o %T %k %v %h\n' | sort; }
is_copied() { [ "$(listing a "${1:-}")" = "$(listing b "${1:-}" 2>/dev/null)" ]; }
has_state() { b drmqctl mirrors list | grep -qP "^${2:-$topic}\t.*\t$1\t"; }
