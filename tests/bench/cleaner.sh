#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The cleaner, on one node with default settings. -n is the number of messages of 1 KiB (default 10 million):
#
#  - a work queue in which one message stays leased while that many are acknowledged after it;
#  - the latency of single messages beside 50 MB/s of writes, while half as many are cleaned and while nothing is;
#  - how much uniform retention rewrites of half as many.
. "$(dirname "$0")/bench.bash"
bench_begin cleaner -n 10000000 "$@"

line=$(head -c 1023 /dev/zero | tr '\0' x)
rate=48828 # 50 MB/s

send() { # N TOPIC [OPTION]...
        { yes "$line" || true; } | head -n "$1" | drmq-send "${@:2}" --timeout 300s
}
cleaner() { # FIELD
        drmqctl clean status --json | jq -s "map(.$1) | add"
}
megabytes() { # NODE
        { du -sB1 "$work/$1" 2>/dev/null || true; } | awk '{ printf "%.0f\n", $1 / 1e6 }'
}
is_idle() {
        [ "$(cleaner pending_bytes)" -eq 0 ]
}
end_node() { # NODE
        kill_node TERM
        rm -rf "${work:?}/$1"
}

# ---- A work queue ----

start_node acked
drmqctl topics create jobs --cleanup acked >/dev/null
drmq-send jobs stuck
drmq-recv jobs -g workers --no-commit --take 1 --lease 12h >"$work/stuck" &
holder=$!
started+=("$holder")
wait_for test -s "$work/stuck"
kill -STOP "$holder"
drmq-recv jobs -g workers -n "$messages" >/dev/null &
worker=$!
started+=("$worker")
send "$messages" jobs
wait "$worker" || die "the worker failed"
sleep 3 # until the last acknowledgements are logged as deletions
wait_for is_idle
drmqctl topics describe jobs | grep -q 'offset 0 (leased)' || die "the first message is not leased"
figure "acked: acknowledged after the leased message" - "$(calc "$messages * 1024 / 1e9")" GB
figure "acked: the directory at the end" "<500" "$(megabytes acked)" MB
drmqctl clean --wait >/dev/null
figure "acked: the directory after drmqctl clean" - "$(megabytes acked)" MB
kill -KILL "$holder"
wait "$holder" 2>/dev/null || true
end_node acked

# ---- Latency beside cleaning ----

start_node latency
drmqctl topics create kept purged --retention forever >/dev/null
# Each segment gets both topics, so that all of them have to be rewritten.
for ((i = 0; i < messages / 2; i += 20000)); do
        send 10000 kept
        send 10000 purged
done
wait_for is_idle
echo x | drmq-send probe
{ yes "$line" || true; } | drmq-send load --rate "$rate" --timeout 300s 2>"$work/load.log" &
load=$!
started+=("$load")
normal=$(probe 20)
before=$(cleaner written_bytes) begun=$SECONDS
drmqctl topics purge purged --yes >/dev/null
drmqctl clean --wait >/dev/null &
clean=$!
has_cleaned() { [ ! -e "/proc/$clean" ]; }
cleaning=$(probe 900 has_cleaned)
wait "$clean" || die "the cleaner failed"
took=$((SECONDS - begun)) copied=$(($(cleaner written_bytes) - before))
normal+=" $(probe 20)"
stop_sender "$load" "$work/load.log" || die "the load failed"
figure "cleaning: files with purged messages" - "$(calc "$messages * 512 / 1e9")" GB
figure "cleaning: copied" - "$(calc "$copied / 1e9")" GB
figure "cleaning: took" - "$took" s
figure "commit p99 beside 50 MB/s: before cleaning" - "${normal% *}" us
figure "commit p99 beside 50 MB/s: after cleaning" - "${normal#* }" us
figure "commit p99 beside 50 MB/s: while cleaning" - "$cleaning" us
# shellcheck disable=SC2086 # two numbers
figure "commit p99: while cleaning / without" "<=1.5" "$(calc "$cleaning / $(median $normal)")"
end_node latency

# ---- Uniform retention ----

start_node retention
drmqctl topics create events --retention "$((messages / 2 / rate / 4 + 1))s" >/dev/null
send $((messages / 2)) events --rate "$rate"
wait_for is_idle
[ "$(cleaner freed_bytes)" -gt 0 ] || die "retention has freed nothing: use a larger -n"
figure "uniform retention: freed" - "$(calc "$(cleaner freed_bytes) / 1e9")" GB
figure "uniform retention: written by the cleaner / produced" "<5" "$(calc "$(cleaner written_bytes) * 100 / ($messages * 512)")" %
