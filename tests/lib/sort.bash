# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# For tests of scattered data: small batches of many partitions, which the cleaner sorts.

# scattered_lines FIRST LAST prints numbered values of 400 bytes.
scattered_lines() { seq -f '%0400.0f' "$1" "$2"; }

# send_scattered TOPIC FIRST LAST [OPTION]...
send_scattered() { scattered_lines "$2" "$3" | drmq-send "$1" --partitioner round-robin --batch 1K "${@:4}"; }

# holds_scattered TOPIC FIRST LAST [OPTION]...
holds_scattered() { cmp <(drmq-recv "$1" -e "${@:4}" | LC_ALL=C sort) <(scattered_lines "$2" "$3"); }

# metric_sum NAME [OPTION]... adds up a metric over the shards of a node.
metric_sum() { drmqctl metrics "${@:2}" | awk -v name="$1{" 'index($1, name) == 1 { n += $2 } END { printf "%.0f\n", n }'; }

has_sorted_some() { (($(metric_sum drmq_sort_written_bytes_total "$@") > 0)); }

has_sorted_all() {
        has_sorted_some "$@" && (($(metric_sum drmq_sort_pending_bytes "$@") + $(metric_sum drmq_sort_deferred_bytes "$@") == 0))
}
