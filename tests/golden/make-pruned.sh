#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-pruned.sh NAME BIN: like make.sh, for a replica that has freed purged messages before it has applied the purge.
# The topic "kept" has the message kept-message. It needs root, to mount a disk on which the later messages do not fit.
#
#     killed.tar.gz     the directory "data" of node 3 of three
. "$(dirname "$0")/prelude.bash"

mapfile -t ports < <(DRMQ_PORT_COUNTER=$work/ports "$here/../lib/free-ports.pl" 3)
export DRMQ_BROKERS=127.0.0.1:${ports[0]},127.0.0.1:${ports[1]}
mkdir "$work"/{1,2,3}
mount -t tmpfs -o size=32M none "$work/3"
start_node() { # ID
        drmqd --node "golden-$1" --node-id "$1" --data-dir "$work/$1/data" --port "${ports[$1 - 1]}" \
                --peers "1:127.0.0.1:${ports[0]},2:127.0.0.1:${ports[1]},3:127.0.0.1:${ports[2]}" --set log.segment_size=1M \
                --set log.reserve=1M --set log.lag_bytes=1M >>"$work/log" 2>&1 &
        pids+=($!)
}
send() { head -c "$2" /dev/zero | tr '\0' x | fold -w 100000 | drmq-send "$1" --compress none; } # TOPIC BYTES

for id in 1 2 3; do start_node "$id"; done
await 'drmqctl status'
for name in kept purged large; do drmqctl topics create "$name" --partitions 1; done
drmq-send kept kept-message
send purged 3M
await 'drmqctl status'
kill "${pids[2]}"
wait "${pids[2]}"
unset 'pids[2]'
send large 40M
drmqctl topics purge purged --yes
drmqctl clean || true # node 3 does not respond
start_node 3
await "[ \$(od -An -tu4 -j8 -N4 $work/3/data/shard-1/manifest) -eq 4 ] && ls $work/3/data/shard-1/*.pack"
stop KILL
cp -a "$work/3/data" "$work/data"
umount "$work/3"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/killed.tar.gz"
ls -l "$out"
