#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Logins and permissions over HTTP. The gateway uses the Unix socket, on which its own uid is an administrator.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $url

load ../lib/access
load ../lib/tls
load ../gateway/gateway

setup_file() {
        tls_setup
        start_drmqd "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem"
        drmqctl config set auth.anonymous none
        add_user nobody
        add_user app
        drmqctl acl allow app read,write,manage --topic 'orders*' --group 'g*'
        seq 9 | drmq-send orders
        drmq-send secrets --id x hidden
        drmq-recv secrets -g spies -n 1 --exec true
        start_gateway
}

teardown_file() { stop_gateway && stop_drmqd; }
teardown() { stop_gateway other; }

call() { http "$2" "$3" -u "$1:the secret of $1" "${@:4}"; } # USER METHOD PATH [CURL OPTION]...
live() { timeout 30 perl "$BATS_TEST_DIRNAME/../gateway/live-client.pl" "$url" 3>&-; }

# A route, its status for a user without rules and for one with them, and a body. "open" needs no login.
# A user without rules gets listings that name no topic and no group. The rows run in order.
rows() {
        cat <<'EOF'
GET /health open 200
OPTIONS /health open 200
GET /ready open 200
GET /openapi.json open 200
POST /session open 204 {"user":"app","password":"the secret of app"}
GET /session 200 200
DELETE /session 204 204
GET /oidc open 200
POST /oidc open 409 {"code":"c","code_verifier":"v","redirect_uri":"r","nonce":"n"}
PUT /oidc open 401
DELETE /oidc open 204
GET /cluster/status 200 200
GET /admin/assignment-plan 200 200
GET /admin/balance 200 200
GET /admin/cold 403 403
POST /admin/cold/flush 403 403
GET /admin/topic-usage 200 200
GET /admin/history 200 200
GET /admin/dead-letters 200 200
GET /metrics 200 200
GET /live 101 101
GET /topics 200 200
GET /consumer-groups 200 200
POST /topics/{topic} 403 201
POST /topics/{topic}/produce 403 200 [{"value":"a"},{"value":"b"},{"value":"c"},{"value":"d"}]
GET /topics/{topic} 403 200
GET /topics/{topic}/usage 403 200
GET /topics/{topic}/replicas 403 200
PUT /topics/{topic}/replicas 403 202 {"replication_factor":1}
POST /admin/topic-replicas 403 202 {"topics":["orders-2"],"replication_factor":1}
GET /topics/{topic}/partitions/{partition} 403 200
GET /topics/{topic}/partitions/{partition}/consume 403 200
GET /topics/{topic}/partitions/{partition}/stream 403 200
GET /topics/{topic}/consume 403 200
GET /topics/{topic}/messages 403 200
GET /topics/{topic}/stream 403 200
GET /topics/{topic}/ingest 200 200
POST /topics/{topic}/ingest 403 200 {"order":42}
POST /topics/{topic}/tokens 403 201 {"right":"read"}
DELETE /tokens/{token_id} 403 204
GET /users 200 200
GET /rules 200 200
GET /tokens 200 200
POST /users/{user}/tokens 403 201
POST /users/{user} 403 403
PATCH /users/{user} 403 403 {"role":"admin"}
POST /acls/add 403 403 {}
POST /acls/remove 403 403 {}
POST /users/{user}/rules/allow 403 403 {"resource":"topic","pattern":"*","rights":["read"]}
POST /users/{user}/rules/revoke 403 403 {"resource":"topic","pattern":"*","rights":["read"]}
DELETE /users/{user} 403 403
GET /connections 403 403
GET /transactions 200 200
POST /transactions/abort 403 403 {"id":"t1"}
PATCH /topics/{topic}/settings 403 204 {"retention_ms":86400000}
POST /consumer-groups/{group}/topics/{topic}/receive 403 200
POST /consumer-groups/{group}/topics/{topic}/release 403 200 {"lease":"LEASE"}
POST /consumer-groups/{group}/topics/{topic}/start 403 200 {"lease":"LEASE"}
POST /consumer-groups/{group}/topics/{topic}/extend 403 200 {"lease":"LEASE","lease_ms":60000}
POST /consumer-groups/{group}/topics/{topic}/ack 403 200 {"lease":"LEASE"}
POST /consumer-groups/{group}/topics/{topic}/nack 403 200 {"lease":"LEASE","reject":true}
GET /consumer-groups/{group}/topics/{topic}/partitions/{partition}/messages/{offset} 403 200
GET /topics/{topic}/partitions/{partition}/results/{offset} 403 200
POST /topics/{topic}/results 403 200 {"jobs":["0:0"]}
GET /consumer-groups/{group}/topics/{topic}/dead-letters 403 200
POST /consumer-groups/{group}/topics/{topic}/dead-letters/delete 403 200 {"jobs":["0:0"]}
POST /consumer-groups/{group}/topics/{topic}/dead-letters/retry 403 200 {"jobs":["0:0"]}
GET /consumer-groups/{group}/topics/{topic}/jobs 403 200
GET /topics/{topic}/jobs/find 403 200
GET /topics/{topic}/jobs/history 403 200
GET /consumer-groups/{group}/topics/{topic}/failures 403 200
GET /tasks 200 200
GET /jobs/search 200 200
POST /consumer-groups/{group}/topics/{topic}/jobs/run 403 200 {"jobs":["0:0"]}
POST /topics/{topic}/jobs/cancel 403 200 {"jobs":["0:0"]}
POST /schedules/{schedule} 403 201 {"topic":"orders-2","every":"1h"}
POST /outbox/report 403 200 {"database":"shop"}
GET /mirrors 200 200
POST /mirrors/{topic}/promote 403 400
GET /schedules 200 200
GET /schedules/{schedule} 404 200
PUT /schedules/{schedule} 403 200 {"topic":"orders-2","every":"2h"}
POST /schedules/{schedule}/take-over 404 403
POST /schedules/{schedule}/pause 404 204
POST /schedules/{schedule}/resume 404 204
POST /schedules/{schedule}/run 404 200
DELETE /schedules/{schedule} 404 204
POST /consumer-groups/{group}/topics/{topic}/dead-letters/redrive 403 200
POST /consumer-groups/{group}/topics/{topic}/dead-letters/watch 403 200
POST /consumer-groups/{group}/topics/{topic}/batches/parts 403 200 {"jobs":[{"value":"a"}]}
POST /consumer-groups/{group}/topics/{topic}/batches 403 200 {"jobs":[{"value":"a"}]}
GET /topics/{topic}/batches 403 200
GET /topics/{topic}/batches/{batch} 403 200
GET /topics/{topic}/batches/{batch}/results 403 200
POST /topics/{topic}/steps/{step}/approve 403 403
POST /consumer-groups/{group}/topics/{topic}/pause 403 200
POST /consumer-groups/{group}/topics/{topic}/resume 403 200
GET /consumer-groups/{group}/settings 403 200
PATCH /consumer-groups/{group}/settings 403 200 {"max_attempts":5}
GET /consumer-groups/{group}/topics/{topic}/settings 403 200
PATCH /consumer-groups/{group}/topics/{topic}/settings 403 200 {"concurrency":5}
POST /consumer-groups/{consumer_group}/register 403 200 {"consumer_id":"m","topics":["orders-2"]}
POST /consumer-groups/{consumer_group}/heartbeat 403 200 {"consumer_id":"m"}
GET /consumer-groups/{consumer_group} 403 200
POST /consumer-groups/{consumer_group}/leave 403 204 {"consumer_id":"m"}
POST /consumer-groups/{consumer_group}/topics/{topic}/partitions/{partition}/commit 403 200 {"offset":1}
GET /consumer-groups/{consumer_group}/topics/{topic}/partitions/{partition}/commit 403 200
POST /consumer-groups/{consumer_group}/topics/{topic}/reset 403 200 {"to":"beginning"}
DELETE /consumer-groups/{consumer_group} 403 204
POST /topics/{topic}/purge 403 200
DELETE /topics/{topic} 403 204
EOF
}

