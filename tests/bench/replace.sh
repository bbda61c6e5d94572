#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# A million replacements of 1,000 ids, against a million jobs with ordinary ids. All have 100 bytes and a delay.
. "$(dirname "$0")/bench.bash"
bench_begin replace "$@"

lines=1000000
awk -v n=$lines 'BEGIN { for (i = 0; i < n; i++) printf "{\"dedup_id\":\"job-%d\",\"value\":\"%0100d\"}\n", i, i }' >"$work/ordinary"
awk -v n=$lines 'BEGIN { for (i = 0; i < n; i++) printf "{\"dedup_id\":\"job-%d\",\"replace\":true,\"value\":\"%0100d\"}\n", rand() * 1000, i }' >"$work/replacing"

declare -A rate
TIMEFORMAT=%R
for round in $(seq "$rounds"); do
        for kind in ordinary replacing; do
                start_node "$kind$round"
                drmqctl topics create jobs --cleanup acked >/dev/null
                rate[$kind]=$(calc "$lines / $({ time drmq-send jobs --json --delay 1h <"$work/$kind"; } 2>&1)")
                figure "sends, $kind" - "${rate[$kind]}" /s
                for _ in $(seq 100); do
                        [[ $kind == replacing && $(drmqctl topics describe jobs --json | jq .live_messages) -gt 1000 ]] || break
                        sleep 0.1
                done
                [ $kind = ordinary ] || drmqctl clean --wait >/dev/null
                figure "memory of the node, $kind" - "$(awk '/^RssAnon/ { print $2 / 1024 }' "/proc/$node_pid/status")" MiB
                [ $kind = ordinary ] || figure "packs after cleaning" - "$(find "$work/$kind$round" -name '*.pack' -printf '%k\n' | awk '{ n += $1 } END { print n + 0 }')" KiB
                kill_node TERM
        done
        figure "replacements against ordinary ids" - "$(calc "${rate[replacing]} / ${rate[ordinary]}")" x
done
