#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# "drmqctl cluster rotate", and the rights of a join token.

load ../lib/drmq
load ../lib/cluster
load ../lib/tls

setup() {
        # The paths of the sockets must be short.
        top=$(mktemp -d /tmp/drmq-keys.XXXXXX)
        cd "$top" || return
        mapfile -t ports < <(cluster_ports 15)
        keys=1/node1.cluster
}

teardown() {
        touch stop
        for n in 1 2 3 4 clients; do crash "$n"; done
        cd / && rm -rf "$top"
}

crash() { # N
        cat "$1"/*.pid 2>/dev/null | xargs -r kill -KILL || true
        rm -f "$1"/*.pid
        [ ! -e "$1/data/lock" ] || wait_until flock -n "$1/data/lock" true
}
plain() { echo "127.0.0.1:${ports[$1]}"; }
secure() { echo "127.0.0.1:${ports[$1 + 5]}"; }
on() { drmqctl -b "unix:$top/$1/node1.sock" "${@:2}"; }
set_up() { drmqctl cluster "${@:2}" --dir "$1" --advertise "$(plain "$1")" --tls-port "${ports[$1 + 5]}" --https-port "${ports[$1 + 10]}"; }
invite() { drmqctl cluster token --dir 1 --json | jq -r .token >token; }
join() { set_up "$1" join "$(secure 1)" token "${@:2}"; }
rotate() { drmqctl cluster rotate --dir "$1" "${@:2}"; }
fails() { # PATTERN COMMAND...
        if "${@:2}" 2>error; then return 1; fi
        grep -E -- "$1" error || { cat error && return 1; }
}
start() { # N OPTION...
        drmqd "${@:2}" 2>>"$1/drmqd.log" 3>&- &
        echo $! >"$1/drmqd.pid"
}
restart() { start "$1" --config "$1/node1.conf"; }
three_nodes() {
        set_up 1 init --json | jq -r .token >token
        join 2
        join 3
}
is_up() { on "$1" nodes --json | jq -es "map(select(.node == $2))[0].up" >/dev/null; }
is_down() { ! is_up "$@"; }
scrape() { curl -fsS --noproxy '*' -m 30 -o /dev/null --cacert "$2" --oauth2-bearer "$(<"$3")" "https://$(secure "$1")/metrics"; }
unfinished() { on "$1" status --json | jq -es 'any(.[].problems[]; .code == "rotation-unfinished")' >/dev/null; }
all_agree() { rotate "$1" --json | jq -es 'all(.state != "unfinished") and (group_by(.key) | all(map(.in_use) | unique | length == 1))'; }
lead_on() { # N
        for shard in $(on "$1" shards --json | jq .shard | sort -u); do on "$1" transfer-leader "$shard" --to "$1" || return; done
}
numbers() { # FILE PER_SECOND: prints numbers until the file "stop" exists
        perl -e '$| = 1; until (-e "stop") { print ++$i, "\n"; select undef, undef, undef, 1 / $ARGV[0] }' "$2" | tee "$1"
}
client() { # NAME COMMAND...
        mkdir -p clients
        { "${@:2}" >/dev/null 2>"$1.log" && touch "$1.ok"; } 3>&- &
        echo $! >"clients/$1.pid"
}
send_numbers() { numbers "$1.sent" 50 | "${@:2}" "$1"; }
post_numbers() {
        numbers http.sent 2 | while read -r i; do
                curl -fsS --noproxy '*' -m 60 -o /dev/null --cacert $keys/ca.pem -u "admin:$(<$keys/admin.password)" \
                        "https://127.0.0.1:${ports[13]}/topics/http/produce" -d "{\"value\": \"$i\"}" || return
        done
}

@test "all keys rotate under load, and the old ones open nothing afterwards" {
        three_nodes
        rotate 3 --prepare
        [ -L 3/node1.cluster/secret ]
        cp -rL $keys old
        for n in 1 2 3; do openssl pkey -pubout -in $n/node1.cluster/node.key >$n.public; done
        for topic in socket tls http; do on 1 topics create $topic; done
        wait_until lead_on 2
        client socket send_numbers socket drmq-send -b "unix:$top/1/node1.sock"
        client tls send_numbers tls drmq-send -b "tls://$(secure 3)" --ca $keys/ca.pem --user admin --password-file $keys/admin.password
        client http post_numbers
        client watcher drmqctl -b "tls://$(secure 2)" --ca $keys/ca.pem --token-file old/metrics-token watch
        wait_until eval 'on 2 connections | grep -q metrics-token'
        tickets() { on 2 connections --json | jq -r 'select(.login == "ticket" and (.client | test("send"))) | .address' | sort; }
        wait_until eval 'tickets | grep . >tickets'
        links=$(cat ./*/drmqd.log | grep -c 'encrypted link')

        rotate 1 all
        rotate 2 --prepare # in the middle of the rotation
        for n in 1 2 3; do
                scrape $n old/ca.pem old/metrics-token
                scrape $n $keys/ca.pem $keys/metrics-token
                unfinished $n
        done
        [ "$(grep -c BEGIN 3/node1.cluster/ca.pem)" = 2 ]
        fails revoked join 4
        invite
        fails 'until the rotation of the secret is finished' join 4
        fails 'needs --finish' rotate 1 secret --force
        before=$(rotate 1)
        rotate 2 all
        [ "$(rotate 1)" = "$before" ]

        rotate 2 all --finish 2>warnings
        grep 'admin.password.*users passwd admin' warnings
        rotate 2 all --finish
        all_agree 3
        on 1 status --json | jq -es 'all(.[].problems[]; .code != "rotation-unfinished")'
        for file in secret ca.pem issuer.pem metrics-token; do
                cmp $keys/$file 3/node1.cluster/$file
                run ! grep -rqF -- "$(grep -v -e ----- old/$file | tail -n 2 | head -n 1)" 1 2 3
        done
        # Of all private files, only the password is still in use.
        find old -type f ! -perm -o+r ! -name admin.password >private
        grep node.key private
        while read -r file; do run -1 cmp -s "$file" "$keys/${file#old/}"; done <private
        has_new_key() { # N PORT
                openssl s_client -connect "127.0.0.1:$2" </dev/null 2>/dev/null | openssl x509 -noout -pubkey >served &&
                        ! cmp -s served "$1.public" && openssl pkey -pubout -in "$1/node1.cluster/node.key" | cmp - served
        }
        for n in 1 2 3; do
                has_new_key $n "${ports[n + 5]}"
                wait_until has_new_key $n "${ports[n + 10]}"
                fails 'certificate' scrape $n old/ca.pem $keys/metrics-token
                fails 401 scrape $n $keys/ca.pem old/metrics-token
                scrape $n $keys/ca.pem $keys/metrics-token
        done
        on 2 connections --json | jq -es 'all(.user != "metrics-token")'
        [ "$(cat ./*/drmqd.log | grep -c 'encrypted link')" = "$links" ]
        [ -z "$(tickets | comm -12 - tickets)" ]
        fails 'another CA' join 4

        wait_until lead_on 3
        touch stop
        for topic in socket tls http; do
                wait_until test -e $topic.ok
                drmq-recv -b "unix:$top/1/node1.sock" $topic -e | sort -n | diff - $topic.sent
        done
        wait_until on 1 status
}