# try [CURL OPTION]...: makes the request of the current row. Of an endless response, only the status is read.
try() {
        local line
        case $path in
        /live) set -- "$@" -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' \
                -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' ;;&
        /live | */stream)
                exec 7< <(exec curl -sNv --noproxy '*' -m 30 -o /dev/null "$@" "$url$path" 2>&1 3>&-)
                while read -r line <&7 && [[ $line != '< HTTP'* ]]; do :; done
                kill $! 2>/dev/null || true
                code=${line:11:3} body=
                ;;
        /consumer-groups/*/batches) http POST "$path" -d "$data" -H 'Idempotency-Key: k' "$@" ;;
        *) http "$method" "$path" ${data:+-d "$data"} "$@" ;;
        esac
}

is_rejected() { # STATUS PATTERN
        replies "$1" || return
        [[ $path == /live || $path == */stream ]] && return
        [[ $body =~ $2 && $(<"$reply.headers") == *application/problem+json* ]] || replies "a problem with $2"
}

is_sent() { call app GET "/topics/orders-2/batches/$1" && [ "$(jq -r .state "$reply")" != sending ]; } # BATCH

@test "every route has a row" {
        diff <(drmq-gateway --list-routes | sort) <(rows | cut -d' ' -f1,2 | sort)
}

