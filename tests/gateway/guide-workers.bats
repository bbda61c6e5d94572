#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the HTTP worker of docs/work-queues.md, exactly as it is printed there.
# shellcheck disable=SC2034,SC2154 # variables are shared with the loaded files

load gateway

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        BATS_FILE_TMPDIR=$BATS_TEST_TMPDIR # each test has a node of its own
        start_drmqd && start_gateway
}

teardown() {
        [ -z "${worker:-}" ] || kill "$worker"
        stop_gateway && stop_drmqd
}

has_jobs() { # STATE N
        http GET "/consumer-groups/send/topics/mail/jobs?state=$1"
        replies 200 ".jobs | length == $2" 2>/dev/null
}

check_worker() { # LANGUAGE FILE INTERPRETER ERROR
        awk -v fence="\`\`\`$1" '/^```/ { inside = $0 == fence; next } inside' "$BATS_TEST_DIRNAME/../../docs/work-queues.md" >"$2"
        drmqctl groups alter send --tries 2 --backoff 10ms --lease 1h

        # The topic does not exist yet, so the worker has to survive an error.
        no_proxy='*' "$3" "$2" "$url" >out 2>err 3>&- &
        worker=$!
        wait_until grep -q 'receive failed' err
        http POST /topics/mail/produce -d '[{"value":{"to":"anna"}}, {"value":{}}, {"value":{"to":"bert"},"priority":3}]'
        replies 200

        wait_until has_jobs dead 1
        replies 200 ".jobs[0] | .job == \"0:1\" and .attempts == 2 and .error == \"$4\""
        wait_until has_jobs running 0
        has_jobs ready 0
        [ "$(sort out)" = $'mail to anna\nmail to bert' ]
}

@test "the Python worker acknowledges jobs, and reports why one failed" {
        check_worker python worker.py python3 "KeyError('to')"
}
