#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-parked.sh NAME BIN: like make.sh, for the parked messages of a key, and a retired one.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --partitions 1
drmq-send jobs --key a --ttl 3s expires
seq 100 | drmq-send jobs --key a
drmqctl groups nack --delay 1h "$(drmq-recv jobs -g workers --per-key 1 --no-commit -n 1 --json | jq -r .lease)"
drmq-recv jobs -g workers -n 1 >/dev/null
save TERM stopped
