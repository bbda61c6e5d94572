#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-topic-configs.sh NAME BIN: like make.sh, for Kafka configs and the settings of feature level 8.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-topic-configs.sh NAME BIN}
bin=$(realpath "${2:?usage: make-topic-configs.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
        >"$work/log" 2>&1 &
pid=$!
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }
await 'drmqctl leader'

drmqctl topics create prices --cleanup compact --min-compaction-lag 1s --max-message-bytes 1K --timestamps append
drmq-send prices -k key value
await "drmqctl log dump $work/data --shard 1 | grep -q 'may be compacted below offset 1'"
/usr/bin/python3 - "$work/log" <<'EOF'
import re, sys
from kafka.admin import KafkaAdminClient, NewTopic
port = re.search(r"Listening on 127\.0\.0\.1:(\d+)", open(sys.argv[1]).read())[1]
topic = NewTopic("tuned", 1, 1, topic_configs={"segment.ms": "60000"})
KafkaAdminClient(bootstrap_servers=f"127.0.0.1:{port}").create_topics([topic])
EOF
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
