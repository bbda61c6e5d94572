#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-transactions.sh NAME BIN: like make.sh, for transactions. It needs python3-confluent-kafka.
# Topic t has a partition on each of two shards. Both end with an open transaction, which has a pending offset
# and is followed by a plain message in partition 0.
#
#     early.tar.gz       the directory "data" after the first transaction
#     killed.tar.gz      with the other transactions only in the log
#     stopped.tar.gz     with all of them in checkpoints
. "$(dirname "$0")/prelude.bash"

transact() { # VALUE...
        /usr/bin/python3 - "$(sed -n 's/.*Listening on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$work/log")" "$@" <<'END'
import os
import sys
from confluent_kafka import Consumer, Producer, TopicPartition

config = {"bootstrap.servers": sys.argv[1]}
group = Consumer({**config, "group.id": "copier"}).consumer_group_metadata()
p = Producer({**config, "transactional.id": "bank", "transaction.timeout.ms": 20000})
p.init_transactions(60)
for number, value in enumerate(sys.argv[2:], 1):
    p.begin_transaction()
    for partition in 0, 1:
        p.produce("t", value, partition=partition)
    p.send_offsets_to_transaction([TopicPartition("t", 0, number)], group, 60)
    assert p.flush(60) == 0
    if value != "open":
        (p.abort_transaction if value == "aborted" else p.commit_transaction)(60)
os._exit(0)
END
}

start
drmqctl shards add
drmqctl topics create t --partitions 2
drmqctl users add teller --no-password
drmqctl acl allow teller write --transactional-id bank
transact first
save TERM early

start
transact second aborted open
drmq-send t --partition 0 plain
save KILL killed
start
save TERM stopped
