#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-replacements.sh NAME BIN: like make.sh, for a job that has replaced another.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set limits.dedup_ids=10
drmq-send jobs --id a --replace old
drmq-send jobs --id a --replace new
save TERM stopped
