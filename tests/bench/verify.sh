#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The cost of topics.verify_compressed. In turns, drmq-send sends the same messages of about 250 bytes of JSON to a node that
# verifies compressed batches and to one that does not.
. "$(dirname "$0")/bench.bash"
bench_begin verify "$@"

declare -A brokers pids took ticks
codecs=(lz4 zstd snappy gzip)

awk -v n="$messages" 'BEGIN {
        for (i = 0; i < n; i++) {
                printf "{\"id\":%d,\"items\":[", i
                for (k = 0; k < 5; k++)
                        printf "%s{\"product\":\"p%d\",\"count\":%d,\"price\":%.2f}", k ? "," : "", rand() * 1e5, rand() * 9, rand() * 100
                print "]}"
        }
}' >"$work/lines"

produce() { drmq-send t --compress "$1" <"$work/lines"; }
cpu_ticks() { awk '{ print $14 + $15 }' "/proc/$1/stat"; }

for way in yes no; do
        start_node "$way" --set "topics.verify_compressed=$way"
        brokers[$way]=$node_address
        pids[$way]=$node_pid
done
for ((round = 1; round <= rounds; round++)); do
        for codec in "${codecs[@]}"; do
                for way in yes no; do
                        export DRMQ_BROKERS=${brokers[$way]}
                        drmqctl topics create t >/dev/null
                        before=$(cpu_ticks "${pids[$way]}")
                        took[$codec $way]+=" $(seconds produce "$codec")"
                        ticks[$codec $way]+=" $(($(cpu_ticks "${pids[$way]}") - before))"
                        drmqctl topics delete --yes t >/dev/null
                done
        done
done

bytes=$(stat -c %s "$work/lines")
# shellcheck disable=SC2086 # a number a round
for codec in "${codecs[@]}"; do
        figure "$codec, throughput with / without" - "$(calc "$(median ${took[$codec no]}) / $(median ${took[$codec yes]})")"
        for way in yes no; do
                figure "$codec, node's CPU, verify=$way" - \
                        "$(calc "$(median ${ticks[$codec $way]}) / $(getconf CLK_TCK) / $bytes * 1e9")" s/GB
        done
done
