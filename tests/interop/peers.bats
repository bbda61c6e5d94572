#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the rows of docs/celery-and-bullmq.md on DRMQ, Celery and BullMQ. peers/test_rows.py has the cases.

load ../clients/clients

setup_file() {
        install_python "$built"/drmq-*.whl
        ln -s "$root/build/bullmq/node_modules" "$app"
        cp "$BATS_TEST_DIRNAME"/peers/*.{py,mjs} "$root/docs/celery-and-bullmq.md" "$app"
}

# The temporary directory is short, because it holds sockets.
rows() {
        base=$(mktemp -d /tmp/drmq-peers.XXXXXX)
        cd "$app"
        PYTHONPATH=$PYTHONPATH:$app:$root/build/interop/redis run_pytest test_rows.py --basetemp "$base" -k "$1 and (${ROWS:-test})"
}
teardown() { rm -rf "$base"; }

@test "DRMQ" { rows on_drmq; }
@test "Celery" { rows on_celery; }
@test "BullMQ" { rows on_bullmq; }
