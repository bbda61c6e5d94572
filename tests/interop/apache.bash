# shellcheck shell=bash disable=SC2154 # interop.bash and lib/tls.bash set the variables
# SPDX-License-Identifier: Apache-2.0
#
# An Apache Kafka cluster for a whole suite. Node 1 is also the controller, so tests kill the others. Each broker has a plain
# listener for the test, and two for drmq-mirror: SASL_SSL, and SSL with client certificates. The user "mirror" can only read.

apache=$BATS_FILE_TMPDIR/apache

# apache_address LISTENER [NODE]: 0 is PLAINTEXT, 1 SASL_SSL and 2 SSL. 3 is the controller's.
apache_address() { echo "127.0.0.1:$(sed -n "$(($1 + 1))p" "$apache/${2:-1}/ports")"; }

apache_configure() { # NODE NODES
        local security=org.apache.kafka.common.security replicas=$2 node=$1

        cat <<END
process.roles=broker$([ "$node" != 1 ] || echo ,controller)
node.id=$node
log.dirs=$apache/$node/data
controller.quorum.voters=1@$(apache_address 3)
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://$(apache_address 0 "$node"),SASL_SSL://$(apache_address 1 "$node"),SSL://$(apache_address 2 "$node")\
$([ "$node" != 1 ] || echo ",CONTROLLER://$(apache_address 3)")
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location=$tls/node.both
ssl.truststore.type=PEM
ssl.truststore.location=$tls/ca.pem
ssl.client.auth=required
ssl.principal.mapping.rules=RULE:^CN=(.*)\$/\$1/
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=$security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=$security.scram.ScramLoginModule required;
listener.name.sasl_ssl.plain.sasl.jaas.config=$security.plain.PlainLoginModule required user_mirror="secret";
listener.name.sasl_ssl.connections.max.reauth.ms=10000
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
default.replication.factor=$replicas
min.insync.replicas=$((replicas / 2 + 1))
$(printf "%s.replication.factor=$replicas\n" offsets.topic transaction.state.log share.coordinator.state.topic)
$(printf '%s.num.partitions=3\n' offsets.topic transaction.state.log share.coordinator.state.topic)
$(printf '%s.min.isr=1\n' transaction.state.log share.coordinator.state.topic)
initial.broker.registration.timeout.ms=300000
unclean.leader.election.interval.ms=1000
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
group.initial.rebalance.delay.ms=0
log.initial.task.delay.ms=1000
log.cleaner.backoff.ms=1000
log.cleaner.dedupe.buffer.size=8000000
log.retention.hours=100
END
}

apache_spawn() { # NODE
        "${kafka_java[@]}" kafka.Kafka "$apache/$1/properties" >>"$apache/$1/log" 2>&1 </dev/null 3>&- &
        echo $! >"$apache/$1/pid"
        disown
}

apache_kill() { # NODE
        kill -KILL "$(<"$apache/$1/pid")" 2>/dev/null || return 0
        timeout 60 tail -s 0.05 --pid="$(<"$apache/$1/pid")" -f /dev/null
}

apache_has_brokers() { kcat -L -J -b "$(apache_address 0)" | jq -es ".[0].brokers | length == $1"; }

# apache_admin FUNCTION [ARGUMENT]... calls a function of python/migration.py.
apache_admin() { timeout "$limit" "$python" "$here/python/migration.py" "$(apache_address 0)" "$@"; }

apache_start() { # NODES
        local node ports

        tls_setup
        cat "$tls"/node.{key,pem} >"$tls/node.both"
        mapfile -t ports < <(cluster_ports $((4 * $1)))
        for node in $(seq "$1"); do
                mkdir -p "$apache/$node"
                printf '%s\n' "${ports[@]:4*node-4:4}" >"$apache/$node/ports"
                apache_configure "$node" "$1" >"$apache/$node/properties"
                "${kafka_java[@]}" kafka.tools.StorageTool format --config "$apache/$node/properties" \
                        --cluster-id cmVmZXJlbmNlLWthZmthIQ >"$apache/$node/log" 2>&1
                apache_spawn "$node"
        done
        eventually apache_has_brokers "$1"
        apache_admin add_reader mirror secret
}

apache_stop() {
        local directory

        for directory in "$apache"/*/; do apache_kill "$(basename "$directory")"; done
}
