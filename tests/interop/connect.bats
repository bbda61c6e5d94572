#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka Connect in distributed mode, with Debezium reading PostgreSQL, and with Kafka's file source.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load exactly-once
load postgres

start_worker() { # [SETTING]...
        cat >worker.properties <<END
bootstrap.servers=$KAFKA
group.id=connect
listeners=http://$rest
plugin.path=$installed/plugins
plugin.discovery=service_load
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
offset.flush.interval.ms=1000
$(printf '%senable.metrics.push=false\n' '' producer. consumer. admin.)
$(printf '%s\n' "$@")
END
        start worker "${kafka_java[@]}" org.apache.kafka.connect.cli.ConnectDistributed worker.properties
}
api() { curl -sS --fail-with-body --noproxy '*' -m 120 -H 'Content-Type: application/json' "http://$rest/$1" "${@:2}"; }
is_running() { api connectors/shop/status | jq -e '[.connector.state, .tasks[].state] == ["RUNNING", "RUNNING"]'; }

events() { drmq-recv shop.public.orders -e | jq -c .payload; }
# Whether applying the events in order gives the table.
matches_table() {
        events | jq -rn 'reduce (inputs | values) as $e ({};
                if $e.op == "d" then del(.["\($e.before.id)"]) else .["\($e.after.id)"] = $e.after.amount end) |
                to_entries[] | "\(.key)|\(.value)"' | sort -n | diff - <(sql 'SELECT * FROM orders ORDER BY id')
}
change() { # FIRST
        sql "INSERT INTO orders SELECT n, n FROM generate_series($1, $1 + 99) n;
             UPDATE orders SET amount = amount + 1 WHERE id % 5 = 0;
             DELETE FROM orders WHERE id = $1 - 1"
}
round() {
        change "$1"
        eventually matches_table
}

@test "Debezium follows a table while leaders are killed, and a new worker resumes from the stored offsets" {
        start_postgres
        sql 'CREATE TABLE orders (id integer PRIMARY KEY, amount integer)'
        change 1
        rest=127.0.0.1:$(cluster_ports 1)
        start_worker
        eventually api health
        api connectors/shop/config -X PUT -d @- <<END
{"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "topic.prefix": "shop",
 "database.hostname": "$PGHOST", "database.port": "$PGPORT", "database.dbname": "$PGDATABASE",
 "database.user": "$PGUSER", "database.password": "$PGPASSWORD",
 "topic.creation.default.partitions": "3", "topic.creation.default.replication.factor": "3"}
END
        eventually matches_table
        without_leader shop.public.orders round 101
        without_coordinator round 201

        stop worker
        change 301
        start_worker
        eventually matches_table
        eventually is_running
        # A worker that had lost the offsets would have read the whole table again.
        [ "$(events | jq -s 'map(select(.op == "r")) | length')" = 100 ]
}

# By default, the tasks of a lost worker are reassigned only after five minutes.
start_exactly_once() { start_worker exactly.once.source.support=enabled scheduled.rebalance.max.delay.ms=0; }
start_file_source() {
        start_exactly_once
        [ ! -e connector ] || return 0
        eventually api health
        api connectors/lines/config -X PUT -o connector -d @- <<END
{"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": "$PWD/input", "topic": "lines",
 "exactly.once.support": "required", "value.converter": "org.apache.kafka.connect.storage.StringConverter"}
END
}

@test "an exactly-once source writes each line of a file once while nodes and the worker are killed" {
        # The connector needs a worker of its own minor version, which is MirrorMaker's.
        kafka_java=("${jvm[@]}" -cp "$installed/mirror/*:$installed/file/*")
        create_topics lines
        start_input
        rest=127.0.0.1:$(cluster_ports 1)
        run_with_crashes lines worker start_file_source
        has_once lines cat input
}
