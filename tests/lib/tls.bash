# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Certificates for tests. They are files in $tls: NAME.pem and NAME.key.
#
#     load ../lib/drmq
#     load ../lib/tls
#
#     setup_file() {
#             tls_setup
#             start_drmqd "${tls_options[@]}"
#     }
#
#     @test "…" {
#             drmqctl -b "tls://$(tls_address)" --ca "$tls/ca.pem" status
#     }

tls=${BATS_FILE_TMPDIR:-}/tls
# Options that make drmqd serve TLS on a free port.
# shellcheck disable=SC2034 # used by the suites
tls_options=(--listen tls://127.0.0.1:0 --set "tls.certificate_file=$tls/node.pem" --set "tls.key_file=$tls/node.key")

# Makes the CA "ca", and the certificate "node" for localhost and 127.0.0.1.
tls_setup() {
        tls_ca ca
        tls_certificate node DNS:localhost,IP:127.0.0.1
}

# tls_ca NAME
tls_ca() {
        mkdir -p "$tls"
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 -subj "/CN=Test CA $1" \
                -addext keyUsage=critical,keyCertSign,cRLSign \
                -keyout "$tls/$1.key" -out "$tls/$1.pem" 2>/dev/null
}

# tls_intermediate NAME [CA]
tls_intermediate() {
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 -subj "/CN=Test CA $1" \
                -CA "$tls/${2:-ca}.pem" -CAkey "$tls/${2:-ca}.key" -keyout "$tls/$1.key" -out "$tls/$1.pem" 2>/dev/null
}

# tls_certificate NAME [ALTERNATIVE NAMES [CA [DAYS]]] — NAME is also the common name. With -1 days, it has expired.
tls_certificate() {
        local ca=$tls/${3:-ca}

        openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "/CN=$1" -keyout "$tls/$1.key" 2>/dev/null |
                openssl x509 -req -CA "$ca.pem" -CAkey "$ca.key" -days "${4:-365}" -out "$tls/$1.pem" -extfile <(
                        echo 'basicConstraints=CA:FALSE'
                        echo 'extendedKeyUsage=serverAuth,clientAuth'
                        [ -z "${2:-}" ] || echo "subjectAltName=$2"
                ) 2>/dev/null
}

# tls_address [LOG] — HOST:PORT of the TLS port of the suite's daemon, or of the one that writes this log.
tls_address() {
        sed -n 's|.*Listening on tls://\([^ ]*\).*|\1|p' "${1:-$BATS_FILE_TMPDIR/d/log}" | tail -n 1
}
