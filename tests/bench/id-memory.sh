#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The memory of a node for each waiting job, with and without an id. The window of de-duplication ids is filled first, because
# its size does not depend on the number of jobs. The option -n is not used.
. "$(dirname "$0")/bench.bash"
bench_begin id-memory "$@"

jobs=1000000
start_node node
# Prints the lowest size within 20 seconds, because a checkpoint that is being written holds a copy of the state.
anonymous_bytes() {
        for _ in {1..20}; do
                awk '/^RssAnon:/ { print $2 * 1024 }' /proc/"$node_pid"/status
                sleep 1
        done | sort -n | sed -n 1p
}
send() { seq -f "$2" "$3" | drmq-send "$1" --json; } # TOPIC FORMAT N

for topic in warm plain ids; do drmqctl topics create "$topic" --cleanup acked; done
send warm '{"value":"%.0f"}' $jobs
send warm '{"dedup_id":"warm-%.0f","value":"x"}' 200000
before=$(anonymous_bytes)
send plain '{"value":"%.0f"}' $jobs
after=$(anonymous_bytes)
figure "memory per waiting job, without an id" - "$(calc "($after - $before) / $jobs")" B
before=$after
send ids '{"dedup_id":"invoice-%.0f","value":"x"}' $jobs
recorded_figure id-memory "memory per waiting job, with an id" - "$(calc "($(anonymous_bytes) - $before) / $jobs")" B
drmqctl jobs show ids invoice-1 >/dev/null
