# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the suites that run programs against three nodes. Load ../lib/drmq, ../lib/cluster and ../kafka/scenario first.

here=$root/tests/interop
installed=$root/build/interop
python=$installed/python/bin/python
# The time limit of each step, in seconds.
limit=300

# The options of Kafka's tools that select the cluster and turn telemetry off.
tool_options() { echo --bootstrap-server "$KAFKA" --command-config "$here/client.properties"; }

jvm=(java -Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto -XX:-UsePerfData -Djava.net.preferIPv4Stack=true
        "-Djava.io.tmpdir=$BATS_FILE_TMPDIR" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn)
kafka_java=("${jvm[@]}" -cp "$root/build/kafka/*:$installed/classes")

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        started=()
        declare -gA programs=()
        start_nodes 3
}
teardown() { stop_all; }

stop_all() {
        kill -KILL "${programs[@]}" 2>/dev/null || true
        kill "${started[@]}" 2>/dev/null || true
        cluster_teardown
        [ -n "${BATS_TEST_COMPLETED:-}" ] || grep -sv '^\s' ./*.err | cut -c 1-300 | tail -n 40
}

# start NAME COMMAND... runs a program in the background, with its output in NAME.out and NAME.err.
start() {
        "${@:2}" >>"$1.out" 2>>"$1.err" </dev/null 3>&- &
        programs[$1]=$!
}

# stop NAME... ends programs with SIGTERM, and waits for them.
stop() {
        local name

        for name; do
                kill "${programs[$name]}"
                timeout "$limit" tail -s 0.1 --pid="${programs[$name]}" -f /dev/null
                unset "programs[$name]"
        done
}

# eventually COMMAND... waits until the command succeeds. It fails at once if a program has exited.
eventually() {
        local deadline=$((SECONDS + limit * time_factor)) name

        until "$@" >attempt 2>&1; do
                for name in "${!programs[@]}"; do
                        kill -0 "${programs[$name]}" 2>/dev/null || { echo "$name has exited" && return 1; }
                done
                [ "$SECONDS" -lt "$deadline" ] || { tail -n 30 attempt && missed_deadline "$*"; } || return
                read -r -t 0.5 _ <>"$BATS_FILE_TMPDIR/pause" || true
        done
}

# without FINDER COMMAND... kills the node that the command FINDER prints, runs the command, and starts the node again.
without() {
        local node

        cluster_wait_healthy "$limit"
        node=$($1)
        cluster_kill "$node"
        "${@:2}"
        cluster_node_start "$node"
}
leader_of() { kcat -L -J -b "$KAFKA" -t "$1" | jq -e '.topics[0].partitions[0].leader | select(. > 0)'; }
without_leader() { without "leader_of $1" "${@:2}"; } # TOPIC COMMAND...
without_coordinator() { without 'cluster_leader 0' "$@"; }

# The tables of scenario.py and ends.py.
java_clients() {
        cat <<END
java-classic once ${kafka_java[*]@Q} Client classic
java-848     once ${kafka_java[*]@Q} Client consumer
spring       once ${jvm[*]@Q} -cp "$installed/spring/*:$installed/classes" SpringClient
END
}

python_and_go_clients() {
        cat <<END
confluent-classic   at-least-once "$python" "$here/python/confluent.py" classic
confluent-848       once          "$python" "$here/python/confluent.py" consumer
kafka-python        once          "$python" "$root/tests/kafka/clients/kafka_python.py"
aiokafka            at-least-once "$python" "$here/python/aio.py"
aiokafka-idempotent once          "$python" "$here/python/aio.py"
franz-go            once          "$installed/bin/franz"
sarama              at-least-once "$installed/bin/sarama"
sarama-idempotent   once          "$installed/bin/sarama"
END
}

# Runs scenario.py with the rows that client_table prints. Each node is killed in turn, and so every leader and the coordinator.
run_clients() {
        start_clients
        for node in 1 2 3; do without "echo $node" wait_for_clients; done
        check_clients
}

# send_keyed TOPIC sends the input lines, which have the form KEY:VALUE, to the partitions that the Java client would choose.
send_keyed() {
        timeout "$limit" kcat -P -E -b "$KAFKA" -t "$1" -K : -X partitioner=murmur2_random -X enable.idempotence=true
}

# topic_has TOPIC COMMAND...: whether the topic has the values that the command prints and no others, ignoring duplicates.
topic_has() { diff <(drmq-recv "$1" -e | sort -u) <("${@:2}" | sort -u); }

group_is() { drmqctl groups describe "$1" --json | jq -e "$2"; } # GROUP FILTER