@test "every route, for anonymous, a wrong password, no permission and permission" {
        local method path without with data batch n=0 failed=0

        while read -r method path without with data; do
                path=${path/'{topic}'/orders-2} path=${path/'{group}'/g1} path=${path/'{consumer_group}'/g2}
                path=${path/'{partition}'/0} path=${path/'{offset}'/0} path=${path/'{schedule}'/s1} n=$((n + 1))
                path=${path/'{user}'/app} path=${path/'{step}'/0:0}
                [ $((n % 5)) != 1 ] || add_user "guess$((n / 5))" # a user may fail five times in a row
                [[ $path != *'{batch}'* ]] || { wait_until is_sent "$batch" && path=${path/'{batch}'/$batch}; }
                [[ $path != */jobs ]] || path+='?state=ready'
                [[ $path != */find ]] || path+='?job=0:1'
                [[ $path != */search ]] || path+='?id=x'
                [[ $path != /tokens/* ]] || path=/tokens/$(drmqctl tokens list app | tail -n 1 | cut -f1)
                if [[ $data == *LEASE* ]]; then
                        call app POST /consumer-groups/g1/topics/orders-2/receive
                        data=${data/LEASE/$(jq -r '.messages[0].lease' "$reply")}
                fi
                if [ "$without" = open ]; then
                        try && replies "$with" && try -u app:wrong && replies "$with"
                else
                        try && is_rejected 401 'User anonymous may not .*HTTP Basic' &&
                                try -u "guess$(((n - 1) / 5)):wrong" && is_rejected 401 'wrong user name or password' &&
                                try -u 'nobody:the secret of nobody' &&
                                if [ "$without" = 403 ]; then
                                        is_rejected 403 'User nobody may not .*(orders-2|g1|g2|partition|users|user .*app|connections|t1|cold storage|an outbox|step)'
                                else
                                        replies "$without" && [[ ! $body =~ orders|secrets|spies ]]
                                fi &&
                                try -u 'app:the secret of app' && replies "$with" && [[ ! $body =~ secrets|spies ]]
                fi || { echo "^ $method $path" >&2 && failed=1; }
                [[ $path != /consumer-groups/*/batches ]] || batch=$(jq -r .batch "$reply")
        done < <(rows)
        [ "$failed" = 0 ]
}

@test "a rejection has a challenge, and is logged with the caller's address" {
        http GET /topics
        problem 401
        [ "$(header WWW-Authenticate | cut -d' ' -f1 | xargs)" = 'Basic Bearer' ]
        for value in 'Basic !' 'Basic OnA=' 'Digest x' 'Bearer wrong'; do
                http GET /topics -H "Authorization: $value"
                problem 401
        done

        start_gateway_as other
        call app POST /topics/secrets/produce -d '{"value":"x"}' --interface 127.0.0.7 -H 'X-Forwarded-For: 10.0.0.1'
        problem 403 'User app may not write to topic "secrets"'
        grep -qF 'POST /topics/secrets/produce by user app (127.0.0.7)' "$BATS_FILE_TMPDIR/other/log"
}

@test "guessing is throttled by address, and the cache does not reveal the right password" {
        add_user target
        start_gateway_as other
        call target GET /session
        guess() {
                http GET /session -u "target:guess-$RANDOM" --interface 127.0.0.8
                [ "$code" = 429 ] && call target GET /session --interface 127.0.0.8 && [ "$code" = 429 ]
        }
        wait_until guess
        problem 429 'Too many failed logins'
        [ "$(header Retry-After)" -ge 1 ]
        call target GET /session
        replies 200 '.user == "target"'
        grep -qF 'login by user target (127.0.0.8)' "$BATS_FILE_TMPDIR/other/log"
        run ! grep -q guess- "$BATS_FILE_TMPDIR/other/log"
}

