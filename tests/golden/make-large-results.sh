#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-large-results.sh NAME BIN: like make.sh, for a job whose result was too large to be stored.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send jobs --keep-result 30d a
drmq-recv jobs -g workers -e --exec 'head -c 2M /dev/zero' >/dev/null
save TERM stopped
