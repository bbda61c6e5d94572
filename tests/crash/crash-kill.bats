#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The daemon is killed with -9 many times under load: what was acknowledged is there, once, in order, and the sender
# never notices more than a pause. This suite runs with I/O threads, and the others without.

load ../lib/crash
load ../lib/volume

setup_file() {
        export KILLS=${KILLS:-$(volume 25 100)}
}

setup() {
        crash_setup
        daemon_options+=(--set node.io_threads=2)
}

teardown() {
        crash_teardown
}

@test "kill -9 under load loses, doubles and reorders nothing" {
        daemon_start
        drmqctl topics create "$topic"
        load_start 50000

        for ((i = 0; i < KILLS; i++)); do
                wait_acked $((RANDOM % 5000 + 1))
                daemon_kill
                daemon_start
        done

        wait_acked 1000
        # The sender and this request.
        [ "$(drmqctl metrics | sed -n 's/^drmq_io_thread_connections //p')" -ge 2 ]
        load_stop
        [ "$(acked)" -gt $((KILLS * 10)) ]
        check_prefix "$(acked)"

        kill -TERM "$daemon_pid"
        wait "$daemon_pid"
}