@test "a revoked token ends its stream, its long poll and its live feed" {
        local token pids=() out=$BATS_TEST_TMPDIR
        add_user viewer
        drmqctl acl allow viewer read,write --topic orders
        token="Bearer $(drmqctl tokens create viewer)"
        start_gateway_as other
        curl -sN --noproxy '*' -m 30 -H "Authorization: $token" "$url/topics/orders/partitions/0/stream?offset=0" >"$out/stream" 3>&- &
        pids+=($!)
        curl -s --noproxy '*' -m 30 -H "Authorization: $token" "$url/topics/orders/partitions/0/consume?offset=end&wait=1m" >"$out/poll" 3>&- &
        pids+=($!)
        AUTHORIZATION=$token live >"$out/live" &
        pids+=($!)
        wait_until grep -q '^id: 8' "$out/stream"
        wait_until grep -q '"type":"cluster"' "$out/live"

        drmqctl tokens revoke "$(drmqctl tokens list viewer | cut -f1)"
        drmq-send orders after-revocation
        wait "${pids[@]}"
        grep -q '"status":401' "$out/stream"
        grep -q '"status":401' "$out/poll"
        [ "$(tail -n 1 "$out/live")" = 'closed 1008' ]
        run ! grep after-revocation "$out/stream" "$out/poll"
        http GET /topics -H "Authorization: $token"
        problem 401 revoked
}

@test "a changed password, a lost right and a removed user take effect at the next request" {
        add_user writer
        drmqctl acl allow writer write --topic orders
        send() { http POST /topics/orders/produce -d '{"value":"x"}' -u "writer:$1"; }
        send 'the secret of writer'
        replies 200
        echo changed | drmqctl users passwd writer --password-file -
        send 'the secret of writer'
        problem 401
        send changed
        replies 200
        drmqctl acl revoke writer write --topic orders
        send changed
        problem 403
        drmqctl acl allow writer write --topic orders
        send changed
        replies 200
        drmqctl users remove writer
        send changed
        problem 401
}

@test "each request on a connection has the rights of its own credential, until that is revoked" {
        local token connection other
        add_user keeper
        drmqctl acl allow keeper write --topic orders
        token="Bearer $(drmqctl tokens create keeper)"
        basic() { echo "Basic $(printf %s "$1" | base64 -w0)"; }
        # ask STATUS [AUTHORIZATION]. A response ends with a newline.
        ask() {
                local status line
                printf 'POST /topics/orders/produce HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: 13\r\n\r\n{"value":"x"}' \
                        "${2:+Authorization: $2$'\r\n'}" >&"$connection"
                read -r -t 30 _ status _ <&"$connection"
                until [[ ${line:-} == '{'* ]]; do read -r -t 30 line <&"$connection"; done
                [ "$status" = "$1" ]
        }
        exec {connection}<>"/dev/tcp/127.0.0.1/${url##*:}"

        for other in '401:' "401:$(basic 'keeper:the secret of keepe')" "401:$(basic 'keeper:the secret of keepers')" \
                "403:$(basic 'nobody:the secret of nobody')"; do
                ask 200 "$(basic 'keeper:the secret of keeper')"
                ask "${other%%:*}" "${other#*:}"
        done
        ask 200 "$token"
        ask 401 "${token%?}"
        ask 200 "$token"
        drmqctl acl revoke keeper write --topic orders
        ask 403 "$token"
        drmqctl acl allow keeper write --topic orders
        ask 200 "$token"
        drmqctl tokens revoke "$(drmqctl tokens list keeper | cut -f1)"
        ask 401 "$token"
        exec {connection}>&-
}

@test "sends with a key or an id fetch their topic once, and notice new partitions, a deletion and a lost right" {
        local n=0 kind topic before
        add_user once
        lookups() { drmqctl metrics | awk '$1 == "drmq_requests_total{type=\"metadata\"}" { print $2 }'; }
        # The key "d" belongs to the second of two partitions.
        send() {
                n=$((n + 1))
                if [ "$kind" = key ]; then set -- -H "Idempotency-Key: $n" -d '{"key":"d","value":"x"}' "$@"; else
                        set -- -d "{\"key\":\"d\",\"value\":\"x\",\"dedup_id\":\"$n\"}" "$@"
                fi
                call once POST "/topics/$topic/produce" "$@"
        }

        for kind in key id; do
                topic=cached-$kind
                drmqctl acl allow once write --topic "$topic"
                drmqctl topics create "$topic" --partitions 1
                send
                before=$(lookups)
                for _ in {1..8}; do send; done
                replies 200 '.partition == 0 and .offset == 8'
                (($(lookups) - before < 5))

                drmqctl topics alter "$topic" --partitions 2
                send
                replies 200 '.partition == 1 and .offset == 0'
                drmqctl topics delete "$topic" --yes
                drmqctl topics create "$topic" --partitions 1
                send
                replies 200 '.partition == 0 and .offset == 0'
                drmqctl acl revoke once write --topic "$topic"
                send
                problem 403
                drmqctl acl allow once write --topic "$topic"
                send
                replies 200 '.offset == 1'
                drmqctl topics delete "$topic" --yes
                send -H 'Drmq-Needs-Topic: 1'
                problem 404
        done
}

