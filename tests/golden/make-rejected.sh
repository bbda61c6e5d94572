#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-rejected.sh NAME BIN: like make.sh, for the dead letter of an ordered group. Only its entry
# commits the group's offset.
#
#     killed.tar.gz      the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmq-send orders bad
drmq-recv orders -g ledger --ordered --lease 1s --commit-interval 1h --exec 'exit 100' &
pids+=($!)
await "drmq-recv dlq.ledger.orders -e --dir $work/data | grep -q bad"
save KILL killed