@test "a node that is down stops a rotation, catches up later, or is told how to" {
        three_nodes
        crash 3
        wait_until is_down 1 3
        fails 'Node 3, secret: It is down' rotate 1 secret
        unfinished 2
        fails '--force' rotate 1 secret --finish

        # The new key survives a crash.
        crash 1
        restart 1
        restart 3
        wait_until is_up 3 1
        wait_until is_up 1 3
        fails 'Node 1 has an unfinished rotation' rotate 3 secret
        fails 'where the rotation began' rotate 3 secret --finish
        wait_until eval 'rotate 1 all --finish 2>warnings'
        grep 'has not replaced the key (ca)' warnings
        all_agree 3

        crash 3
        wait_until is_down 1 3
        fails 'It is down' rotate 1 all
        rotate 1 all --finish --force 2>warnings
        grep 'Node 3 still has the old key.*cluster join' warnings
        restart 3
        wait_until grep -q 'missed a rotation needs "drmqctl cluster join"' 3/drmqd.log
        is_down 1 3
        crash 3
        invite
        join 3
        all_agree 3

        # A removed machine gets nothing.
        cp -r 3/node1.cluster removed
        on 1 node remove 3 --yes 2>warnings
        grep 'keeps.*the cluster secret, the key of the CA, the metrics token.*cluster rotate all' warnings
        wait_until rotate 1 metrics-token
        diff -r --exclude addresses removed 3/node1.cluster
}

@test "a node that crashes between its new TLS key and its new certificate starts again" {
        set_up 1 init
        cp $keys/live/node.pem old.pem
        rotate 1 ca
        rotate 1 ca --finish
        crash 1
        mv $keys/live/node.pem $keys/live/node.pem.incoming
        cp old.pem $keys/live/node.pem
        restart 1
        wait_until scrape 1 $keys/ca.pem $keys/metrics-token
}

@test "a join token can only join" {
        set_up 1 init --json | jq -r .token >token
        cut -d . -f 1 token >bearer
        drmq-send -b "unix:$top/1/node1.sock" orders private
        login=(-b "tls://$(secure 1)" --ca "$keys/ca.pem" --token-file bearer)
        fails 'join token may not' drmq-recv "${login[@]}" orders -e
        fails 'join token may not' drmq-send "${login[@]}" orders forged
        for verb in 'tokens create admin' 'tokens create cluster-join' 'users add eve --admin --no-password' 'config show' \
                'config set auth.anonymous admin' 'node drain 1' "node replace 1 $(plain 2) --yes" 'topics create more'; do
                # shellcheck disable=SC2086 # several words
                fails 'join token may not' drmqctl "${login[@]}" $verb
        done
        prints_nothing drmqctl "${login[@]}" topics list --json
        curl -fsS --noproxy '*' -m 30 --cacert $keys/ca.pem --oauth2-bearer "$(<bearer)" "https://$(secure 1)/metrics" >metrics
        run ! grep orders metrics
        fails '40[13]' curl -fsS --noproxy '*' -m 30 --cacert $keys/ca.pem --oauth2-bearer "$(<bearer)" \
                "https://127.0.0.1:${ports[11]}/topics/orders/partitions/0"
        join 2 --dry-run
}

