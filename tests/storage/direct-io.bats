#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# log.direct_io on a real file system, where direct writes and cached reads meet in one file.

load ../lib/drmq

teardown() {
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
        ! [ -e "$(drmqd_dir n)/pid" ] || stop_drmqd n
}

start() {
        start_drmqd_as n --set log.segment_size=8M --set log.checkpoint_size=8M "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/n/socket
}

direct_bytes() {
        drmqctl metrics | awk '$1 == "drmq_log_direct_bytes_total{shard=\"1\"}" { print $2 }'
}

@test "a consumer that follows direct writes gets every message, also after a kill" {
        local input=$BATS_TEST_TMPDIR/input output=$BATS_TEST_TMPDIR/output sectors

        head -c 24M /dev/urandom | base64 -w 700 >"$input"
        for sectors in auto 4096; do
                rm -rf "$(drmqd_dir n)"
                start --set log.direct_io=always --set "log.sector_size=$sectors"
                drmqctl topics create t
                timeout 60 drmq-recv t --from beginning -n "$(wc -l <"$input")" >"$output" 3>&- &
                reader=$!
                drmq-send t --batch 60K <"$input"
                wait "$reader"
                cmp "$input" "$output"
                [ "$(direct_bytes)" -gt $((16 << 20)) ] || grep -q 'Direct I/O is not available' "$(drmqd_dir n)/log"

                kill -9 "$(cat "$(drmqd_dir n)/pid")"
                timeout 10 tail -s 0.01 --pid="$(cat "$(drmqd_dir n)/pid")" -f /dev/null
                start --set log.direct_io=never
                all_of t | cmp "$input"
                drmq-send t <"$input"
                [ "$(direct_bytes)" = 0 ]
                stop_drmqd n
                drmqctl log verify "$(drmqd_dir n)/data"
        done
}
