#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-turns.sh NAME BIN: like make.sh, for a fair group in the middle of a round.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --partitions 1
for key in a b c; do
        seq -f "$key%g" 20 | drmq-send jobs --key $key
done
drmq-recv jobs -g workers --fair --take 1 -n 1 >/dev/null
save TERM stopped
