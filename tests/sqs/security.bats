#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A DRMQ token as the SDK's session token: permissions, quotas, the audit log and HTTPS.

load sqs
load ../lib/tls

setup_file() {
        start_drmqd
        drmqctl config set auth.anonymous none
        drmq-send secrets hidden
        start_gateway
}
teardown_file() { stop_gateway && stop_drmqd; }

setup() { sqs_setup; }
teardown() { sqs_teardown && stop_gateway https; }

# log_in USER PATTERN: the clients use a new user, who has the rights that docs/sqs.md grants.
log_in() {
        drmqctl users add "$1" --no-password
        drmqctl acl allow "$1" read,write,manage --topic "$2"
        drmqctl acl allow "$1" read --group sqs
        AWS_SESSION_TOKEN=$(drmqctl tokens create "$1")
        export AWS_SESSION_TOKEN
}

@test "a token has the rights of its user, and denials and changes are audited" {
        log_in app 'app-*'
        revoked=$(drmqctl tokens create app --label revoked)
        drmqctl tokens revoke "$(drmqctl tokens list app --json | jq -r 'select(.label == "revoked").id')"
        boto permissions "$revoked"
        [ "$(all_of secrets)" = hidden ]

        grep -E 'Denied: user app .* topic "secrets"' "$(drmqd_dir)/log"
        grep -E 'User app .* requested to .*"app-jobs"' "$(drmqd_dir)/log"
        run -1 grep -F -e "$AWS_SESSION_TOKEN" -e "$revoked" "$(drmqd_dir)/log" "$BATS_FILE_TMPDIR/gateway/log"
}

@test "a user over a quota is throttled" {
        log_in limited limited
        create_queue limited
        drmqctl quota set limited --produce 10K/s
        boto quota limited
}

@test "Celery logs in with AWS_SESSION_TOKEN, and its worker survives a quota" {
        log_in worker celery
        create_queue celery
        seq 20 | jq -c '{body: ([[.], {}, {}] | tojson), "content-type": "application/json", "content-encoding": "utf-8",
                headers: {task: "tasks.note", id: "job-\(.)"}, properties: {}, padding: ("x" * 50000)}' | drmq-send celery
        drmqctl quota set worker --consume 200K/s
        in_background worker "${celery_worker[@]}"
        wait_until has_lines ./done 20
        is_running worker
        drmqctl metrics | grep -E '^drmq_quota_.*"worker".* [0.]*[1-9]'
}

@test "over HTTPS, queue URLs begin with https" {
        tls_setup
        tls_certificate gateway IP:127.0.0.1
        start_gateway_as https --https-cert "$tls/gateway.pem" --https-key "$tls/gateway.key"
        sqs_setup
        log_in remote remote
        AWS_CA_BUNDLE=$tls/ca.pem run -0 sqs create-queue --queue-name remote --output text
        [[ $url = https:* ]]
        prints "$(queue_url remote)"
}

@test "the first MessageGroupId makes a standard queue fair, even from a user who may only send" {
        send() { action SendMessage "{\"QueueUrl\":\"$(queue_url "$1")\",\"MessageBody\":\"x\"${2:-}}" && replies 200; }
        is_fair() { [ "$(drmqctl groups describe sqs --json | jq -r '.settings[] | "\(.setting) \(.value)"')" = 'fair-a/fair on' ]; }

        log_in owner 'fair-*'
        create_queue fair-plain
        create_queue fair-b.fifo '{"FifoQueue":"true","ContentBasedDeduplication":"true"}'
        send fair-plain
        send fair-b.fifo ',"MessageGroupId":"tenant"'
        drmqctl users add sender --no-password
        drmqctl acl allow sender write --topic fair-a
        for _ in first again; do
                create_queue fair-a
                run ! is_fair
                AWS_SESSION_TOKEN=$(drmqctl tokens create sender) send fair-a ',"MessageGroupId":"tenant"'
                wait_until is_fair
                action DeleteQueue "{\"QueueUrl\":\"$(queue_url fair-a)\"}"
        done
}
