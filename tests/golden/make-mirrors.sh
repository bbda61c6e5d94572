#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-mirrors.sh NAME BIN: like make.sh, for a log with every operation on mirrors.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-mirrors.sh NAME BIN}
bin=$(realpath "${2:?usage: make-mirrors.sh NAME BIN}")
here=$(realpath "$(dirname "$0")")
mkdir "$here/$name"
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill "$pid"; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
await 'drmqctl mirrors list'

perl "$here/../lib/mock-mirror.pl" "$work/socket" copy create
perl "$here/../lib/mock-mirror.pl" "$work/socket" moved create
drmqctl mirrors promote moved --force
drmq-send moved c

kill "$pid"
wait "$pid"
pid=
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$here/$name/stopped.tar.gz"
