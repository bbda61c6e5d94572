#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the helpers set the variables
#
# drmq-mirror from three Apache Kafka brokers, which all tests share, to three DRMQ nodes.

load ../lib/drmq
load ../lib/cluster
load ../lib/tls
load ../kafka/scenario
load interop
load exactly-once
load apache

setup_file() {
        cd "$BATS_FILE_TMPDIR" || return
        mkfifo pause
        apache_start 3
}
teardown_file() { apache_stop; }

# Writes the guide's kafka.properties, and sets $plain and $from.
use_scram() {
        example docs/migrating.md properties 1 >kafka.properties
        cp "$tls/ca.pem" .
        plain=$(apache_address 0)
        from=(--from "$(apache_address 1)" -F kafka.properties)
}

# Each committed message with its partition, offset, timestamp, key, value and headers.
dump() { timeout "$limit" kcat -C -E -e -q -b "$1" -t "$2" -X isolation.level=read_committed -f '%p %o %T %K:%k %S:%s %h\n' | sort -n -k 1,1 -k 2,2; }
is_equal() { dump "$plain" "$1" >kafka.dump && [ -s kafka.dump ] && dump "$KAFKA" "$1" | diff kafka.dump -; }
newest() { dump "$1" "$2" | awk '{ last[$4] = $0 } END { for (key in last) print last[key] }' | sort; }
# Reads only the first messages, because kcat may never see the end of a topic that is being written.
has_gaps() { timeout "$limit" kcat -C -q -b "$plain" -t "$1" -p 0 -o beginning -c 20 -f '%o\n' | awk '$1 != n++ { found = 1 } END { exit !found }'; }
send() { seq "$2" "$3" | timeout "$limit" kcat -P -E -b "$plain" -t "$1" -p "${4:-0}"; } # TOPIC FIRST LAST [PARTITION]
is_stopped() { drmqctl mirrors list --json | jq -es "any(.topic == \"$1\" and .state == \"stopped\" and (.problem | test(\"$2\")))"; }
committed() { "$python" "$here/python/migration.py" "$1" committed "$2"; }
has_same_offsets() { committed "$plain" "$1" >offsets && [ -s offsets ] && committed "$KAFKA" "$1" | diff offsets -; }
in_sync_is() { kcat -L -J -b "$plain" -t "$1" | jq -es "all(.[0].topics[0].partitions[]; .leader > 0 and (.isrs | length) == $2)"; }
copies_more() { eventually has_at_least payments $(($(drmq-recv payments -e | wc -l) + 300)); }

@test "every offset matches after the mirror, a Kafka broker and a DRMQ leader are killed under load" {
        use_scram
        apache_admin create orders 6 retention.ms=-1
        apache_admin create users 3 cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0.01
        apache_admin create payments 6
        apache_admin create stamped 1 message.timestamp.type=LogAppendTime unclean.leader.election.enable=true
        start load "$python" "$here/python/migration.py" "$plain" load
        eventually has_gaps users
        apache_admin purge stamped 42
        options=("${from[@]}" --topics 'order*,users,payments,stamped' --groups '*')

        start mirror drmq-mirror "${options[@]}"
        eventually has_at_least payments 1
        for _ in 1 2 3; do
                crash mirror
                start mirror drmq-mirror "${options[@]}"
                copies_more
        done
        start second drmq-mirror "${options[@]}"
        apache_kill 2
        copies_more
        apache_spawn 2
        eventually in_sync_is payments 3
        stop second
        without_leader payments copies_more
        copies_more
        touch stop
        wait "${programs[load]}"
        unset 'programs[load]'

        for topic in orders payments stamped; do eventually is_equal "$topic"; done
        eventually has_same_offsets billing
        [ "$(drmq-recv payments -e | grep -c aborted)" = 0 ]
        # Each side compacts in its own time. An offset that both have holds the same message.
        diff <(newest "$plain" users) <(newest "$KAFKA" users)
        [ -z "$({ dump "$plain" users && dump "$KAFKA" users; } | sort -u | cut -d ' ' -f 1,2 | uniq -d)" ]
        drmq-mirror "${options[@]}" --check
        grep -q 'unclean.leader.election.enable=true' mirror.err
        drmqctl topics describe payments --json | grep -q 360000000 # the brokers' default retention
}

