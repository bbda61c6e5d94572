#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# TLS against plain text, with messages of 1 KiB, in turns. One node serves a client on a plain and on a TLS port. Of two
# clusters of three nodes, one has a secret, and so encrypted links, and a TLS client; the other has neither. A round has a
# tenth of -n messages.
. "$(dirname "$0")/bench.bash"
bench_begin tls "$@"
. "$(dirname "$0")/../lib/tls.bash"

n=$((messages / 10))
declare -A brokers took

tls=$work
tls_setup
export DRMQ_CA=$tls/ca.pem
secure=(--listen tls://127.0.0.1:0 --set "tls.certificate_file=$tls/node.pem" --set "tls.key_file=$tls/node.key")
(umask 077 && openssl rand -base64 32 >"$work/secret")
lines "$n" "$work/lines" 1024

produce() { drmq-send -b "$1" t <"$work/lines"; }
consume() { drmq-recv -b "$1" t -e >/dev/null; }

# measure NAME WAY: one round with the brokers of WAY.
measure() {
        drmqctl -b "${brokers[$2]}" topics create t >/dev/null
        took[$1 produce $2]+=" $(seconds produce "${brokers[$2]}")"
        took[$1 consume $2]+=" $(seconds consume "${brokers[$2]}")"
        cmp <(drmq-recv -b "${brokers[$2]}" t -e) "$work/lines" || die "the messages differ"
        drmqctl -b "${brokers[$2]}" topics delete --yes t >/dev/null
}

start_node one "${secure[@]}"
brokers[plain]=$node_address
brokers[tls]=tls://$(tls_address "$work/one.log")
for ((round = 1; round <= rounds; round++)); do
        for way in plain tls; do measure "one node" "$way"; done
done

for ((round = 1; round <= rounds; round++)); do
        bench_cluster 3
        brokers[plain]=$DRMQ_BROKERS
        measure "three nodes" plain
        cluster_teardown
        rm -rf "${cluster:?}"

        bench_cluster 3 --set "cluster.secret_file=$work/secret" "${secure[@]}"
        grep -q 'over an encrypted link' "$cluster/1/log" || die "the links are not encrypted"
        brokers[tls]=tls://$(tls_address "$cluster/1/log")
        measure "three nodes" tls
        cluster_teardown
        rm -rf "${cluster:?}"
done

# shellcheck disable=SC2086 # a number a round
for name in "one node produce" "one node consume" "three nodes produce" "three nodes consume"; do
        for way in plain tls; do
                figure "$name, $way" - "$(calc "$(per_second "$n" ${took[$name $way]}) * 1024 / 1e6")" MB/s
        done
        figure "$name, TLS / plain" ">=0.7" "$(calc "$(median ${took[$name plain]}) / $(median ${took[$name tls]})")"
done
