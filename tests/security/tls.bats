#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# TLS between clients and a node: the three protocols, rejected certificates, and reloading.
# shellcheck disable=SC2154 # set by the helpers

load ../lib/drmq
load ../lib/tls

setup_file() {
        tls_setup
        tls_ca other-ca
        tls_certificate billing
        tls_certificate stranger "" other-ca
        tls_certificate expired DNS:localhost,IP:127.0.0.1 ca -1
        tls_certificate elsewhere DNS:elsewhere.example.org
        tls_certificate localhost
        # The daemons of single tests, and those of the other suites, encrypt on the event loop.
        start_drmqd "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem" --set node.io_threads=2
}

teardown_file() {
        stop_drmqd
}

setup() {
        topic=t$BATS_TEST_NUMBER
        address=$(tls_address)
        secure=(-b "tls://$address" --ca "$tls/ca.pem")
        own=own$BATS_TEST_NUMBER
        log=$(drmqd_dir "$own")/log
}

teardown() {
        [ ! -e "$(drmqd_dir "$own")/pid" ] || stop_drmqd "$own"
        [ -z "${child:-}" ] || kill "$child" 2>/dev/null || true
}

# start_own CERTIFICATE [OPTION]... — a daemon of this test, with a copy of the certificate.
start_own() {
        install_certificate "$1"
        start_drmqd_as "$own" --listen tls://127.0.0.1:0 --set "tls.certificate_file=$tls/$own.pem" \
                --set "tls.key_file=$tls/$own.key" "${@:2}"
        address=$(tls_address "$log")
        secure=(-b "tls://$address" --ca "$tls/ca.pem")
}

install_certificate() {
        cp "$tls/$1.pem" "$tls/$own.pem"
        cp "$tls/$1.key" "$tls/$own.key"
}

served_name() {
        openssl s_client -connect "$address" </dev/null 2>/dev/null | sed -n 's/^subject=CN *= *//p'
}

serves() {
        [ "$(served_name)" = "$1" ]
}

metric() {
        drmqctl "${secure[@]}" metrics | sed -n "s/^$1 //p"
}

# rejected PATTERN OPTION... — in the background, because a client tries for two seconds.
rejected() {
        local pattern=$1
        shift

        (
                run_timeout drmqctl "$@" topics list
                expect "${expected:-6}"
                says "$pattern"
        ) 3>&- &
        rejections+=($!)
}

all_rejected() {
        local pid

        for pid in "${rejections[@]}"; do wait "$pid" || return; done
}

@test "every tool works over TLS, with options or variables" {
        head -c 6000000 /dev/urandom | base64 -w 999 >"$BATS_TEST_TMPDIR/in"
        drmq-send "${secure[@]}" "$topic" <"$BATS_TEST_TMPDIR/in"
        DRMQ_BROKERS=tls://localhost:${address#*:} DRMQ_CA=$tls/ca.pem drmq-recv "$topic" -e | cmp - "$BATS_TEST_TMPDIR/in"
        drmq-recv "${secure[@]}" "$topic" -g g -n 1 --exec 'drmqctl -b '"tls://$address"' topics list' | grep -w "$topic"
        [ "$(drmqctl "${secure[@]}" status --json | jq -r .address)" = "tls://$address" ]
        drmq-snapshot "${secure[@]}" create --to "$BATS_TEST_TMPDIR/backup"
        drmq-snapshot verify "$BATS_TEST_TMPDIR/backup"
        [ "$(metric drmq_io_thread_connections_total)" -ge 6 ]
}

@test "Kafka clients and HTTP use the same port" {
        local kafka=(-b "$address" -X security.protocol=ssl -X "ssl.ca.location=$tls/ca.pem") before

        before=$(metric drmq_io_thread_connections_total)
        seq 20000 | timeout 30 kcat "${kafka[@]}" -P -t "$topic"
        timeout 30 kcat "${kafka[@]}" -C -t "$topic" -e -q | cmp - <(seq 20000)
        [ "$(metric drmq_io_thread_connections_total)" -ge $((before + 3)) ]
        timeout 30 kcat "${kafka[@]}" -L | grep "broker 1 at $address"
        curl -fsS --cacert "$tls/ca.pem" "https://$address/health"
        curl -fsS --cacert "$tls/ca.pem" "https://$address/metrics" | grep '^drmq_tls_handshake_failures_total'
}

