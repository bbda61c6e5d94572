#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-key-owners.sh NAME BIN: like make.sh, for de-duplication ids with owners.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send small --id a first
seq 20 | jq -c '{dedup_id: ., value: tostring}' | drmq-send large --json
save TERM stopped