@test "the live feed names only the caller's topics" {
        local out=$BATS_TEST_TMPDIR/live
        start_gateway_as other
        add_user watcher --monitor
        AUTHORIZATION="Bearer $(drmqctl tokens create watcher)" live >"$out.all" &
        AUTHORIZATION="Bearer $(drmqctl tokens create app)" live >"$out" &
        has_rates() { drmq-send secrets x && drmq-send orders x && grep -q '"orders"' "$out" && grep -q '"secrets"' "$out.all"; }
        wait_until has_rates
        run ! grep secrets "$out"
}

@test "each user has idempotency keys of its own" {
        add_user rival
        drmqctl acl allow rival write --topic orders
        call rival POST /topics/orders/produce -H 'Idempotency-Key: k' -d '{"value":"first"}'
        replies 200
        call app POST /topics/orders/produce -H 'Idempotency-Key: k' -d '{"value":"second"}'
        replies 200
        local offset
        offset=$(jq .offset "$reply")
        http POST /topics/orders/produce -H 'Idempotency-Key: k' -d '{"value":"second"}' \
                -H "Authorization: Bearer $(drmqctl tokens create app)"
        replies 200 ".offset == $offset"
        call rival POST /topics/orders/produce -H 'Idempotency-Key: k' -d '{"value":"second"}'
        problem 422
}

@test "a user over a quota gets 429 with Retry-After, and others do not" {
        local quota large=$BATS_TEST_TMPDIR/large
        jq -nc --arg value "$(head -c 60000 /dev/urandom | base64 -w0)" '{value: $value}' >"$large"
        call app POST /topics/orders-large/produce -d "@$large"
        replies 200
        is_throttled() { call "$@" && [ "$code" = 429 ]; }

        for quota in 'produce 10K/s' 'consume 10K/s' 'requests 1/s'; do
                case ${quota% *} in
                produce) set -- POST /topics/orders-large/produce -d "@$large" ;;
                consume) set -- GET '/topics/orders-large/partitions/0/consume?limit=1' ;;
                requests) set -- GET /topics ;;
                esac
                add_user "${quota% *}"
                drmqctl acl allow "${quota% *}" read,write --topic orders-large
                drmqctl quota set "${quota% *}" "--${quota% *}" "${quota#* }"
                wait_until is_throttled "${quota% *}" "$@"
                problem 429 "User ${quota% *} is over its quota of ${quota% *}"
                [ "$(header Retry-After)" -ge 1 ]
                call app "$@"
                replies 200
        done
}

@test "over HTTPS, a session works at every gateway, and callers do not get the gateway's certificate or login" {
        local first=$url cookie ca=(--cacert "$tls/ca.pem")
        add_user gateway --admin
        tls_certificate gateway IP:127.0.0.1
        DRMQ_USER=gateway DRMQ_PASSWORD_FILE=$(password_file gateway) DRMQ_BROKERS=tls://$(tls_address) start_gateway_as other \
                --ca "$tls/ca.pem" --cert "$tls/gateway.pem" --cert-key "$tls/gateway.key" \
                --https-cert "$tls/gateway.pem" --https-key "$tls/gateway.key" --allow-origin https://app.example.org
        http GET /topics "${ca[@]}"
        problem 401
        http GET /health "${ca[@]}"
        replies 200 '. == {status: "ok"}'
        call app GET /session "${ca[@]}"
        replies 200 '.user == "app" and .anonymous == "none" and (.has_session | not)'

        http POST /session "${ca[@]}" -d '{"user":"app"}'
        problem 400
        http POST /session "${ca[@]}" -d '{"user":"app","password":"wrong"}'
        problem 401
        http POST /session "${ca[@]}" -d '{"user":"app","password":"the secret of app"}'
        replies 204
        cookie=$(header Set-Cookie)
        [[ $cookie == *'; Max-Age=28800; HttpOnly; SameSite=Strict; Secure' ]]
        cookie=${cookie%%;*}
        http GET /topics "${ca[@]}" -b "$cookie" -H 'Origin: https://app.example.org'
        problem 401
        http DELETE /topics/orders "${ca[@]}" -b "$cookie" -H 'Origin: https://other.example.org'
        problem 403 origin

        url=$first http GET /session -b "$cookie"
        replies 200 '.user == "app" and .has_session'
        http DELETE /session "${ca[@]}" -b "$cookie"
        replies 204
        url=$first http GET /session -b "$cookie"
        problem 401
        [[ $(header Set-Cookie) == 'drmq_session=; Max-Age=0'* ]]
}

