#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Real clients with access keys on a closed node. Debian's boto3 and Symfony speak the query protocol.
# shellcheck disable=SC2154 # the loaded files set variables

load sqs
load ../lib/sigv4

setup_file() {
        start_drmqd
        drmqctl config set auth.anonymous none
        drmqctl users add app --no-password
        drmqctl acl allow app all --topic '*'
        drmqctl acl allow app read --group sqs
        start_gateway
}
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        sqs_setup
        new_key app
}
teardown() {
        sqs_teardown
        [ ! -e "$(drmqd_dir nginx)/pid" ] || stop_drmqd nginx
}

signed() { AWS_ACCESS_KEY_ID=$key_id AWS_SECRET_ACCESS_KEY=$secret "$@"; }
debian_boto() { signed timeout 400 /usr/bin/python3 -m boto_cases "$@"; }

@test "Debian's boto3: messages, errors, and lists and maps" {
        debian_boto messages
        debian_boto errors
        debian_boto lists_and_maps plain
}

@test "both protocols are signed correctly behind the manual's nginx" {
        # shellcheck disable=SC2016 # Markdown
        start_nginx nginx < <(sed -n '/^```nginx$/,/^```$/{/```/!p}' "$BATS_TEST_DIRNAME/../../docs/gateway.md")
        export AWS_ENDPOINT_URL=${proxy/localhost/127.0.0.1}/
        signed boto lists_and_maps json
        debian_boto lists_and_maps query
}

@test "Celery has its keys in the broker URL, or in predefined_queues" {
        CELERY_BROKER_URL=sqs://$key_id:$secret@${url#http://} timeout 120 "$venv/celery" -A tasks call tasks.note --args '[1]'
        PREDEFINED_QUEUES="{\"celery\": {\"url\": \"$(queue_url celery)\", \"access_key_id\": \"$key_id\", \"secret_access_key\": \"$secret\"}}" \
                in_background worker "${celery_worker[@]}"
        wait_until has_lines ./done 1
}

@test "Symfony Messenger sets up, sends, receives and deletes" {
        for queue in symfony symfony.fifo; do
                run -0 timeout 120 php "$BATS_TEST_DIRNAME/symfony.php" \
                        "sqs://${url#http://}/$queue?sslmode=disable&access_key=$key_id&secret_key=$secret"
                prints '["<a> & b",{"type":"Note"}]'
        done
}

@test "the JavaScript SDK signs with a key" {
        NODE_PATH=$SQS_NODE_DIR/node_modules run -0 signed timeout 120 node --no-warnings -e "
                new (require('@aws-sdk/client-sqs').SQS)({ endpoint: '$url', region: 'eu-west-1' })
                        .createQueue({ QueueName: 'js' }).then((r) => console.log(r.QueueUrl))"
        prints "$(queue_url js)"
}
