#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# "drmqctl cluster" with --dir. tests/systemd/production.sh covers it with systemd.

load ../lib/drmq
load ../lib/cluster
load ../lib/tls

setup() {
        # The paths of the sockets must be short.
        top=$(mktemp -d /tmp/drmq-init.XXXXXX)
        cd "$top" || return
        mapfile -t ports < <(cluster_ports 15)
        ca=$top/1/node1.cluster/ca.pem
}

teardown() {
        for n in 1 2 3 4; do crash "$n"; done
        cd / && rm -rf "$top"
}

crash() { # N
        cat "$1"/*.pid 2>/dev/null | xargs -r kill -KILL || true
        rm -f "$1"/*.pid
}
plain() { echo "127.0.0.1:${ports[$1]}"; }
secure() { echo "127.0.0.1:${ports[$1 + 5]}"; }
on() { drmqctl -b "unix:$top/$1/node1.sock" "${@:2}"; }
set_up() { drmqctl cluster "${@:2}" --dir "$1" --advertise "$(plain "$1")" --tls-port "${ports[$1 + 5]}" --https-port "${ports[$1 + 10]}"; }
init() { set_up 1 init --json "$@" >invitation && jq -r .token invitation >token; }
join() { set_up "$1" join "$(secure 1)" token "${@:2}"; }
fails() { # PATTERN COMMAND...
        if "${@:2}" 2>error; then return 1; fi
        grep -E -- "$1" error || { cat error && return 1; }
}

# Clients that begin on the socket of node 1 reach node 2, and only over TLS.
socket_clients_use_tls() {
        local socket=unix:$top/1/node1.sock password=1/node1.cluster/admin.password
        local http=(curl -fsS --noproxy '*' -m 30 --unix-socket gateway.sock -u "admin:$(<$password)")

        on 1 topics create far
        wait_until lead_on 2
        drmq-send -b "$socket" far ticket
        drmq-send -b "$socket" --user admin --password-file $password far login
        on 1 --user admin --password-file $password topics create other
        drmq-snapshot rotate -b "$socket" --keep 1 backups
        drmq-gateway -b "$socket" --listen "unix:$top/gateway.sock" 3>&- &
        echo $! >1/socket-gateway.pid
        wait_until "${http[@]}" http://localhost/topics/far/produce -d '{"value": "gateway", "dedup_id": "1"}'
        [ "$(drmq-recv -b "$socket" far -e | sort | xargs)" = 'gateway login ticket' ]
        "${http[@]}" http://localhost/connections | jq -en 'input.unavailable_nodes == []'
        on 1 connections --json | jq -es 'map(select(.login == "ticket")) | length > 0 and all(.encrypted)'
}
lead_on() { # N
        for shard in $(on "$1" shards --json | jq .shard | sort -u); do on "$1" transfer-leader "$shard" --to "$1" || return; done
}
restart() { # N SETTINGS
        printf '[tls]\n%b\n' "$2" >"$1/node1.conf.d/local.conf"
        crash "$1"
        wait_until flock -n "$1/data/lock" true
        drmqd --config "$1/node1.conf" 2>>"$1/drmqd.log" 3>&- &
        echo $! >"$1/drmqd.pid"
        wait_until on "$1" nodes
}

# alone N COMMAND...: runs a command against a node that is a cluster of its own.
alone() {
        mkdir "$1"
        drmqd --data-dir "$1/data" --port 0 --listen "unix:$top/$1/node1.sock" 2>"$1/drmqd.log" 3>&- &
        echo $! >"$1/alone.pid"
        wait_until on "$1" status >/dev/null
        DRMQ_BROKERS=unix:$top/$1/node1.sock "${@:2}"
        kill $!
        wait $!
        rm "$1/alone.pid"
}

@test "three commands make one secured cluster, which keeps the data and survives the loss of its first node" {
        alone 1 drmq-send orders kept
        alone 2 true
        init
        set_up 2 join "$(secure 1)" - <<<"$(<token) " 3>&- &
        set_up 3 join "$(secure 1)" "$(<token)"
        wait $!
        wait_until on 3 status >/dev/null
        on 3 shards --json | jq -es 'length >= 6 and all(.votes == "yes") and (group_by(.shard) | all(length == 3))'
        grep -q 'encrypted link' 3/drmqd.log

        before=$(cat ./*/*.pid ./*/node1.cluster/live/*)
        init
        join 2
        [ "$before" = "$(cat ./*/*.pid ./*/node1.cluster/live/*)" ]
        fails 'cluster token' set_up 2 init
        fails 'still running' join 4 --replace 2

        login=(--user admin --password-file 1/node1.cluster/admin.password)
        fails 'requires TLS' drmqctl -b "$(plain 2)" "${login[@]}" topics list
        fails 'requires TLS' drmqctl -b "$(plain 2)" topics list
        fails anonymous drmqctl -b "tls://$(secure 2)" --ca "$ca" topics list
        socket_clients_use_tls
        scrape=(curl -fsS --noproxy '*' -o /dev/null --cacert "$ca" --oauth2-bearer "$(<1/node1.cluster/metrics-token)")
        "${scrape[@]}" "https://$(secure 3)/metrics"
        fails '40[13]' "${scrape[@]}" "http://$(plain 3)/metrics"

        drmqctl cluster token --dir 2 --json | jq -r .token >token
        crash 1
        rm -r 1/data
        fails 'has no data' timeout 20 drmqd --config 1/node1.conf
        wait_until fails 'add --replace 1' set_up 1 join "$(secure 2)" token
        set_up 1 join "$(secure 2)" token --replace 1
        wait_until on 1 status
        [ "$(drmq-recv -b "unix:$top/1/node1.sock" orders -e)" = kept ]
}

@test "a dry run, a bad token and a used node change nothing" {
        set_up 1 init --dry-run >shown
        grep -qx required=yes shown
        [ "$(grep -c PRIVATE shown)" = 0 ]
        [ ! -e 1 ]
        init
        join 2 --dry-run | grep -x "join=$(plain 1)"
        drmqctl cluster token --dir 1 | set_up 2 join "$(secure 1)" - --dry-run
        fails 'its own --dir' set_up 1 init --node second
        # The resolver rejects an empty label without a query.
        fails 'Cannot resolve' drmqctl cluster join "$(secure 1)" token --dir 2 --advertise b..invalid --bind 127.0.0.1
        alone 3 drmq-send orders mine
        fails 'has stored data.*move that directory' join 3
        [ "$(drmq-recv --dir 3/data orders -e)" = mine ]

        good=$(<token)
        fails malformed set_up 2 join "$(secure 1)" "${good%?}"
        fails 'another CA' set_up 2 join "$(secure 1)" "${good%.*}.$(printf %064d 0)"
        fails 'a token from' set_up 2 join "$(secure 1)" "$(on 1 tokens create admin).${good#*.}"
        on 1 tokens revoke "$(jq -r .id invitation)"
        fails revoked join 2
        init --expires 1ms
        fails expired join 2
        printf '[cluster]\njoin_tokens=no\n' >1/node1.conf.d/60-closed.conf
        touch 1/node1.cluster/restart-needed
        init
        fails cluster.join_tokens join 2
        [ ! -e 2 ]
        [ "$(on 1 nodes | wc -l)" = 1 ]
}

@test "an interrupted command can be repeated" {
        mkdir -p {1,2}/node1.conf.d/50-cluster.conf 2/drmqd.pid
        fails 50-cluster.conf init
        cp "$ca" first.pem
        rmdir 1/node1.conf.d/50-cluster.conf
        init
        cmp "$ca" first.pem
        fails 50-cluster.conf join 2
        rmdir 2/node1.conf.d/50-cluster.conf
        fails 'has not started' join 2
        rmdir 2/drmqd.pid
        join 2
        [ "$(on 2 nodes | wc -l)" = 2 ]
}

@test "an existing override cannot leave a new cluster open" {
        mkdir -p 1/node1.conf.d
        printf '[auth]\nanonymous=admin\n' >1/node1.conf.d/local.conf
        fails 'auth.anonymous=admin overrides' init
        [ ! -e 1/node1.conf.d/50-cluster.conf ]
        [ ! -e 1/drmqd.pid ]
        rm 1/node1.conf.d/local.conf
        init
        printf '[tls]\nrequired=no\n' >1/node1.conf.d/local.conf
        init 2>warning
        grep 'tls.required=no overrides' warning
        printf '[node]\nadvertise=%s\n' "$(plain 1)" >1/node1.conf.d/local.conf
        fails 'Remove node.advertise' drmqctl cluster address "$(plain 2)" --dir 1
}

serves_for_days() { # PORT DAYS
        openssl s_client -connect "127.0.0.1:$1" -CAfile "$ca" -verify_return_error </dev/null | openssl x509 -checkend $(($2 * 86400))
}
expires_soon() { ! serves_for_days "$1" 10 && serves_for_days "$1" 1; }

@test "the node and the gateway get a renewed certificate without a restart" {
        init
        openssl x509 -x509toreq -in 1/node1.cluster/live/node.pem -key 1/node1.cluster/node.key -copy_extensions copy -ext subjectAltName |
                openssl x509 -req -CA 1/node1.cluster/issuer.pem -copy_extensions copy -days 5 -out short.pem
        mv 1/node1.cluster/issuer.pem .
        mv short.pem 1/node1.cluster/live/node.pem
        for i in 6 11; do wait_until expires_soon "${ports[i]}"; done
        # As after a suspend, the certificate is suddenly due, and nothing tells the node.
        mv issuer.pem 1/node1.cluster
        for i in 6 11; do wait_until serves_for_days "${ports[i]}" 80; done
}

@test "the operator's certificates are checked and used" {
        tls_setup
        tls_certificate other DNS:other.example.org
        mkdir own
        cp "$tls/ca.pem" own
        for type in pem key; do cp "$tls/other.$type" "own/node.$type"; done
        fails 'another host' init --certificates own
        cp "$tls"/node.{pem,key} own
        init --certificates own
        fails --certificates join 2
        join 2 --certificates own
        fails 'No usable certificate for mq.example.org' drmqctl cluster address --dir 2 --add-name mq.example.org
        [ ! -e 2/node1.cluster/issuer.pem ]
        curl -fsS --noproxy '*' --cacert own/ca.pem -u "admin:$(<1/node1.cluster/admin.password)" "https://127.0.0.1:${ports[12]}/topics"
        socket_clients_use_tls

        # A ticket stands in for a client certificate, and a password does not.
        restart 2 "require_client_certificate=yes\nclient_ca_file=$ca"
        wait_until lead_on 2
        drmq-send -b "unix:$top/1/node1.sock" far ticket
        fails 'requires a client certificate' drmqctl -b "tls://$(secure 2)" --ca "$ca" --user admin \
                --password-file 1/node1.cluster/admin.password topics list

        restart 2 ''
        restart 1 "ca_file=$tls/other.pem"
        wait_until lead_on 2
        wait_until fails 'not signed by a trusted CA' on 1 topics create never --timeout 1s
        restart 1 'required=no\nca_file='
        wait_until lead_on 2
        wait_until fails 'requires TLS' on 1 topics create never --timeout 1s
        fails 'needs tls.ca_file' drmqd --config 2/node1.conf --check-config --set tls.ca_file=
        cat own/node.{pem,key} >both.pem
        fails 'no private key' drmqd --config 2/node1.conf --check-config --set "tls.ca_file=$top/both.pem"
}

@test "the written settings work in real clients" {
        init
        fails 'no such user' drmqctl cluster client app app --dir 1
        on 1 users add app --admin --no-password
        for format in drmq librdkafka java kafkajs aws; do drmqctl cluster client app app --dir 1 --format "$format"; done
        [ -z "$(find app -perm /077)" ]
        fails 'already has a password' drmqctl cluster client app second --dir 1
        fails 'Cannot log in' drmqctl cluster client app second --dir 1 --password-file token
        on 1 users add other --no-password
        fails 'another user' drmqctl cluster client other app --dir 1
        echo 'long-enough-ä€😀' >unicode
        drmqctl cluster client other other --dir 1 --format java --password-file unicode
        grep -F 'password="long-enough-\u00e4\u20ac\ud83d\ude00";' other/client.properties

        sh -ac '. app/drmq.env && drmq-send orders hello'
        [ "$(timeout 60 kcat -F app/librdkafka.conf -C -t orders -c 1)" = hello ]
        grep -F "username=\"app\" password=\"$(<app/password)\";" app/client.properties
        echo once | timeout 60 kcat -F app/librdkafka.conf -P -t orders -d eos 2>&1 | grep 'Acquired PID'
        grep -x socket.timeout.ms=5000 app/librdkafka.conf
        grep -x request.timeout.ms=5000 app/client.properties
        grep -F "username: \"app\", password: \"$(<app/password)\"" app/kafkajs.cjs
        # Debian's boto3 is too old to read the endpoint from the file.
        grep -x "endpoint_url = https://127.0.0.1:${ports[11]}" app/aws.config
        env -i HOME="$top" AWS_CONFIG_FILE=app/aws.config AWS_EC2_METADATA_DISABLED=true timeout 60 /usr/bin/python3 -c \
                'import boto3, sys; boto3.client("sqs", endpoint_url=sys.argv[1]).create_queue(QueueName="jobs")' "https://127.0.0.1:${ports[11]}"
}

by_hand() { # N [OPTION]...
        mkdir -p "$1"
        drmqd --data-dir "$1/data" --node-id "$1" --peers "1:$(plain 1),2:$(plain 2)" --listen "$(plain "$1")" \
                --listen "tls://$(secure "$1")" --listen "unix:$top/$1/node1.sock" --set cluster.secret_file=secret \
                --set tls.certificate_file=own/node.pem --set tls.key_file=own/node.key "${@:2}" 2>>"$1/drmqd.log" 3>&- &
        echo $! >"$1/drmqd.pid"
}
all_by_hand() { # [OPTION]...
        for n in 1 2; do
                crash "$n"
                [ ! -e "$n" ] || wait_until flock -n "$n/data/lock" true
                by_hand "$n" "$@"
        done
        wait_until on 1 status >/dev/null
}

@test "a cluster that was built by hand adopts tokens and client settings" {
        tls_setup
        mkdir own
        cp "$tls"/{ca.pem,node.pem,node.key} own
        (umask 077 && echo 'the secret of this cluster' >secret)
        first=(-b "unix:$top/1/node1.sock")
        all_by_hand
        on 1 users add app --admin --no-password
        fails 'needs.*tls.ca_file' drmqctl cluster client app app "${first[@]}"
        fails 'configured by hand' drmqctl cluster address 127.0.0.2 --dir 1

        all_by_hand --set tls.ca_file=own/ca.pem
        drmqctl cluster client app app "${first[@]}"
        sh -ac '. app/drmq.env && drmq-send orders kept'
        fails 'cluster.join_tokens=yes, tls.required=yes, auth.anonymous=none' drmqctl cluster token "${first[@]}"

        secured=(--set tls.ca_file=own/ca.pem --set cluster.join_tokens=yes --set tls.required=yes --set auth.anonymous=none)
        all_by_hand "${secured[@]}"
        drmqctl cluster token --dir 1 >token
        grep -e --certificates token
        join 3 --certificates own

        # With the CA's key on the nodes, a new machine needs nothing but the token.
        cat "$tls"/ca.{pem,key} >issuer.pem
        all_by_hand "${secured[@]}" --set tls.issuer_file=issuer.pem
        fails 'must send its CA' drmqctl cluster token "${first[@]}"
        cat own/ca.pem >>own/node.pem
        drmqd --reload "$(<1/drmqd.pid)"
        drmqctl cluster token "${first[@]}" >token
        join 4
        wait_until on 4 status
        [ "$(on 4 nodes | wc -l)" = 4 ]
        [ "$(drmq-recv -b "unix:$top/4/node1.sock" orders -e)" = kept ]
}

gateway() { echo "https://127.0.0.1:${ports[$1 + 10]}"; }
sees_down() { on "$1" status --json | jq -en 'input.problems | any(.code == "node-down")'; }
is_degraded() { ! on "$1" status; }
lists_all() { # N
        local n

        for n in 1 2 3; do
                grep -qx "tls://$(secure "$n")" "$1/node1.cluster/live/addresses" &&
                        grep -qx "$(gateway "$n")" "$1/node1.cluster/live/addresses" || return
        done
}
# Each call is a new login, which the gateway cannot have cached.
serves_new_login() { # N
        curl -fsS --noproxy '*' -m 30 --cacert "$ca" -H "Authorization: Bearer $(on 3 tokens create app)" "$(gateway "$1")/topics"
}

@test "gateways use any node, job libraries use any gateway, and a stopped gateway is a problem" {
        local command

        init
        join 2
        join 3
        for n in 1 2 3; do wait_until lists_all "$n"; done
        wait_until on 3 status
        [ "$(cat ./*/drmqd.log | grep -c 'Denied.*shards')" = 0 ]
        on 1 users add app --admin --no-password
        drmqctl cluster client app app --dir 1 --format jobs
        grep -x "DRMQ_URL=\"$(gateway 1),$(gateway 2),$(gateway 3)\"" app/jobs.env
        drmqctl cluster client app app --dir 1 --format aws 2>&1 | grep 'one endpoint'
        drmqctl cluster client app app --dir 1 --format aws --gateway https://queue.example.org 2>warnings
        [ ! -s warnings ]
        grep -x 'endpoint_url = https://queue.example.org' app/aws.config
        fails 'needs --format' drmqctl cluster client app app --dir 1 --gateway https://queue.example.org

        mapfile -d '' command <"/proc/$(<1/drmq-gateway.pid)/cmdline"
        kill "$(<1/drmq-gateway.pid)"
        wait_until is_degraded 3
        on 3 status --json | jq -en 'input.problems | any(.code == "gateway-down" and .node == 1)'

        crash 1
        wait_until sees_down 3
        fails 'Another node is down' drmqctl cluster address --dir 3 --add-name other.example.org
        PYTHONPATH=$BATS_TEST_DIRNAME/../../clients/python PYTHONDONTWRITEBYTECODE=1 \
                sh -ac '. app/jobs.env && timeout 60 python3 -c "import drmq; drmq.Queue(\"jobs\").send(42)"'
        [ "$(drmq-recv -b "unix:$top/3/node1.sock" jobs -n 1)" = 42 ]

        # This gateway has never reached its own node.
        "${command[@]}" 2>>1/drmq-gateway.log 3>&- &
        echo $! >1/drmq-gateway.pid
        wait_until serves_new_login 1
}

@test "init and join return only once the node has seen its gateway, so that status succeeds" {
        # drmqctl prefers the programs in its own directory. The node checks a late gateway only once a second.
        mkdir bin
        cp "$(command -v drmqctl)" bin
        printf '#!/bin/sh\nsleep 1.7\nexec %s "$@"\n' "$(command -v drmq-gateway)" >bin/drmq-gateway
        chmod +x bin/drmq-gateway

        PATH=$top/bin:$PATH init
        on 1 status
        PATH=$top/bin:$PATH join 2
        on 2 status --json | jq -en 'input.problems | all(.code != "gateway-down")'
}

@test "init warns of a gateway that the node cannot reach" {
        mkdir -p 1/node1.conf.d
        printf '[node]\ngateway=https://%s\n' "$(plain 4)" >1/node1.conf.d/local.conf
        init 2>warnings
        grep 'the gateway does not respond' warnings
}
