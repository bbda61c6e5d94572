#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Real Kafka clients log in and meet permissions. tests/unit/broker/test-permit.c covers every API.
# shellcheck disable=SC2154 # set by the helpers

load ../lib/drmq
load ../lib/access
load ../lib/tls
load ../kafka/kafka

setup_file() {
        tls_setup
        tls_certificate billing
        start_drmqd "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem" --set auth.anonymous=none
        TCP=$(cat "$(drmqd_dir)/address")
        KAFKA=$(tls_address)
        export TCP KAFKA CA=$tls/ca.pem PASSWORD="the secret of billing"
        add_user billing
        drmqctl acl allow billing read,write --topic 'orders*'
        drmqctl acl allow billing read --topic 'prices*' --group billing
        drmq-send secrets hidden
        drmq-send orders first
        drmq-send prices 1
}

teardown_file() { stop_drmqd; }
teardown() { [ -z "${child:-}" ] || kill "$child" 2>/dev/null || true; }

log_has() { grep -qE -- "$1" "$(drmqd_dir)/log"; }

# kc_with MECHANISM [OPTION]...
kc_with() {
        kc -X security.protocol=SASL_SSL -X "ssl.ca.location=$CA" -X "sasl.mechanism=$1" -X sasl.username=billing \
                -X "sasl.password=$PASSWORD" "${@:2}"
}

# Debian 12's librdkafka repeats its own nonce in front of the server's.
@test "kcat logs in over TLS with each mechanism" {
        for mechanism in SCRAM-SHA-256 SCRAM-SHA-512 PLAIN; do
                echo "$mechanism" | kc_with "$mechanism" -P -t orders-kcat
        done
        [ "$(kc_with SCRAM-SHA-256 -C -t orders-kcat -e -q | sort | xargs)" = "PLAIN SCRAM-SHA-256 SCRAM-SHA-512" ]
}

@test "a client certificate names the user, and Metadata lists only that user's topics" {
        run kc -X security.protocol=SSL -X "ssl.ca.location=$CA" -X "ssl.certificate.location=$tls/billing.pem" \
                -X "ssl.key.location=$tls/billing.key" -L
        expect 0
        [[ $output == *'topic "orders"'* && $output != *secrets* ]]
}

@test "a wrong password, PLAIN without TLS and an anonymous client are rejected and logged" {
        PASSWORD=wrong run kc_with SCRAM-SHA-256 -L -m 1
        [ "$status" -ne 0 ]
        log_has 'Login of user billing .* with SCRAM-SHA-256 failed: wrong password'
        KAFKA=$TCP run kc_with PLAIN -X security.protocol=SASL_PLAINTEXT -L -m 1
        [ "$status" -ne 0 ]
        log_has 'with PLAIN failed: the connection is not encrypted'
        KAFKA=$TCP run kc -L -m 1
        [ "$status" -ne 0 ]
        log_has 'Denied: user anonymous .* without a SASL login'
}

@test "a denial is Kafka's authorization error, and only a writer creates a topic" {
        run kc_with SCRAM-SHA-256 -P -t prices <<<x
        [[ $status -ne 0 && $output == *"Topic authorization failed"* ]]
        log_has 'Denied: user billing .* may not write to topic "prices"'
        run kc_with SCRAM-SHA-256 -C -t secrets -e
        [[ $status -ne 0 && $output == *"Topic authorization failed"* ]]
        kc_with SCRAM-SHA-256 -L -t prices-new -X allow.auto.create.topics=true
        kc_with SCRAM-SHA-256 -L -t other -X allow.auto.create.topics=true
        [ "$(drmqctl topics list | grep -cE 'prices-new|other')" = 0 ]
}

@test "kafka-python logs in, uses its group, and sees no other" {
        add_user root --admin
        py "$BATS_TEST_DIRNAME/kafka_login.py"
}

@test "a KIP-848 pattern matches only the topics that its user may read" {
        PYTHONPATH=$BATS_TEST_DIRNAME/../kafka timeout 120 /usr/bin/python3 -B "$BATS_TEST_DIRNAME/kafka_pattern.py" \
                "$tls/billing.pem" "$tls/billing.key"
}

@test "KafkaJS logs in" {
        js kafkajs-login.cjs orders-js
        [ "$(drmq-recv orders-js -e | sort | xargs)" = "scram-sha-256 scram-sha-512" ]
}

@test "connections lists a Kafka client, and removing its user ends it" {
        is_listed() {
                drmqctl connections leaver --json | jq -es 'any(.protocol == "kafka" and .encrypted and .client == "till-7" and
                        .login == "SCRAM-SHA-512" and (.address | startswith("127.0.0.1:")) and .node == 1)'
        }
        is_gone() { prints_nothing drmqctl connections leaver --json; }

        add_user leaver
        drmqctl acl allow leaver read --topic orders
        timeout 60 kcat -b "$KAFKA" -X security.protocol=SASL_SSL -X "ssl.ca.location=$CA" -X sasl.mechanism=SCRAM-SHA-512 \
                -X sasl.username=leaver -X "sasl.password=the secret of leaver" -X client.id=till-7 -C -t orders 3>&- &
        child=$!
        wait_until is_listed
        drmqctl users remove leaver
        wait_until is_gone
}