@test "PLAIN, SCRAM and client certificates work with PEM and PKCS12 files, and a failure names its cause" {
        use_scram
        apache_admin create secrets 1
        send secrets 1 3
        tls_ca other
        tls_certificate mirror
        openssl pkcs12 -export -in "$tls/mirror.pem" -inkey "$tls/mirror.key" -passout pass:changeit -out mirror.p12
        openssl pkcs8 -topk8 -in "$tls/mirror.key" -passout 'pass:a\b' -out locked.key
        for type in PKCS12 JKS; do keytool -importcert -noprompt -file ca.pem -storetype $type -keystore ca.$type -storepass changeit; done
        try() { # LISTENER PROPERTY...
                printf '%s\n' "${@:2}" >try.properties
                drmq-mirror --from "$(apache_address "$1")" -F try.properties --topics secrets --groups '!*' -e --timeout 20s
        }
        fails() { # STATUS TEXT LISTENER PROPERTY...
                run "-$1" try "${@:3}"
                [[ $output == *"$2"* ]] || { echo "$output" && false; }
        }
        sasl=(security.protocol=SASL_SSL sasl.username=mirror sasl.password=secret ssl.ca.location=ca.pem)
        ssl=(security.protocol=SSL ssl.truststore.location=ca.PKCS12 ssl.truststore.password=changeit)

        for mechanism in PLAIN SCRAM-SHA-256; do
                try 1 "${sasl[@]}" sasl.mechanism=$mechanism
                fails 6 'rejected the login of user mirror' 1 "${sasl[@]}" sasl.mechanism=$mechanism sasl.password=wrong
        done
        try 2 "${ssl[@]}" ssl.keystore.location=mirror.p12 ssl.keystore.password=changeit ssl.enabled.protocols=TLSv1.2
        try 2 security.protocol=ssl ssl.ca.location=ca.pem "ssl.certificate.location=$tls/mirror.pem" ssl.key.location=locked.key 'ssl.key.password=a\b'
        try 2 security.protocol=SSL "ssl.truststore.certificates=$(sed '$!s/$/ \\/' ca.pem)" \
                "ssl.keystore.certificate.chain=$(sed '$!s/$/ \\/' "$tls/mirror.pem")" "ssl.keystore.key=$(sed '$!s/$/ \\/' "$tls/mirror.key")"
        is_equal secrets

        fails 6 certificate 2 "${ssl[@]}"
        fails 6 'not signed by a trusted CA' 1 "${sasl[@]}" sasl.mechanism=PLAIN "ssl.ca.location=$tls/other.pem"
        fails 6 'expects TLS' 1
        fails 2 'password is wrong' 2 "${ssl[@]}" ssl.keystore.location=mirror.p12 ssl.keystore.password=wrong
        fails 2 'keytool -importkeystore' 2 "${ssl[@]}" ssl.truststore.location=ca.JKS
        printf 'changeit\n%.0s' 1 2 3 | bash -c "keytool ${output##*keytool }"
        try 2 "${ssl[@]}" ssl.truststore.location=ca.JKS.p12 ssl.keystore.location=mirror.p12 ssl.keystore.password=changeit
}

@test "a recreated, overtaken, truncated or forbidden topic stops, and the others go on" {
        use_scram
        for topic in recreated overtaken forbidden fine; do apache_admin create "x-$topic" 1; done
        apache_admin create x-truncated 2:3 min.insync.replicas=1 unclean.leader.election.enable=true
        for topic in recreated overtaken truncated forbidden fine; do send "x-$topic" 1 10; done
        start mirror drmq-mirror "${from[@]}" --topics 'x-*' --groups '!*'
        for topic in recreated overtaken truncated forbidden; do eventually is_equal "x-$topic"; done
        apache_kill 3
        eventually in_sync_is x-truncated 1
        send x-truncated 11 20
        eventually is_equal x-truncated

        # When the mirror wakes up, each topic has messages at the offset that it wants next, or beyond it.
        kill -STOP "${programs[mirror]}"
        apache_kill 2
        apache_spawn 3
        send x-truncated 101 130
        apache_spawn 2
        eventually in_sync_is x-truncated 2
        apache_admin delete x-recreated
        eventually apache_admin create x-recreated 1
        send x-recreated 1 30
        send x-overtaken 11 30
        apache_admin purge x-overtaken 25
        apache_admin deny mirror x-forbidden READ
        apache_admin grow x-fine 2
        apache_admin create x-new 1
        kill -CONT "${programs[mirror]}"

        eventually is_stopped x-recreated 'created again|deleted it'
        eventually is_stopped x-overtaken 'offsets 10 to 24'
        eventually is_stopped x-truncated truncated
        eventually is_stopped x-forbidden 'grant Read'
        for topic in recreated overtaken; do drmq-recv "x-$topic" -e | diff - <(seq 10); done
        drmq-recv x-truncated -e | diff - <(seq 20)
        eventually send x-fine 11 20 1
        send x-new 1 5
        for topic in fine new; do eventually is_equal "x-$topic"; done
}

