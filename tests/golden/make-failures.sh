#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-failures.sh NAME BIN: like make.sh, for error texts, an id and a logged window.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl config set limits.dedup_ids 500
await 'drmqctl dedup | grep -w 500'
drmq-send mail --id order-1042 receipt
drmq-recv mail -g send -n 1 --backoff 5min --exec 'echo no such user >&2; exit 3' || true
save TERM stopped
