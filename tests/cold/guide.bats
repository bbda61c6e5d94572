#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the commands of docs/cold-storage.md, with their own network, /run and processes.

load ../lib/drmq

@test "the guide to cold storage works" {
        unshare -rmnpf true 2>/dev/null || skip "there are no namespaces"
        cd "$BATS_TEST_TMPDIR" || return
        {
                echo 'mount -t tmpfs none /run; ip link set lo up'
                awk '/^```/ { inside = $1 == "```sh"; next } inside' "$BATS_TEST_DIRNAME/../../docs/cold-storage.md"
                echo 'drmqctl cold status --json'
        } >script
        run --separate-stderr timeout --kill-after=5 120 env -i PATH="$PATH:/usr/sbin" HOME="$PWD" DRMQ_CRASH_LOG="${DRMQ_CRASH_LOG-}" \
                unshare -rmnpf --kill-child --mount-proc bash -eo pipefail script </dev/null 3>&-
        expect 0
        [ "$(grep -cx 100000 <<<"$output")" -eq 2 ]
        tail -n 1 <<<"$output" | jq -e '.state == "ok" and .cold_bytes > 0'
}