@test "without a login of its own, the gateway still reports its health" {
        DRMQ_BROKERS=$(cat "$(drmqd_dir)/address") start_gateway_as other
        http GET /health
        replies 200 '.status == "ok" and .leaders_checked == false'
        call app GET /topics/orders
        replies 200
}

@test "many credentials all work, and their connections are bounded" {
        local args=() token
        add_user many
        start_gateway_as other
        for _ in {1..140}; do
                token=$(drmqctl tokens create many)
                args+=(--next -s --noproxy '*' -m 30 -H "Authorization: Bearer $token" "$url/session")
        done
        [ "$(curl "${args[@]:1}" "${args[@]}" | grep -c '"user":"many"')" = 280 ]
        few_connections() { [ "$(drmqctl status --json | jq .connections)" -lt 100 ]; }
        wait_until few_connections
}

@test "a new password ends the user's sessions, and no other token or session" {
        local own other token

        add_user changer
        token=$(drmqctl tokens create changer --label 'dashboard session')
        http POST /session -d '{"user":"changer","password":"the secret of changer"}'
        own=$(header Set-Cookie)
        http POST /session -d '{"user":"app","password":"the secret of app"}'
        other=$(header Set-Cookie)
        http GET /session -b "${own%%;*}"
        replies 200

        echo another | drmqctl users passwd changer --password-file -
        http GET /session -b "${own%%;*}"
        problem 401
        http GET /session -b "${other%%;*}"
        replies 200 '.user == "app"'
        http GET /session -H "Authorization: Bearer $token"
        replies 200 '.user == "changer"'
}

has_receiver() { drmqctl groups describe "$1" --json | jq -e '.members == 1'; }

@test "a waiting receive gets nothing once its right is revoked, and its bytes count for the quota" {
        local queue=/consumer-groups/revoked/topics/orders-revoked poll

        add_user leaver
        drmqctl topics create orders-revoked --partitions 1
        drmqctl acl allow leaver read --topic orders-revoked --group revoked
        curl -sS --noproxy '*' -m 90 -u 'leaver:the secret of leaver' -d '{"wait_ms":60000}' "$url$queue/receive" >"$BATS_TEST_TMPDIR/poll" 3>&- &
        poll=$!
        wait_until has_receiver revoked
        drmqctl acl add User:leaver deny read --topic orders-revoked
        head -c 100000 /dev/zero | tr '\0' x | drmq-send orders-revoked
        wait "$poll"
        jq -e '.status == 403' "$BATS_TEST_TMPDIR/poll"

        add_user thrifty
        drmqctl acl allow thrifty read --topic orders-revoked --group revoked
        drmqctl quota set thrifty --consume 1K
        call thrifty POST "$queue/receive"
        replies 200 '[.messages[].delivery] == [1]'
        drmq-send orders-revoked more
        call thrifty POST "$queue/receive"
        jq -e '.status == 429 or .messages == []' "$reply"
}

@test "a first login waits for a stalled node as long as --timeout allows, but not for /metrics" {
        add_user patient
        add_user scraper
        start_gateway_as other --timeout 2min
        kill -STOP "$(<"$(drmqd_dir)/pid")"
        curl -sS --fail-with-body --noproxy '*' -m 120 -u 'patient:the secret of patient' "$url/topics" 3>&- &
        waiting=$!
        call scraper GET /metrics || true
        let_time_pass 2 'the other login must outlast the limit of /metrics'
        kill -CONT "$(<"$(drmqd_dir)/pid")"
        replies 200
        wait "$waiting"
}
