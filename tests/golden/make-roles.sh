#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-roles.sh NAME BIN: like make.sh, for the roles of groups and the time of a topic's deletion.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway" 2>&1 &
pids+=($!)
await "grep 'Listening on' $work/gateway"
url=$(sed -n 's|.*Listening on \(http://.*\)/$|\1|p' "$work/gateway")

curl -fsS --noproxy '*' -o /dev/null -H 'Drmq-Only-Sends: 1' --json '{"num_partitions":1,"group":"billing"}' "$url/topics/sent"
drmq-send sent a
drmq-recv sent -g mail -e

drmqctl topics create renamed --partitions 1 --group old
drmq-send renamed a
drmqctl topics alter renamed --group new

drmq-recv renamed -g old -n 1 --exec 'exit 100' || true
await 'drmq-recv dlq.old.renamed -e --fail-if-empty'
drmq-recv dlq.old.renamed -g old -n 1 --exec true

drmqctl topics create gone
drmqctl topics delete gone --yes
save TERM stopped
