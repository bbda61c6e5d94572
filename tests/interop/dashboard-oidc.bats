#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard's login in Chromium, against a real identity provider.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/dashboard
load ../lib/oidc
load ../lib/tls

@test "a login at the identity provider, through nginx and two gateways" {
        tls_setup
        tls_certificate provider IP:127.0.0.1
        export OIDC_CERT=$tls/provider.pem OIDC_KEY=$tls/provider.key BATS_FILE_TMPDIR
        start_provider
        start_drmqd_as outside
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/outside/socket
        drmqctl topics create orders
        add_user reader
        drmqctl config set auth.anonymous none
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
