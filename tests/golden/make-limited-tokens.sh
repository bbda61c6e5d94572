#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-limited-tokens.sh NAME BIN: like make.sh, for limited tokens of the administrator ann.
#
#     killed.tar.gz     the directory "data"
#     read, write       tokens for the topic orders, in the checkpoint and in the log after it; valid nowhere else
set -euo pipefail

name=${1:?usage: make-limited-tokens.sh NAME BIN}
bin=$(realpath "${2:?usage: make-limited-tokens.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
pid=
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

start() {
        drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
                >>"$work/log" 2>&1 &
        pid=$!
        timeout 60 sh -c 'until drmqctl leader; do :; done' >/dev/null 2>&1
}

start
drmq-send orders hello
drmqctl users add ann --admin --no-password
drmqctl tokens create ann --read orders >"$out/read"
kill "$pid"
wait "$pid"

start
drmqctl tokens create ann --write orders >"$out/write"
kill -KILL "$pid"
wait "$pid" || true
tar -C "$work" --owner 0 --group 0 --numeric-owner -czf "$out/killed.tar.gz" data
