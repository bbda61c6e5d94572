#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-runs.sh NAME BIN: like make.sh, for runs of batches with the values 1 to 100 and changing priorities.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
seq 100 | jq -c '{value: tostring, priority: (. % 4)}' | drmq-send jobs --json
save TERM stopped
