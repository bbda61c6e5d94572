# shellcheck shell=bash disable=SC2154 # the suite sets $topic
# SPDX-License-Identifier: Apache-2.0
#
# Helpers for suites that run drmq-recv in the background. Load lib/drmq first, and call stop_workers in teardown().
# Commands find the test's temporary directory in $dir.

export dir=${BATS_TEST_TMPDIR:-}
workers=()

# start_worker ARGUMENT...: starts a member of group g as the leader of a process group, with default signal
# actions, as an interactive shell would. Sets $worker.
start_worker() {
        setsid env --default-signal drmq-recv -g g "$@" >>"$dir/out" 2>>"$dir/err" </dev/null 3>&- &
        worker=$!
        workers+=("$worker")
}

stop_workers() {
        local pid

        for pid in "${workers[@]}"; do
                is_gone "$pid" || kill -9 "$pid" || true
                wait "$pid" 2>/dev/null || true
        done
        workers=()
}

is_gone() { # PID
        ! grep -qs '^State:.[^Z]' "/proc/$1/status"
}

# worker_exits STATUS: waits for $worker to exit with that status.
worker_exits() {
        local status=0

        wait_until is_gone "$worker"
        wait "$worker" || status=$?
        [ "$status" = "$1" ] || {
                echo "status $status, not $1: $(cat "$dir/err")" >&2
                return 1
        }
}

has_members() { # TOPIC N
        drmqctl groups list --json 2>/dev/null |
                jq -se --arg topic "$1" --argjson n "$2" \
                        'map(select(.group == "g" and .topic == $topic)) | length > 0 and all(.members == $n)' >/dev/null
}

# Prints a field of each dead letter of group g.
dead() {
        drmqctl dlq show g "$topic" --json | jq -r ".$1"
}
