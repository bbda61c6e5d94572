#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-send with an input that takes longer than its timeout to cross the link.

load ../../lib/drmq

setup_file() { start_drmqd --set log.segment_size=1M; }
teardown_file() { stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        "$BATS_TEST_DIRNAME/slow-link.py" link "$(drmqd_dir)/socket" 625000 3>&- &
        link=$!
        wait_until test -S link
}

teardown() {
        kill "$link"
}

@test "a slow link carries lines, keys and ids without a timeout" {
        seq -f %0999g 8000 >input
        drmqctl topics create keys ids --partitions 16
        send() { timeout 200 drmq-send -b "unix:$PWD/link" --timeout 8s "$@"; }

        send lines <input 3>&- &
        senders=($!)
        paste <(seq 8000) input | send keys -K '\t' 3>&- &
        senders+=($!)
        jq -Rc '{value: ., dedup_id: .[-9:]}' input | send ids --json 3>&- &
        senders+=($!)
        for pid in "${senders[@]}"; do wait "$pid"; done
        all_of lines | cmp - input
        all_of keys | sort | cmp - input
        all_of ids | sort | cmp - input
}

@test "a sender that waits for room reports why the node rejects its messages" {
        drmqctl topics create filler --retention forever
        drmqctl config set log.max_bytes 4M
        seq -f %0999g 8000 >input
        is_full() { drmq-send filler --timeout 2s <input 2>&1 | grep log.max_bytes; }
        wait_until is_full
        run_timeout drmq-send filler --timeout 3s <input
        says 'Topic filler: .*log.max_bytes'
        [[ $stderr != *'buffer is full'* ]]
}
