#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What workers report to the history, their logs, systemd and probes, and the guides' examples with other products.

load clients

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        ln -s "$built/node/node_modules/@sentry" "$root/build/bullmq/node_modules/bullmq" "$app/node_modules/"
        cp "$BATS_TEST_DIRNAME"/workers/*.{py,mjs} "$root"/docs/celery-and-bullmq.md "$app"
        cp "$root"/docs/jobs/{first-steps,failures,deploying,django}.md "$app"
}

# The temporary directory is short, because it holds sockets.
cases() {
        base=$(mktemp -d /tmp/drmq-workers.XXXXXX)
        cd "$app"
        run_pytest "$1" --basetemp "$base"
}
teardown() { rm -rf "$base"; }

@test "the history and the log name each job" { cases test_history.py; }
@test "systemd and probes learn whether a worker is alive and ready" { cases test_health.py; }
@test "the guides' examples work with Sentry, Celery and BullMQ" { cases test_guides.py; }
