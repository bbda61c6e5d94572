#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# A user sends, and then reads, as fast as a quota of 5 MiB/s allows, for 20 seconds each. Meanwhile another user sends one
# message at a time. That user's p99 is compared with its mean before and after. The option -n is not used.
. "$(dirname "$0")/bench.bash"
bench_begin quota "$@"

rate=$((5 << 20))
lines=$((20 * rate / 1024))

echo secret >"$work/password"
seq -f '%01023.0f' "$lines" >"$work/input"
start_node node --set auth.anonymous=none
for user in greedy modest; do
        drmqctl users add "$user" --password-file "$work/password"
        drmqctl acl allow "$user" all --topic '*'
done
drmqctl quota set greedy --produce "$rate/s" --consume "$rate/s"

as() { DRMQ_USER=$1 DRMQ_PASSWORD_FILE=$work/password "${@:2}"; }
produce() { as greedy drmq-send -b "$node_address" flood <"$work/input"; }
consume() { as greedy drmq-recv -b "$node_address" flood -n "$lines" >/dev/null; }
p99() { as modest figures p99_usec drmq-bench -b "$node_address" send modest --in-flight 1 -n $((1000 * rounds)); }
has_waited() { drmqctl metrics | grep -E "^drmq_quota_delay_seconds_total.*\"$1\"} [0-9.]*[1-9]" >/dev/null; }

declare -A during
before=$(p99)
for way in produce consume; do
        seconds "$way" >"$work/$way" &
        child=$!
        wait_for has_waited "$way"
        during[$way]=$(p99)
        [ ! -s "$work/$way" ] || die "the latency run outlasted the load; use fewer rounds"
        wait "$child"
done
alone=$(calc "($before + $(p99)) / 2")

figure "p99 of the other user, alone" - "$alone" us
for way in produce consume; do
        ratio=$(calc "$lines * 1024 / $(cat "$work/$way") / $rate")
        figure "$way: rate / quota, at most" "<=1.1" "$ratio"
        figure "$way: rate / quota, at least" ">=0.9" "$ratio"
        figure "$way: p99 of the other user / alone" "<=1.5" "$(calc "${during[$way]} / $alone")"
done
