#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-store.sh NAME BIN: like make.sh, for what feature level 6 has added. The directory has packs of both
# kinds, topic settings, a purge and a dead range inside a batch, an idempotency key, a held lease, an ordered group with
# a member, a compacted topic with a tombstone, and a delayed message. The key and the lease expire, so tests can only
# check that they are decoded.
#
#     stopped.tar.gz     the directory "data"
#     backup.tar.zst     an archive of the running node
#     messages.gz        topic, partition, offset, timestamp, key and value of all messages
. "$(dirname "$0")/prelude.bash"

filler() { head -c "$1" /dev/zero | tr '\0' x | fold -w 9999; }

start
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway" 2>&1 &
pids+=($!)
await "grep -q 'Listening on http' $work/gateway"
url=$(sed -n 's|.*Listening on \(http://.*\)/$|\1|p' "$work/gateway")

drmqctl topics create kept --retention forever
drmqctl topics create sized --retention 36500d --retention-bytes 1G --partitions 2
drmqctl topics create jobs --cleanup acked
for codec in none gzip snappy lz4 zstd; do
        seq 20 | sed 's/.*/key&:value &/' | drmq-send sized -K : -z "$codec"
done
drmqctl topics create prices --cleanup compact --tombstone-retention 36500d
drmq-send prices -K : -z zstd gone:1 first:1 hot:1 hot:2
drmq-send prices -k gone --tombstone
curl -sSf --noproxy '*' "$url/consumer-groups/owners/register" -d '{"consumer_id":"c1","topics":["sized"],"session_timeout_ms":300000}'
drmq-send jobs later --delay 3650d
seq 200 | drmq-send jobs
drmq-recv jobs -g workers -n 150 >/dev/null
seq 0 99 | drmq-send cut
drmq-recv cut -g inorder --ordered -n 70 >/dev/null
curl -sSf --noproxy '*' "$url/topics/kept/produce" -H 'Idempotency-Key: golden' -d '{"value":"once"}'
curl -sSf --noproxy '*' "$url/consumer-groups/holders/topics/kept/receive" -d '{"max_messages":1,"lease_ms":3600000,"wait_ms":5000}'
filler 1500000 | drmq-send gone
filler 2500000 | drmq-send kept
drmqctl topics delete gone --yes
drmqctl topics purge cut --before 40 --yes
await "[ \$(drmq-recv jobs -e | wc -l) -eq 51 ]"
drmqctl clean --wait
drmq-send kept last

for topic in kept sized jobs cut prices; do
        drmq-recv "$topic" -e -f '%t %p %o %T %k %v\n' | sort
done | gzip -n9 >"$out/messages.gz"
drmq-snapshot create --name golden --level 19 --to "$out/backup.tar.zst"
chmod 644 "$out/backup.tar.zst"
save TERM stopped
drmqctl log dump "$work/data" --groups | grep '	pack	'
ls -l "$out"
