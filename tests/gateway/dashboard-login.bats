#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Logins to the dashboard, also behind a proxy.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $DRMQ_BROKERS

load dashboard

@test "logging in and out, denials, the end of a session, and the warning about open access" {
        start_drmqd_as secured
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/secured/socket
        start_gateway
        drmqctl topics create orders secrets
        echo 'the secret of reader' | drmqctl users add reader --password-file -
        drmqctl acl allow reader read --topic orders
        scenario login
}

@test "users with few rights are offered no link or button that is denied" {
        start_drmqd_as limited
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/limited/socket
        start_gateway
        scenario limited
}

start_closed_node() { # NAME
        start_drmqd_as "$1"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$1/socket
        drmqctl topics create orders --partitions 2
        echo 'the secret of reader' | drmqctl users add reader --password-file -
        drmqctl acl allow reader read --topic orders
        drmqctl config set auth.anonymous none
}

@test "behind nginx, a plain proxy_pass gets a true hint, and the manual's recipe works" {
        start_closed_node proxied
        start_gateway
        start_nginx plain <<<'location /drmq/ { proxy_pass http://127.0.0.1:8080/; }'
        url=$proxy http POST /session -H "Origin: ${proxy%/drmq}" -d '{"user":"reader","password":"the secret of reader"}'
        problem 403 'proxy_set_header Host'
        [[ ${body:?} != *allow-origin* ]]

        # shellcheck disable=SC2016 # Markdown
        start_nginx recipe < <(sed -n '/^```nginx$/,/^```$/{/```/!p}' "$BATS_TEST_DIRNAME/../../docs/gateway.md")
        drmqctl acl allow reader read --group '*'
        for group in shop%2Fbilling ..; do
                url=$proxy http POST "/consumer-groups/*/topics/orders/partitions/0/commit?_name=$group" \
                        -u 'reader:the secret of reader' -d '{"offset":0}'
                replies 200
        done
        url=$proxy scenario proxy
        url=$proxy http POST / -u 'reader:the secret of reader' -H 'X-Amz-Target: AmazonSQS.GetQueueUrl' \
                -H 'X-Forwarded-Proto: https' -d '{"QueueName":"orders"}'
        replies 200 ".QueueUrl == \"$proxy/000000000000/orders\""
}

@test "EventSource reads a whole topic with a token in its URL, across an outage, until the token is revoked" {
        start_closed_node events
        start_gateway --timeout 1s
        token=$(drmqctl tokens create reader --read orders) scenario event-source
}