@test "TLS 1.2 and 1.3 are served, and older versions are not" {
        curl -fsS --cacert "$tls/ca.pem" --tlsv1.2 --tls-max 1.2 "https://$address/health"
        curl -fsS --cacert "$tls/ca.pem" --tlsv1.3 "https://$address/health"
        run openssl s_client -connect "$address" -tls1_1 -cipher 'ALL:@SECLEVEL=0' </dev/null
        [[ $output == *'alert protocol version'* ]]
}

@test "a client rejects an unknown CA, and names a mistaken port" {
        local plain

        plain=$(cat "$(drmqd_dir)/address")
        rejected 'its certificate is not signed by a trusted CA' -b "tls://$address" --ca "$tls/other-ca.pem"
        rejected 'its certificate is not signed by a trusted CA' -b "tls://$address"
        expected=1 rejected 'expects TLS; put tls:// before its address' -b "$address"
        expected=5 rejected 'is that a TLS port' -b "tls://$plain" --ca "$tls/ca.pem"
        all_rejected
}

@test "a client rejects an expired certificate, which the node warns of" {
        start_own expired
        rejected 'its certificate has expired' "${secure[@]}"
        all_rejected
        grep "The certificate in $tls/$own.pem has expired" "$log"
        run -1 drmqctl -b "unix:$(drmqd_dir "$own")/socket" status
        [[ $output == *'no client can connect over TLS, the TLS certificate has expired'* ]]
        grep 'TLS handshake with 127.0.0.1:[0-9]* failed: it rejected our certificate, which has expired' "$log"
}

@test "a client rejects a certificate for another host, and one with only a common name" {
        start_own elsewhere
        rejected 'its certificate is not valid for host 127.0.0.1' "${secure[@]}"
        rejected 'its certificate is not valid for host localhost' -b "tls://localhost:${address#*:}" --ca "$tls/ca.pem"
        all_rejected

        install_certificate localhost
        drmqd --reload "$(cat "$(drmqd_dir "$own")/pid")"
        run ! timeout 30 drmqctl -b "tls://localhost:${address#*:}" --ca "$tls/ca.pem" topics list --timeout 1s
        serves localhost
}

@test "a node verifies client certificates, and can require one" {
        local optional=("${secure[@]}")

        start_own node --set "tls.client_ca_file=$tls/ca.pem" --set tls.require_client_certificate=yes
        rejected 'it requires a client certificate' "${secure[@]}"
        rejected 'whose CA it does not trust' "${secure[@]}" --cert "$tls/stranger.pem" --cert-key "$tls/stranger.key"
        rejected 'whose CA it does not trust' "${optional[@]}" --cert "$tls/stranger.pem" --cert-key "$tls/stranger.key"
        rejected 'our certificate, which has expired' "${secure[@]}" --cert "$tls/expired.pem" --cert-key "$tls/expired.key"
        all_rejected

        cat "$tls/billing.pem" "$tls/billing.key" >"$tls/both.pem"
        # While auth.anonymous is unset, a certificate has only the rights of its user or its ACLs.
        run -6 drmq-send "${secure[@]}" --cert "$tls/both.pem" "$topic" hello
        local socket
        socket=unix:$(drmqd_dir "$own")/socket
        drmqctl -b "$socket" users add billing --no-password
        drmqctl -b "$socket" users remove billing --yes
        run -6 drmqctl "${secure[@]}" --cert "$tls/both.pem" users list
        drmqctl -b "$socket" config set auth.anonymous admin
        drmq-send "${secure[@]}" --cert "$tls/both.pem" "$topic" hello
        export DRMQ_CERT=$tls/billing.pem DRMQ_CERT_KEY=$tls/billing.key
        [ "$(drmq-recv "${secure[@]}" "$topic" -e)" = hello ]
        [ "$(metric drmq_tls_handshake_failures_total)" -ge 3 ]
}

