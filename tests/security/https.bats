#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# HTTPS at the gateway, which in turn reaches its node over TLS.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; teardown runs in the shell of its test

load ../lib/drmq
load ../lib/tls

setup_file() {
        tls_setup
        tls_certificate gateway IP:127.0.0.1
        tls_certificate renewed IP:127.0.0.1 ca 700
        start_drmqd "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem" --set tls.require_client_certificate=yes \
                --set auth.anonymous=admin
        drmqctl topics create t
}

teardown_file() {
        stop_drmqd
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        cp "$tls/gateway.pem" "$tls/gateway.key" .
        drmq-gateway -b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/gateway.pem" --cert-key "$tls/gateway.key" \
                --listen 127.0.0.1:0 --listen unix:socket --https-cert gateway.pem --https-key gateway.key --max-body 8M \
                >log 2>&1 </dev/null 3>&- &
        pids=($!)
        wait_until grep -qs 'Listening on unix' log
        address=$(sed -n 's|.*Listening on https://\(.*\)/$|\1|p' log)
}

teardown() {
        kill "${pids[@]}" 2>/dev/null || true
        wait "${pids[@]}" || true
}

https() { # PATH [CURL OPTION]...
        curl -sS --noproxy '*' -m 30 --cacert "$tls/ca.pem" "${@:2}" "https://$address$1"
}

serves() {
        openssl s_client -connect "$address" </dev/null 2>/dev/null | grep -q "^subject=CN *= *$1"
}

@test "messages pass over HTTPS, with TLS 1.2 and 1.3 only" {
        head -c 3000000 /dev/urandom | base64 -w 0 >large
        https /topics/t/produce -f --tls-max 1.2 -H 'Content-Type: application/octet-stream' --data-binary @large
        https '/topics/t/partitions/0/consume?offset=0' -f --tlsv1.3 | jq -j '.messages[0].value' | cmp - large
        run ! openssl s_client -connect "$address" -tls1_1 -cipher 'ALL:@SECLEVEL=0' </dev/null
        run ! curl -fsS --noproxy '*' -m 30 "http://$address/health"
        curl -fsS -m 30 --unix-socket socket http://localhost/health

        head -c 9000000 /dev/zero >too-large
        https /topics/t/produce --data-binary @too-large | jq -e '.status == 413'
}

@test "the live feed works over HTTPS, and outlasts a new certificate" {
        local input n

        mkfifo input
        exec {input}<>input
        openssl s_client -connect "$address" -quiet <&"$input" >feed 2>/dev/null 3>&- &
        pids+=($!)
        printf '%s\r\n' 'GET /live HTTP/1.1' "Host: $address" "Origin: https://$address" 'Connection: Upgrade' 'Upgrade: websocket' \
                'Sec-WebSocket-Version: 13' 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' '' >&"$input"
        wait_until grep -qa '"address":"tls://127.0.0.1' feed

        cp "$tls/renewed.pem" gateway.pem
        kill -HUP "${pids[0]}"
        wait_until grep -q 'Keeping the old certificate' log
        serves gateway
        cp "$tls/renewed.key" gateway.key
        wait_until serves renewed
        n=$(https '/metrics?scope=gateway' | sed -n 's/^drmq_gateway_certificate_expiry_seconds //p')
        [ "$n" -gt $(($(date +%s) + 600 * 86400)) ]

        # A masked ping, whose payload comes back in a pong.
        printf '\x89\x8b\0\0\0\0still there' >&"$input"
        wait_until grep -qa 'still there' feed
}

@test "an expired certificate does not replace a valid one" {
        tls_certificate expired IP:127.0.0.1 ca -1
        cp "$tls/expired.pem" gateway.pem
        cp "$tls/expired.key" gateway.key
        kill -HUP "${pids[0]}"
        wait_until grep -q 'Keeping the old certificate' log
        grep -q 'gateway.pem has expired' log
        serves gateway
}

@test "a stalled handshake does not keep the gateway busy" {
        perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(shift) or die; syswrite $s, "\x16\x03\x01\x10\x00\x01";
                $| = 1; print "sent\n"; sysread $s, $_, 1' "$address" >stalled 3>&- &
        pids+=($!)
        wait_until grep -q sent stalled
        https /health -f
        # A process that spins is never asleep.
        wait_until grep -q '^State:.S' "/proc/${pids[0]}/status"
        kill -0 "${pids[1]}"
}

@test "a bad certificate stops the gateway at its start, and credentials are found" {
        run_timeout drmq-gateway --listen 127.0.0.1:0 --https-cert gateway.pem --https-key "$tls/ca.key"
        expect 2
        says 'Cannot load the certificate gateway.pem with the key .* do not match'
        run_timeout drmq-gateway --listen 127.0.0.1:0 --https-cert missing
        expect 2
        says 'Cannot read missing: No such file'

        cp gateway.pem tls-certificate
        cp gateway.key tls-key
        CREDENTIALS_DIRECTORY=$PWD drmq-gateway --listen 127.0.0.1:0 >other 2>&1 </dev/null 3>&- &
        pids+=($!)
        wait_until grep -q 'Listening on https://' other
}
