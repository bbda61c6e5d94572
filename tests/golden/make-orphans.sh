#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-orphans.sh NAME BIN: like make.sh, for the renamed steps of a deleted queue. One of them waits for the
# full topic "next".
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs drmq-steps.jobs --partitions 1
drmqctl topics create next --partitions 1 --max-partition-bytes 1K
drmq-send next --compress none "$(printf '%-2000s' full)"
drmq-send drmq-steps.jobs -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=next ' '{"id":"a","sends":{"next":[{"value":"chained"}]}}'
drmqctl topics delete jobs --yes
save TERM stopped
