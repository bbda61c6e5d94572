#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-running-keys.sh NAME BIN: like make.sh, for a fair group that counts the running jobs of its keys.
#
#     killed.tar.gz      the directory "data", whose log must be replayed
#     stopped.tar.gz     the same with a checkpoint
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --partitions 1
seq -f slow%g 10 | drmq-send jobs --key slow
seq -f quick%g 10 | drmq-send jobs --key quick
drmq-recv jobs -g workers --fair --no-commit --lease 12h --json -n 1 >/dev/null
[ "$(drmq-recv jobs -g workers --take 1 -n 3 | xargs)" = 'quick1 quick2 quick3' ]
save KILL killed
start
await 'drmqctl groups describe workers'
save TERM stopped