@test "certificates are renewed without dropping connections, and bad files change nothing" {
        local out=$BATS_TEST_TMPDIR/out pid request

        tls_certificate renewed IP:127.0.0.1 ca 700
        start_own node
        pid=$(cat "$(drmqd_dir "$own")/pid")
        [ "$(metric drmq_tls_certificate_expiry_seconds)" = "$(date +%s -d "$(openssl x509 -in "$tls/node.pem" -noout -enddate | cut -d = -f 2)")" ]
        # This client never reconnects.
        mkfifo "$BATS_TEST_TMPDIR/request"
        exec {request}<>"$BATS_TEST_TMPDIR/request"
        openssl s_client -connect "$address" -ign_eof -brief <&"$request" >"$out" 2>&1 3>&- &
        child=$!
        wait_until grep -q 'CONNECTION ESTABLISHED' "$out"

        cp "$tls/renewed.pem" "$tls/$own.pem"
        run drmqd --reload "$pid"
        [ "$status" -eq 78 ]
        grep "Keeping the old TLS certificates: cannot load the private key from $tls/$own.key: it does not belong to" "$log"
        serves node

        cp "$tls/renewed.key" "$tls/$own.key"
        wait_until serves renewed
        [ "$(metric drmq_tls_certificate_expiry_seconds)" -gt $(($(date +%s) + 600 * 86400)) ]
        printf 'GET /health HTTP/1.1\r\nHost: x\r\n\r\n' >&"$request"
        wait_until grep -q 'HTTP/1.1 200' "$out"
}

@test "a connection on an I/O thread outlives its certificate" {
        local out=$BATS_TEST_TMPDIR/out

        start_own node --set node.io_threads=1
        drmq-send "${secure[@]}" "$topic" one
        drmq-recv "${secure[@]}" "$topic" -n 2 >"$out" 3>&- &
        child=$!
        wait_until grep -q one "$out"

        # The reader does not trust the new certificate, so it could not reconnect.
        install_certificate stranger
        drmqd --reload "$(cat "$(drmqd_dir "$own")/pid")"
        serves stranger
        drmq-send -b "unix:$(drmqd_dir "$own")/socket" "$topic" two
        wait_until grep -q two "$out"
}

@test "an intermediate CA is a trust anchor, and its root still vouches for it" {
        local ca

        tls_intermediate issuing
        tls_intermediate sibling
        tls_certificate leaf IP:127.0.0.1 issuing
        tls_certificate cousin "" sibling
        cat "$tls/issuing.pem" >>"$tls/leaf.pem"
        cat "$tls/sibling.pem" "$tls/ca.pem" >>"$tls/cousin.pem"
        start_own leaf --set "tls.client_ca_file=$tls/issuing.pem" --set tls.require_client_certificate=yes --set auth.anonymous=admin
        for ca in issuing ca; do
                drmqctl -b "tls://$address" --ca "$tls/$ca.pem" --cert "$tls/leaf.pem" --cert-key "$tls/leaf.key" topics list
        done
        rejected 'not signed by a trusted CA' -b "tls://$address" --ca "$tls/sibling.pem"
        rejected 'whose CA it does not trust' "${secure[@]}" --cert "$tls/cousin.pem" --cert-key "$tls/cousin.key"
        all_rejected
}

@test "an expired certificate does not replace a valid one, and status reports it" {
        start_own node
        install_certificate expired
        run -78 drmqd --reload "$(cat "$(drmqd_dir "$own")/pid")"
        grep "Keeping the old TLS certificates: cannot load the certificate from $tls/$own.pem: it has expired" "$log"
        serves node
        run -1 drmqctl "${secure[@]}" status
        [[ $output == *'degraded: the new TLS certificate files were rejected'* ]]
        curl -fsS --cacert "$tls/ca.pem" "https://$address/health" | grep 'ok, but the new TLS certificate'

        install_certificate node
        wait_until drmqctl "${secure[@]}" status
}

@test "certificates can come from credentials" {
        export CREDENTIALS_DIRECTORY=$BATS_TEST_TMPDIR
        cp "$tls/node.pem" "$CREDENTIALS_DIRECTORY/tls-certificate"
        cp "$tls/node.key" "$CREDENTIALS_DIRECTORY/tls-key"
        start_drmqd_as "$own" --listen tls://127.0.0.1:0
        drmqctl -b "tls://$(tls_address "$log")" --ca "$tls/ca.pem" topics list
}

