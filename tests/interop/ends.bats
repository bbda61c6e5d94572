#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Consumers on partitions that end in a marker, an aborted batch, an expired message or a tombstone. See ../kafka/ends.py.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

@test "the Java consumers pass the end of each partition, and get every message once" {
        ends clients <<END
$(java_clients)
java-share share ${kafka_java[*]@Q} ShareClient {} {} implicit
END
}

@test "the Python and Go consumers pass the end of each partition, and get every message once" {
        ends clients <<END
$(python_and_go_clients)
confluent-share    share         "$python" "$here/python/share_consumer.py" {} {} implicit
faust              at-least-once "$python" "$here/python/faust_app.py"
kafka-go           at-least-once "$installed/bin/kafka-go" uncommitted
kafka-go-committed at-least-once "$installed/bin/kafka-go" committed
END
}

# faust_loads GUARANTEE [SHAPE]...
faust_loads() {
        local partitions

        ends make changelog "${@:2}" >wanted
        partitions=$(drmqctl topics describe changelog --json | jq '.partitions | length')
        drmqctl topics create changelog-input --partitions "$partitions"
        start faust "$python" "$here/python/faust_app.py" "$1" changelog "$partitions"
        eventually cmp wanted faust.out
}

# In this mode Faust waits for a message just before the end offset, so it cannot pass a marker on Kafka either.
@test "Faust loads a table whose last record is an old tombstone" {
        faust_loads at_least_once tombstone
}

@test "Faust with exactly_once loads a table whatever its partitions end in" {
        faust_loads exactly_once
}
