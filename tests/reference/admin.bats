#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets $cluster
#
# Kafka's administrative APIs together with DRMQ's own tools, failover and repairs.

load ../lib/drmq
load ../lib/cluster
load ../lib/access

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ ! -e "$(drmqd_dir)/pid" ] || stop_drmqd
        rm -rf "$(drmqd_dir)"
        cluster_teardown
}

start_node() {
        start_drmqd
        TCP=$(cat "$(drmqd_dir)/address")
}

ask() { # API VERSION FIELDS CONDITION
        "$BATS_TEST_DIRNAME/admin.py" "$TCP" "$1" "$2" "$3" | tee response | jq -e "$4" >/dev/null || { cat response && false; }
}

set_credential() { # USER MECHANISM PASSWORD [CONDITION]
        ask AlterUserScramCredentials 0 "{\"Upsertions\":[{\"Name\":\"$1\",\"Mechanism\":$2,\"Password\":\"$3\"}]}" \
                ".Results[0] | ${4:-.ErrorCode == 0}"
}

allow() { # USER PREFIX OPERATIONS [CONDITION]
        ask CreateAcls 3 "$(jq -n "{Creations: [{ResourceType: 2, ResourceName: \"$2\", ResourcePatternType: 4,
                Principal: \"User:$1\", Host: \"*\", Operation: ($3), PermissionType: 3}]}")" "all(.Results[]; ${4:-.ErrorCode == 0})"
}

logs_in() { # USER BITS PASSWORD
        kcat -b "$TCP" -L -m 2 -X security.protocol=SASL_PLAINTEXT -X "sasl.mechanism=SCRAM-SHA-$2" -X "sasl.username=$1" \
                -X "sasl.password=$3" >/dev/null 2>&1
}

# Leaves a transaction open in partition 0 of a topic.
open_transaction() { # ID TOPIC
        /usr/bin/python3 - "$TCP" "$@" <<-'EOF'
	import os, sys, confluent_kafka
	p = confluent_kafka.Producer({"bootstrap.servers": sys.argv[1], "transactional.id": sys.argv[2]})
	p.init_transactions(60)
	p.begin_transaction()
	p.produce(sys.argv[3], "open", partition=0)
	os._exit(p.flush(60))
	EOF
}

kafka_transactions() {
        timeout 120 java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
                -cp "${KAFKA_JARS:-$BATS_TEST_DIRNAME/../../build/kafka}/*" org.apache.kafka.tools.TransactionsCommand \
                --bootstrap-server "$TCP" "$@"
}

@test "an ACL never grants more than it says, and deleting one takes the right away" {
        start_node
        add_user ann
        allow ann orders '4, 5, 8'
        [ "$(drmqctl acl list --json | jq -sr 'flatten | map(.rights) | join(" ")')" = 'write create describe' ]
        as ann drmq-send orders.eu one
        denied ann manage drmqctl topics delete orders.eu --yes

        allow ann orders '5, 6, 7, 11'
        as ann drmqctl topics create orders.us --partitions 2
        drmqctl acl allow ann read --topic 'a*b'
        ask DescribeAcls 3 '{"ResourceTypeFilter":2,"ResourceNameFilter":"axb","PatternTypeFilter":2,"PrincipalFilter":null,
                "HostFilter":null,"Operation":1,"PermissionType":1}' '.Resources[0].ResourceName == "a*b"'
        ask DeleteAcls 3 '{"Filters":[{"ResourceTypeFilter":1,"ResourceNameFilter":null,"PatternTypeFilter":1,
                "PrincipalFilter":null,"HostFilter":null,"Operation":6,"PermissionType":1}]}' \
                '[.FilterResults[0].MatchingAcls[].Operation] == [6]'
        denied ann manage drmqctl topics delete orders.us --yes
        as ann drmq-send orders.us two

        drmqctl acl allow ann all --topic 'orders*'
        allow ann orders 3
        ask DeleteAcls 3 '{"Filters":[{"ResourceTypeFilter":1,"ResourceNameFilter":null,"PatternTypeFilter":1,
                "PrincipalFilter":null,"HostFilter":null,"Operation":2,"PermissionType":1}]}' \
                '[.FilterResults[0].MatchingAcls[] | .Operation, .ErrorCode] == [2, 0]'
        denied ann manage drmqctl topics delete orders.us --yes
        [ "$(as ann drmq-recv orders.us -e)" = two ]
}

@test "a credential replaces a password and the other way round, and survives restore and salvage" {
        start_node
        add_user ann
        set_credential ann 2 large
        run -6 as ann drmqctl topics list
        logs_in ann 512 large
        drmqctl users passwd ann --password-file "$(password_file ann)"
        run ! logs_in ann 512 large

        set_credential ann 2 large
        set_credential ann 1 "$(cat "$(password_file ann)")"
        drmqctl quota set ann --requests 1000/s
        drmq-snapshot create --to backup.tar.zst
        stop_drmqd
        data=$(drmqd_dir)/data
        mv "$data" old
        for repair in "drmq-snapshot restore backup.tar.zst --data-dir $data" "drmqctl log salvage old --to $data"; do
                $repair
                start_node
                as ann drmqctl topics list
                logs_in ann 512 large
                stop_drmqd
                rm -r "$data"
        done
}

