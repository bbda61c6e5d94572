#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-outbox-reports.sh NAME BIN: like make.sh, for the stored reports on outboxes.
#
#     killed.tar.gz      the directory "data", with a report in the log
#     stopped.tar.gz     the same with a checkpoint
. "$(dirname "$0")/prelude.bash"

start
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway" 2>&1 &
pids+=($!)
await "grep -E '127.0.0.1:[1-9]' $work/gateway"
curl -fsS "http://$(grep -Eo -m1 '127.0.0.1:[1-9][0-9]*' "$work/gateway")/outbox/report" -H 'Content-Type: application/json' \
        -d '{"database":"shop","secret":"s","waiting":7,"waiting_age_ms":90000,"held":2}'
drmqctl topics create later
save KILL killed

start
save TERM stopped
