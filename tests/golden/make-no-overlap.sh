#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-no-overlap.sh NAME BIN: like make.sh, for schedules without overlap.
#
#     killed.tar.gz      the directory "data", with their operations in the log
#     stopped.tar.gz     the same with a checkpoint
. "$(dirname "$0")/prelude.bash"

start
drmqctl schedules add manual jobs --every 3650d
drmqctl schedules alter manual --no-overlap
drmqctl schedules run manual
drmqctl schedules pause manual
drmqctl schedules add often jobs --every 1s --no-overlap
await "drmqctl schedules list often --json | jq -e '.skipped >= 2'"
drmqctl schedules pause often
save KILL killed

start
drmqctl schedules list
save TERM stopped
