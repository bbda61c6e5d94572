#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-guesses.sh NAME BIN: like make.sh, for guessed groups.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway" 2>&1 &
pids+=($!)
await "grep 'Listening on' $work/gateway"
url=$(sed -n 's|.*Listening on \(http://.*\)/$|\1|p' "$work/gateway")

post() { curl -fsS --noproxy '*' -o /dev/null -H 'Drmq-Tasks: 1' --json "$2" "$url$1"; }

for topic in awaited corrected; do
        post "/topics/$topic" '{"num_partitions":1,"cleanup":"acked"}'
        drmq-send "$topic" a
        drmq-recv "$topic" -g archive -e
done
post /consumer-groups/billing/topics/corrected/receive '{}'
await 'drmqctl topics describe corrected | grep billing'
save TERM stopped