@test "any node of a cluster takes changes, and reports on the quorum, elections and moves" {
        cluster_start 3
        drmqctl topics create orders
        TCP=$(cluster_address "$(cluster_follower 0)")
        cluster_until 30 set_credential ann 1 secret
        allow ann orders 3
        ask AlterClientQuotas 1 '{"Entries":[{"Entity":[{"EntityType":"user","EntityName":"ann"}],
                "Ops":[{"Key":"consumer_byte_rate","Value":1048576}]}]}' '.Entries[0].ErrorCode == 0'
        drmqctl quota list --json | grep -q 1048576
        ask DescribeQuorum 2 '{"Topics":[{"TopicName":"__cluster_metadata","Partitions":[{}]}]}' \
                ".Topics[0].Partitions[0] | .LeaderId == $(cluster_leader 0) and [.CurrentVoters[].ReplicaId] == [1, 2, 3]"
        ask ListPartitionReassignments 0 '{}' '.Topics == []'

        ask Metadata 12 '{"Topics":[{"Name":"orders"}]}' .
        preferred=$(jq '.Topics[0].Partitions[0].ReplicaNodes[0]' response)
        drmqctl balance pause
        TCP=$(cluster_address $((preferred % 3 + 1)))
        cluster_kill "$preferred"
        cluster_until 30 logs_in ann 256 secret
        election='{"TopicPartitions":[{"Topic":"orders","Partitions":[0]}]}'
        cluster_until 30 ask ElectLeaders 2 "$election" '.ReplicaElectionResults[0].PartitionResult[0].ErrorCode == 80'

        # The rate limit keeps the move going for as long as the test needs.
        drmqctl -b "$TCP" config set cluster.catch_up_bytes_per_second 1M
        head -c 30000000 /dev/urandom | base64 -w 10000 | drmq-send -b "$TCP" orders
        cluster_add_node 4
        drmqctl -b "$TCP" node add 4 "$(cluster_address 4)" --timeout 2s || true
        cluster_node_start 4 --join "$TCP"
        cluster_until 30 drmqctl -b "$(cluster_address 4)" topics describe orders
        is_moving() {
                drmqctl -b "$TCP" node remove "$preferred" --yes --timeout 1s || true
                ask ListPartitionReassignments 0 '{}' \
                        ".Topics[0].Partitions[0] | .AddingReplicas == [4] and .RemovingReplicas == [$preferred]"
        }
        cluster_until 30 is_moving
        drmqctl -b "$TCP" config set cluster.catch_up_bytes_per_second 1G
        cluster_until 60 ask ListPartitionReassignments 0 '{}' '.Topics == []'
        ask ElectLeaders 2 "$election" '.ReplicaElectionResults[0].PartitionResult[0].ErrorCode | IN(0, 84)'
}

@test "kafka-transactions lists and aborts transactions whose coordinators are on different nodes" {
        cluster_start 3
        cluster_until 30 drmqctl shards add --replicas 3
        drmqctl topics create orders --partitions 1
        cluster_wait_healthy
        for shard in 1 2; do drmqctl transfer-leader "$shard" --to "$shard"; done
        TCP=$(cluster_address 3)
        for id in a b; do open_transaction "$id" orders; done
        drmq-send orders last

        [ "$(kafka_transactions list | awk '$4 == "Ongoing" { print $1, $2 }' | sort | xargs)" = "a 1 b 2" ]
        for offset in 0 1; do kafka_transactions abort --topic orders --partition 0 --start-offset "$offset"; done
        [ "$(drmq-recv orders -n 1 --idle 30s)" = last ]
}

@test "a share group cannot be set to read uncommitted messages" {
        start_node
        ask IncrementalAlterConfigs 1 '{"Resources":[{"ResourceType":32,"ResourceName":"g",
                "Configs":[{"Name":"share.isolation.level","Value":"read_uncommitted"}]}]}' \
                '.Responses[0] | .ErrorCode == 40 and (.ErrorMessage | test("never delivers"))'
}

@test "a transaction with too many partitions is rejected, and the log names the limit" {
        start_node
        for topic in a b; do drmqctl topics create "$topic" --partitions 5001; done
        ask FindCoordinator 3 '{"KeyType":1,"Key":"x"}' '.ErrorCode == 0'
        ask InitProducerId 4 '{"TransactionalId":"x","TransactionTimeoutMs":60000}' '.ErrorCode == 0'
        ask AddPartitionsToTxn 3 "{\"V3AndBelowTransactionalId\":\"x\",\"V3AndBelowProducerId\":$(grep -Po '"ProducerId": \K\d+' response),
                \"V3AndBelowTopics\":$(jq -nc '[{Name: ("a", "b"), Partitions: [range(5001)]}]')}" \
                '[.. | .PartitionErrorCode? // empty] | unique == [44]'
        grep -q 'Rejected AddPartitionsToTxn .*transactions.max_partitions' "$(drmqd_dir)/log"
}