@test "connections that stall in the handshake are closed, and others are served meanwhile" {
        start_own node --set limits.idle=1s
        # shellcheck disable=SC2016 # Perl
        timeout 30 perl -MIO::Socket::INET -e '
                my @s = map { IO::Socket::INET->new($ARGV[0]) or die } 1 .. 200;
                syswrite $_, "\x16\x03\x01\x10\x00\x01" for @s;
                system(@ARGV[1 .. $#ARGV]) == 0 or die;
                for my $s (@s) { 1 while sysread $s, my $rest, 100 }' "$address" drmq-send "${secure[@]}" "$topic" hello
}

# Return: when the node has closed the connection.
send_raw() { # PERL EXPRESSION
        # shellcheck disable=SC2016 # Perl
        timeout 60 perl -MIO::Socket::INET -e '
                $SIG{PIPE} = "IGNORE";
                my $s = IO::Socket::INET->new($ARGV[0]) or die;
                print $s eval $ARGV[1];
                1 while sysread $s, my $rest, 100' "$address" "$1"
}

@test "a handshake is limited in size and time, and does not run on the thread of Raft" {
        local pid stalled trace=$BATS_TEST_TMPDIR/trace

        start_own node --set limits.idle=1h
        pid=$(cat "$(drmqd_dir "$own")/pid")
        # Records of 16 KiB with the beginning of a ClientHello of 128 KiB.
        send_raw '"\x16\x03\x01\x40\x00\x01\x02\x00\x00" . "x" x 16380 . ("\x16\x03\x01\x40\x00" . "x" x 16384) x 5'
        wait_until grep -q 'its TLS handshake is too large' "$log"

        send_raw '"\x16\x03\x01\x10\x00\x01"' 3>&- &
        stalled=$!
        strace -f -e trace=sendto -xx -s 6 -o "$trace" -p "$pid" 2>"$trace.log" 3>&- &
        child=$!
        wait_until grep -q attached "$trace.log"
        drmq-send "${secure[@]}" "$topic" hello
        kill "$child"
        wait "$child" || true
        # The threads that have sent a ServerHello.
        run awk '/"\\x16\\x03\\x03\\x..\\x..\\x02"/ { print $1 }' "$trace"
        [ -n "$output" ]
        [ "$(grep -cx "$pid" <<<"$output")" -eq 0 ]
        wait "$stalled"
}

@test "mistakes in a client's options are reported" {
        local pattern options

        while IFS='|' read -r pattern options; do
                # shellcheck disable=SC2086 # words
                run_timeout drmq-send $options "$topic" hello </dev/null
                expect 2
                says "$pattern"
        done <<EOF
need a broker address with tls://|--ca $tls/ca.pem
that are all tls://|-b tls://$address,127.0.0.1:1
CA certificates from $tls/missing: No such file|-b tls://$address --ca $tls/missing
CA certificates from $tls/ca.key: it contains no certificate|-b tls://$address --ca $tls/ca.key
no unencrypted private key|${secure[*]} --cert $tls/billing.pem
does not belong to the certificate|${secure[*]} --cert $tls/billing.pem --cert-key $tls/node.key
without a certificate|${secure[*]} --cert-key $tls/node.key
EOF
        DRMQ_CA=$tls/missing drmq-send "$topic" hello
}

@test "mistakes in a node's configuration are reported" {
        local pattern options

        while IFS='|' read -r pattern options; do
                # shellcheck disable=SC2086 # words
                run_timeout drmqd --data-dir "$BATS_TEST_TMPDIR/data" $options --check-config </dev/null
                expect 78
                says "$pattern"
        done <<EOF
tls.certificate_file is not set|--listen tls://127.0.0.1:0
certificate from $tls/missing: No such file|--listen tls://127.0.0.1:0 --set tls.certificate_file=$tls/missing
does not belong to the certificate|${tls_options[*]} --set tls.key_file=$tls/ca.key
needs tls.client_ca_file|${tls_options[*]} --set tls.require_client_certificate=yes
that clients can connect to|${tls_options[*]} --set tls.advertise=0.0.0.0:9093
needs an address without tls://|${tls_options[*]} --node-id 1 --peers 2:127.0.0.1:1
EOF
}

@test "the commands of docs/tls.md work" {
        cd "$BATS_TEST_TMPDIR"
        # The page uses fixed ports and the default socket, so it gets a network and a /run of its own.
        {
                echo 'mount -t tmpfs none /run && ip link set lo up'
                echo 'src=$PWD && mkdir -p build/run && touch build/run/env'
                awk '/^```/ { inside = $0 == "```sh"; next } inside' "$BATS_TEST_DIRNAME/../../docs/tls.md"
        } >script
        run_timeout env -i PATH="$PATH:/usr/sbin" DRMQ_CRASH_LOG="${DRMQ_CRASH_LOG-}" \
                unshare -rmnpf --kill-child --mount-proc bash -e script </dev/null 3>&-
        expect 0
        [ "$(grep -cx 'sent over TLS' <<<"$output")" -eq 2 ]
        [[ $output == *'"topic":"orders"'* ]]
}
