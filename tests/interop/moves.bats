#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the loaded files set them
#
# The Java producer and all three kinds of group while partitions move to a new shard.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load ../lib/moves

setup() {
        moves_setup
        export KAFKA=$DRMQ_BROKERS
}
teardown() { moves_teardown; }

@test "the Java clients notice nothing" {
        use_real_jq
        local topics=(classic consumer share) topic n

        drmqctl topics create "${topics[@]}" --partitions 3
        drmqctl topics create produced
        # Without a committed offset, the groups would begin at the end.
        drmq-recv share -g workers -e
        /usr/bin/python3 - <<'END'
import os
from confluent_kafka import Consumer, TopicPartition

for name in "classic", "consumer":
    Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": name}).commit(
        offsets=[TopicPartition(name, i, 0) for i in range(3)], asynchronous=False)
END
        client producer "${kafka_java[@]}" Client classic produce produced < <(numbers 3>&- | jq -r --unbuffered .value 3>&- | tee input 3>&-)
        client produced drmq-recv produced
        client classic "${kafka_java[@]}" Client classic consume classic
        client consumer "${kafka_java[@]}" Client consumer consume consumer
        client share "${kafka_java[@]}" ShareClient workers share explicit
        for topic in "${topics[@]}"; do
                client "to-$topic" drmq-send "$topic" --json --offsets < <(numbers 3>&-)
        done
        advance "${topics[@]}" produced
        move 1 2 {classic,consumer,share}:{1,2} produced
        advance "${topics[@]}" produced

        touch stop
        finish producer "${topics[@]/#/to-}"
        has_all produced "$(wc -l <input)"
        for topic in classic consumer; do has_all "$topic" "$(wc -l <"to-$topic.out")"; done
        n=$(wc -l <to-share.out)
        cluster_until 60 has_lines share "$n"
        sort -n share.out | diff - <(seq -f '%g 1' "$n")
}