@test "the secret rotates by hand in files that the nodes only read" {
        for n in 1 2; do
                mkdir -p $n/keys
                echo the-first-secret-of-all >$n/keys/cluster-secret
                CREDENTIALS_DIRECTORY=$top/$n/keys start $n --data-dir $n/data --node-id $n --listen "$(plain $n)" \
                        --listen "unix:$top/$n/node1.sock" --advertise "$(plain $n)" --peers "1:$(plain 1),2:$(plain 2)"
        done
        wait_until on 1 status
        reload() { drmqd --reload "$(<"$1/drmqd.pid")"; }
        by_hand() { drmqctl cluster rotate -b "unix:$top/1/node1.sock" "$@"; }

        # Without a rotation, a changed file waits for a restart.
        echo a-secret-for-the-next-start >1/keys/cluster-secret
        all_same() { by_hand --json | jq -es 'map(select(.key == "secret").in_use) | unique | length == 1'; }
        all_same
        echo the-first-secret-of-all >1/keys/cluster-secret

        echo short >2/keys/cluster-secret.incoming
        reload 2
        on 2 status --json | grep 'a key file cannot be loaded (secret)'
        rm 2/keys/cluster-secret.incoming

        fails 'no TLS address, so copy' by_hand secret
        [ ! -e 2/keys/cluster-secret.incoming ]
        cp 1/keys/cluster-secret.incoming 2/keys
        for n in 1 2; do
                mv $n/keys/cluster-secret $n/keys/cluster-secret.outgoing
                mv $n/keys/cluster-secret.incoming $n/keys/cluster-secret
                reload $n
                on 1 topics create "while-$n"
        done
        all_same

        # A link that rests on the old secret ends with it.
        cp 2/keys/cluster-secret new
        cp 2/keys/cluster-secret.outgoing 2/keys/cluster-secret
        reload 2
        on 1 topics create still
        rm 1/keys/cluster-secret.outgoing
        reload 1
        wait_until is_down 1 2
        cp new 2/keys/cluster-secret
        reload 2
        wait_until is_up 1 2
        by_hand secret --finish
        [ "$(ls 2/keys)" = cluster-secret ]
}

certified_connections() { on 1 connections --json | jq -r 'select(.login == "certificate").address' | sort; }

# Starts a node and a client with certificates of the CA in "first". Another CA is in "second".
node_with_own_ca() {
        for ca in first second; do
                mkdir $ca
                openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=$ca -keyout $ca/ca.key -out $ca/ca.pem
                [ -e node.key ] || openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out node.key
                cp node.key $ca
                openssl req -x509 -key node.key -subj /CN=admin -CA $ca/ca.pem -CAkey $ca/ca.key -out $ca/node.pem \
                        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
        done 2>/dev/null
        mkdir -p 1/node1.conf.d
        set_up 1 init --certificates first
        printf '[tls]\nclient_ca_file=%s\n' "$top/$keys/ca.pem" >1/node1.conf.d/60-clients.conf
        crash 1
        restart 1
        certified=(drmqctl -b "tls://$(secure 1)" --ca "$keys/ca.pem" --cert first/node.pem --cert-key node.key)
        wait_until "${certified[@]}" topics list
        wait_until eval '! certified_connections | grep .'
        client watcher "${certified[@]}" watch
        wait_until eval 'certified_connections | grep . >connections'
}

@test "a node follows the CAs in tls.ca_file, and closes connections only if one is removed" {
        node_with_own_ca
        cat second/ca.pem >>$keys/ca.pem
        drmqd --reload "$(<1/drmqd.pid)"
        cp second/node.pem $keys/live/node.pem
        drmqd --reload "$(<1/drmqd.pid)"
        run -1 grep 'not trusted by tls.ca_file' 1/drmqd.log
        certified_connections | comm -12 - connections | grep .

        cp second/ca.pem $keys/ca.pem
        drmqd --reload "$(<1/drmqd.pid)"
        on 1 connections --json | jq -es 'all(.login != "certificate")'
}

@test "the operator's own CA is replaced when the nodes have their new certificates" {
        node_with_own_ca
        fails 'your own CA' rotate 1 ca
        mkdir bad
        echo nothing >bad/ca.pem
        fails 'contains no certificate' rotate 1 ca --certificates bad
        rotate 1 ca --certificates second
        fails 'Replace the certificate first' rotate 1 ca --finish
        cp second/node.pem $keys/live/node.pem
        rotate 1 ca --finish
        cmp second/ca.pem $keys/ca.pem
        on 1 connections --json | jq -es 'all(.login != "certificate")'
        fails . "${certified[@]}" --timeout 3s topics list
}
