#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-topic-configs.sh NAME BIN: like make.sh, for Kafka configs and the settings of feature level 8.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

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
save TERM stopped
