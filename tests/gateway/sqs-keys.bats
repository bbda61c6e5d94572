#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Access keys and signatures. tests/sqs has the same with real SDKs.
# shellcheck disable=SC2154,SC2030,SC2031 # sigv4.bash and gateway.bash set variables

load gateway
load ../lib/sigv4

setup_file() {
        start_drmqd
        drmqctl config set auth.anonymous none
        # Over TCP and without a token, the gateway has no rights of its own.
        DRMQ_BROKERS=$(cat "$(drmqd_dir)/address") start_gateway
}
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        name=app$BATS_TEST_NUMBER
        message="{\"QueueUrl\":\"$name\",\"MessageBody\":\"one\"}"
        drmqctl topics create "$name"
        add_user
        new_key "$name"
        sign_send
}

add_user() { drmqctl users add "$name" --no-password && drmqctl acl allow "$name" read,write --topic "$name"; }
sign_send() { sign "${url#http://}" SendMessage "$message" "$@"; }

send() {
        http POST "${at:-/}" -H "X-Amz-Target: AmazonSQS.${action:-SendMessage}" -H 'Content-Type: application/x-amz-json-1.0' \
                -H "X-Amz-Date: $amz_date" -H "Authorization: $authorization" -d "$message" "$@"
}
is_sent() { send && replies 200; }
rejected() { send "${@:3}" && replies "$1" ".__type | endswith(\"#$2\")"; }
with_token() { drmqctl --token-file <(echo "$1") "${@:2}"; }

@test "a signature covers the body, action, path, host and time, before and after the key is cached" {
        for _ in cold cached; do
                message=${message/one/two} rejected 403 SignatureDoesNotMatch
                action=DeleteQueue rejected 403 SignatureDoesNotMatch
                at=/other rejected 403 SignatureDoesNotMatch
                at='/?a=b' rejected 403 SignatureDoesNotMatch
                rejected 403 SignatureDoesNotMatch -H 'Host: localhost'
                authorization=${authorization/;x-amz-target/} rejected 400 IncompleteSignature
                authorization=${authorization/host;/} rejected 400 IncompleteSignature
                authorization=${authorization/sqs/s3} rejected 400 IncompleteSignature
                authorization=${authorization%?} rejected 400 IncompleteSignature
                amz_date=today rejected 400 IncompleteSignature
                secret=wrong sign_send
                rejected 403 SignatureDoesNotMatch
                for time in -17 +17; do
                        sign_send "$time minutes"
                        rejected 403 SignatureDoesNotMatch
                        [[ $body == *'15 minutes'* ]]
                done
                sign_send '-13 minutes'
                is_sent
        done
        [ "$(all_of "$name" | xargs)" = 'one one' ]
        grep "Rejected login by user $key_id" "$BATS_FILE_TMPDIR/gateway/log"

        message=${message/$name/other}
        sign_send
        rejected 403 AccessDenied
}

@test "requests that wait for one login are each judged by their own signature" {
        local first text pids node
        node=$(cat "$(drmqd_dir)/pid")

        for first in one two; do
                new_key "$name"
                sign_send
                pids=()
                kill -STOP "$node"
                for text in $first two one two; do
                        message=${message/one/$text} send 3>&- &
                        pids+=($!)
                        wait_within 3 has_requests ${#pids[@]} || true
                done
                kill -CONT "$node"
                wait "${pids[@]}"
        done
        [ "$(all_of "$name" | xargs)" = 'one one one' ]
}

@test "a key ends when it is revoked, when it expires, and with its user" {
        is_sent
        drmqctl keys revoke "$key_id"
        rejected 401 InvalidClientTokenId
        rejected 401 InvalidClientTokenId
        run -1 drmqctl keys revoke "$key_id"
        [[ $output == *"no access key $key_id"* ]]

        new_key "$name" --expires 1ms
        sign_send
        wait_until rejected 401 InvalidClientTokenId

        new_key "$name"
        sign_send
        is_sent
        drmqctl users remove "$name" --yes
        add_user
        rejected 401 InvalidClientTokenId
        run -0 drmqctl keys list "$name"
        [ -z "$output" ]
}

@test "a deny applies to a key that the gateway has cached" {
        is_sent
        drmqctl acl add "$name" deny all --topic "$name" --host 127.0.0.1
        rejected 403 AccessDenied
        drmqctl acl remove "$name" deny all --topic "$name" --host 127.0.0.1
        is_sent
        [ "$(all_of "$name" | xargs)" = 'one one' ]
}

@test "the secret is shown once, and keys are no tokens" {
        is_sent
        drmqctl keys create "$name" --label ci --json | jq -e 'map_values(length) == {access_key_id: 20, secret_access_key: 64}'
        drmqctl tokens create "$name"
        drmqctl keys list "$name" --json | tee shown | jq -se "map(.label) == [null, \"ci\"] and .[0].access_key_id == \"$key_id\""
        [ "$(drmqctl tokens list "$name" | wc -l)" = 1 ]
        run -2 drmqctl keys revoke "$secret"
        echo "$output" >>shown
        drmqctl log dump "$(drmqd_dir)/data" --shard 0 >>shown
        grep "create an access key of user $name" shown
        grep "create an access key for user \"$name\"" "$(drmqd_dir)/log"
        run -1 grep -rF -e "$secret" -e "$(sha256 "AWS4$secret")" -e "${day_login##*/}" shown "$(drmqd_dir)" "$BATS_FILE_TMPDIR/gateway"
}

@test "what a gateway learns expires, is no bearer token, and administers nothing" {
        drmqctl users role "$name" admin
        message='{"QueueName":"by-admin"}'
        sign "${url#http://}" CreateQueue "$message"
        action=CreateQueue is_sent
        for login in "$signature_login" "$day_login"; do
                [ "$(with_token "$login" whoami)" = "$name"$'\t'user ]
                run ! with_token "$login" keys create "$name"
                [[ $output == *'may not'* ]]
                run ! with_token "$login" keys revoke "$key_id"
                run ! drmq-snapshot --token-file <(echo "$login") create --to backup
                [[ $output == *'may not'* ]]
                http GET /topics -H "Authorization: Bearer $login"
                problem 401
        done
        sign_send '-17 minutes'
        run ! with_token "$signature_login" whoami
        sign_send '-2 days'
        run ! with_token "$day_login" whoami
        secret=wrong sign_send
        run ! with_token "$day_login" whoami
}

@test "the keys in the golden checkpoint and log still sign" {
        local fixture=$BATS_TEST_DIRNAME/../golden/access-keys

        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$fixture/killed.tar.gz"
        start_drmqd_as golden
        while read -r key_id secret; do
                sign_send
                with_token "$signature_login" -b "unix:$(drmqd_dir golden)/socket" whoami || true
        done <"$fixture/keys" >users
        stop_drmqd golden
        [ "$(xargs <users)" = 'ann user ann user' ]
}

@test "a key gains no rights on the cluster from an ACL" {
        is_sent
        drmqctl acl add "$name" allow all --cluster
        with_token "$signature_login" whoami
        run ! with_token "$signature_login" acl add "$name" allow all --topic '*'
        [[ $output == *'may not'* ]]
}