@test "a share group continues at its start offset" {
        use_scram
        apache_admin create tasks 1
        send tasks 1 10
        "${kafka_java[@]}" org.apache.kafka.tools.consumer.group.ShareGroupCommand --bootstrap-server "$plain" \
                --command-config "$here/client.properties" --group workers --topic tasks --reset-offsets --to-latest --execute
        send tasks 11 12
        drmq-mirror "${from[@]}" --topics tasks --groups workers --promote
        start worker "$python" "$here/python/share_consumer.py" workers tasks implicit
        eventually grep -q '^12 ' worker.out
        [ "$(xargs <worker.out)" = '11 1 12 1' ]
}

# step NUMBER prints a block of commands of the guide.
step() { example docs/migrating.md sh "$1" | sed "s/kafka1:9093/$(apache_address 1)/; s/kafka1:9092/$plain/"; }
start_sums() { KAFKA=$1 start streams "${kafka_java[@]}" StreamsSums "$PWD/state"; }
results() { timeout "$limit" kcat -C -E -e -q -b "$1" -t sums -X isolation.level=read_committed | sort; }
has_results() { [ "$(results "$1" | wc -l)" -ge "$2" ]; }
has_all_results() { results "$1" | diff - <(running_sums | sort); }
feed() { seq "$2" "$3" | awk '{ print $1 % 17, $1 }' | tee -a input | sed -E 's/^([0-9]+)/\1:\1/' | KAFKA=$1 send_keyed numbers; }
values() { timeout "$limit" kcat -C -E -e -q -b "$1" -t "$2" -X isolation.level=read_committed -f '%p %k %s\n' | sort; }
has_no_members() { apache_admin members "$1" | grep -qx 0; }
is_back() { diff <(values "$KAFKA" "$1") <(values "$plain" "$1"); }

@test "docs/migrating.md moves a running Kafka Streams application to DRMQ, and back" {
        use_scram
        for topic in numbers sums; do apache_admin create "$topic" 3; done
        start_sums "$plain"
        feed "$plain" 1 100
        eventually has_all_results "$plain"
        start mirror bash -c "exec $(step 1)"
        eventually has_at_least sums 100
        step 2 | bash -e | grep -q changelog

        # The application stops in the middle of its work, with input left for DRMQ.
        feed "$plain" 101 3000
        eventually has_results "$plain" 101
        stop streams
        feed "$plain" 3001 3100
        stop mirror
        step 3 | bash -ex
        start_sums "$KAFKA"
        feed "$KAFKA" 3101 3200
        has_once sums running_sums

        stop streams
        mapfile -t topics < <(drmqctl mirrors list --json | jq -r .topic)
        apache_admin delete "${topics[@]}"
        example docs/migrating.md properties 2 | sed "s/kafka1:9092/$plain/" >back.properties
        printf '%s\n' plugin.discovery=service_load {kafka,drmq}.{,producer.,consumer.,admin.}enable.metrics.push=false >>back.properties
        connect-mirror-maker.sh() { exec "${jvm[@]}" -cp "$installed/mirror/*" org.apache.kafka.connect.mirror.MirrorMaker "$@"; }
        kafka-consumer-groups.sh() {
                "${kafka_java[@]}" org.apache.kafka.tools.consumer.group.ConsumerGroupCommand --command-config "$here/client.properties" "$@"
        }
        start back eval "$(step 4)"
        for topic in "${topics[@]}"; do [[ $topic == *-repartition ]] || eventually is_back "$topic"; done
        stop back
        eventually has_no_members sums
        eval "$(step 5)"
        rm -r state
        start_sums "$plain"
        feed "$plain" 3201 3300
        eventually has_all_results "$plain"
}
