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

@test "a login at the identity provider, through nginx and two gateways" {
        load ../lib/oidc
        load ../lib/tls
        tls_setup
        tls_certificate provider IP:127.0.0.1
        export OIDC_CERT=$tls/provider.pem OIDC_KEY=$tls/provider.key BATS_FILE_TMPDIR
        start_provider
        start_closed_node outside
        for setting in "ca_file $tls/ca.pem" 'audience drmq' 'client_id dashboard' "issuer $ISSUER"; do
                drmqctl config set "oidc.${setting%% *}" "${setting#* }"
        done
        drmqctl acl add Group:shop allow read,write --topic orders
        echo 'a secret: +%' >"$BATS_TEST_TMPDIR/secret"
        options=(--oidc-ca "$tls/ca.pem" --oidc-secret-file "$BATS_TEST_TMPDIR/secret")
        DRMQ_BROKERS=$(<"$(drmqd_dir outside)/address") start_gateway_as second "${options[@]}"
        second=$url
        start_gateway "${options[@]}"
        # The code is redeemed at one gateway, and the session is used and renewed at the other.
        # shellcheck disable=SC2016 # Markdown and nginx
        start_nginx both < <(sed -n '/^```nginx$/,/^```$/{/```/!p}' "$BATS_TEST_DIRNAME/../../docs/gateway.md" |
                sed "/proxy_pass/c set \$to $second; if (\$request_method = POST) { set \$to $url; } rewrite ^/drmq(/.*) \$1 break; proxy_pass \$to;")
        provider_set "{\"dashboard_secret\": \"a secret: +%\", \"redirects\": [\"$proxy/\"]}"
        url=$proxy scenario oidc
}
