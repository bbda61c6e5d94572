#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-priorities.sh NAME BIN: like make.sh, for priorities and a limit per key.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmqctl topics create jobs --partitions 1
drmq-send jobs --key a a1 a2
drmq-send jobs --key b b1
drmq-send jobs --key c --priority 1 c1
drmq-send jobs --key d --priority 3 --ttl 1ms x x x
drmq-send jobs --key d --priority 3 d1 d2
drmq-recv jobs -g workers --per-key 1 -n 1 >/dev/null
save TERM stopped
