#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-history-shares.sh NAME BIN: like make.sh, for a full history. It has 200 runs of the task "busy", of
# which the first is the slowest, and has lost some of the 30 tasks of the topic "names".
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set history.max_size=4K
drmqctl topics create jobs --partitions 1
drmqctl topics create names --with jobs
seq -f '{"task":"t%g"}' 30 | drmq-send names
drmq-recv names -g g -e --exec true
seq -f '{"task":"busy","args":[%g]}' 200 | drmq-send jobs
drmq-recv jobs -g g -n 1 --exec 'timeout 2 tail -f /dev/null || true'
drmq-recv jobs -g g -e --exec true
save TERM stopped
