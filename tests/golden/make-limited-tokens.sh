#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-limited-tokens.sh NAME BIN: like make.sh, for limited tokens of the administrator ann.
#
#     killed.tar.gz     the directory "data"
#     read, write       tokens for the topic orders, in the checkpoint and in the log after it; valid nowhere else
. "$(dirname "$0")/prelude.bash"

start
drmq-send orders hello
drmqctl users add ann --admin --no-password
drmqctl tokens create ann --read orders >"$out/read"
stop TERM

start
drmqctl tokens create ann --write orders >"$out/write"
save KILL killed
