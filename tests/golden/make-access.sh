#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-access.sh NAME BIN: like make.sh, for users, rules and tokens. The checkpoint has ann (password
# "golden") and root; the log after it has every kind of operation, and leaves bob. auth.anonymous is none.
#
#     killed.tar.gz     the directory "data"
#     token             a token of ann, which is valid nowhere else
set -euo pipefail

name=${1:?usage: make-access.sh NAME BIN}
bin=$(realpath "${2:?usage: make-access.sh NAME BIN}")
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
echo golden | drmqctl users add ann --password-file -
drmqctl users add root --admin --no-password
drmqctl acl allow ann read,write --topic 'orders*' --group billing
drmqctl tokens create ann --label golden >"$out/token"
drmqctl config set auth.anonymous none
kill "$pid"
wait "$pid"

start
echo golden | drmqctl users add bob --monitor --password-file -
drmqctl acl allow bob manage --topic '*'
drmqctl tokens create bob --expires 36500d >/dev/null
drmqctl tokens revoke "$(drmqctl tokens list bob | cut -f1)"
drmqctl users remove root
kill -KILL "$pid"
wait "$pid" || true
tar -C "$work" --owner 0 --group 0 --numeric-owner -czf "$out/killed.tar.gz" data
