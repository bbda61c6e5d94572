#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The node's side of OpenID Connect, against a real provider. tests/interop/oidc.bats has the clients that re-authenticate.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/gateway
load ../lib/access
load ../lib/oidc
load ../lib/tls
load ../kafka/kafka

setup_file() {
        start_provider
        start_kafka_node --set auth.anonymous=none --set "oidc.issuer=$ISSUER" --set oidc.audience=drmq
        LOG=$(drmqd_dir)/log REQUESTS=$(provider_dir)/requests
        export LOG REQUESTS
        provider_user alice dev ops
        for topic in idle orders; do drmqctl topics create "$topic"; done
        drmqctl acl add oidc:wire allow read --topic idle
}

teardown_file() {
        stop_drmqd
        stop_provider
}

teardown() {
        stop_gateway
        [ ! -e "$(drmqd_dir other)/pid" ] || stop_drmqd other
}

as() { # TOKEN COMMAND...
        (umask 077 && echo "$1" >"$BATS_TEST_TMPDIR/token")
        DRMQ_BROKERS=$KAFKA DRMQ_TOKEN_FILE=$BATS_TEST_TMPDIR/token timeout 60 "${@:2}"
}
has_problem() { drmqctl status --json | jq -en --arg text "$1" 'input.problems | any(.code == "issuer-unavailable" and (.text | test($text)))'; }

@test "tokens that must not be accepted are rejected, with the reason in the log" { py_case oidc_wire bad_tokens; }
@test "the forms of tokens that providers issue are accepted" { py_case oidc_wire good_tokens; }
@test "a session ends when its token expires, unless the same user renews it" { py_case oidc_wire sessions; }
@test "a renewal that loses the rights of a group ends the session" { py_case oidc_wire lost_group; }
@test "tokens with unknown keys share a fetch" { py_case oidc_wire unknown_keys; }

@test "librdkafka logs in, and meets the ACLs" {
        drmqctl acl add oidc:alice allow write --topic orders
        py_case oidc_wire librdkafka "$(provider_token alice)"
        [ "$(all_of orders)" = hello ]
}

@test "an outside user is not the local user of that name, and gets no credential of the cluster" {
        drmqctl users add boss --admin --no-password
        token=$(provider_sign '{"sub": "boss", "groups": ["dev", "admin"]}')
        as "$token" drmqctl whoami --json | jq -en 'input | .user == "oidc:boss" and .role == "user" and .groups == "dev,admin" and .expires'
        run ! as "$token" drmq-send orders x
        run ! as "$token" drmqctl tokens create boss

        drmqctl users add oidc:boss --no-password
        drmqctl acl allow oidc:boss write --topic orders
        as "$token" drmq-send orders x
        run ! as "$token" drmqctl tokens create oidc:boss
        [[ $output == *"would outlive its login"* ]]
        run ! drmqctl tokens create oidc:boss
        [[ $output == *"logs in through the identity provider"* ]]
        drmqctl users remove oidc:boss
        drmqctl users add oidc:boss --admin --no-password
        as "$token" drmqctl users list
}

@test "ACLs allow and deny a group, whose members need not share rights" {
        local dev intern
        produce() { http POST /topics/builds/produce -d '{"value":"x"}' -H "Authorization: Bearer $1" "${@:2}"; }

        dev=$(provider_sign '{"sub":"sam","groups":["builders"]}') intern=$(provider_sign '{"sub":"sam","groups":["builders","interns"]}')
        drmqctl topics create builds
        drmqctl users add oidc:sam --no-password
        drmqctl users add builders --no-password
        run -6 as "$dev" drmq-send builds x
        drmqctl acl add group:builders allow read,write --topic 'build*'
        drmqctl acl add Group:interns deny write --topic builds
        as "$dev" drmq-send builds x
        run -6 as "$intern" drmq-send builds x
        run -6 as "$(drmqctl tokens create builders)" drmq-send builds x
        [ "$(as "$intern" drmq-recv builds -e)" = x ]
        as "$intern" drmqctl acl list | grep '^Group:interns.*deny:write'

        drmqctl acl add Group:builders deny write --topic builds --host 127.0.0.2
        start_gateway
        produce "$dev"
        replies 200
        produce "$intern"
        problem 403
        produce "$dev" --interface 127.0.0.2
        problem 403
        stop_gateway
        drmqctl acl remove Group:builders allow read,write --topic 'build*'
        run -6 as "$dev" drmq-recv builds -e
        drmqctl acl remove Group:builders deny write --topic builds --host 127.0.0.2
        drmqctl acl remove Group:interns deny write --topic builds
}

@test "every deny for a group applies to a token without groups, and to the schedules of its user" {
        local unknown none
        problem_of() { drmqctl schedules list --json | jq -r --arg name "$1" 'select(.name == $name).problem // ""'; }
        is_suspended() { [[ $(problem_of "$1") == *"may not"* ]]; }

        cd "$BATS_TEST_TMPDIR"
        unknown=$(provider_sign '{"sub": "uma"}') none=$(provider_sign '{"sub": "uma", "groups": []}')
        drmqctl users add oidc:uma --no-password
        drmqctl acl allow oidc:uma all --topic 'pay*'
        drmqctl acl add 'Group:*' allow read --topic orders
        for topic in payroll payments; do as "$unknown" drmq-send "$topic" x; done
        as "$unknown" drmqctl schedules add unknown payroll --every 1s --value x
        as "$none" drmqctl schedules add none payroll --every 1s --value x
        run -6 as "$none" drmq-recv orders -e
        as "$unknown" drmq-recv payroll >followed 2>/dev/null 3>&- &
        wait_until test -s followed

        drmqctl acl add Group:temps deny read,write --topic 'payr*'
        wait $! || ended=$?
        [ "$ended" = 6 ]
        as "$none" drmq-recv payroll -n 1
        run -6 as "$unknown" drmq-recv payroll -e
        [[ $output == *"has no groups claim"*oidc.omits_empty_groups* ]]
        as "$unknown" drmqctl whoami 2>&1 | grep 'has no groups claim'
        as "$unknown" drmqctl acl list | grep Group:temps
        as "$unknown" drmq-recv payments -e
        run -6 as "$unknown" drmq-recv orders -e
        [[ $output != *"groups claim"* ]]
        wait_until is_suspended unknown
        [ -z "$(problem_of none)" ]

        drmqctl config set oidc.omits_empty_groups yes
        wait_until as "$unknown" drmq-recv payroll -n 1
        run -6 as "$(provider_sign '{"sub": "uma", "groups": ["temps"]}')" drmq-recv payroll -e
        drmqctl config unset oidc.omits_empty_groups
        drmqctl acl remove Group:temps deny read,write --topic 'payr*'
        drmqctl acl remove 'Group:*' allow read --topic orders
        for name in unknown none; do drmqctl schedules remove "$name"; done
}

@test "a deny that can match nobody is rejected by acl add and apply, and is reported while it is stored" {
        is_reported() { drmqctl status --json | jq -en 'input.problems | any(.code == "deny-ineffective")'; }

        cd "$BATS_TEST_TMPDIR"
        for principal in 'oidc:*' 'Group:dev*' 'oicd:bob' 'bob smith'; do
                run -2 drmqctl acl add "$principal" deny read --topic orders
                [[ $output == *'would stop nobody'* ]]
        done
        for principal in 'User:oidc:*' 'Group:dev*' 'User:oicd:bob'; do
                printf '%s\n' "[acl $principal]" 'deny = read topic orders' >deny.conf
                run -2 drmqctl apply deny.conf
                with_libdrmq python3 "$BATS_TEST_DIRNAME/../lib/bulk_access.py" deny 1 "$principal" orders
                prints_nothing drmqctl apply deny.conf
                drmqctl acl list 2>&1 >/dev/null | grep -F "$principal stops nobody"
                is_reported
                drmqctl acl remove "$principal" deny read --topic orders
        done
        printf '%s\n' '[acl User:oidc:*]' 'deny = read topic orders' >deny.conf
        drmqctl apply deny.conf --dry-run 2>&1 | grep 'not a pattern'
        drmqctl acl add alice deny read --topic nothing 2>&1 | grep 'no user alice.*oidc:alice'
        drmqctl acl add Group:oidc:temps deny read --topic nothing 2>&1 | grep 'no prefix, as in Group:temps'
        drmqctl acl list 2>&1 >/dev/null | grep 'no prefix, as in Group:temps'
        drmqctl acl remove Group:oidc:temps deny read --topic nothing
        for principal in 'CN=*.example.org' oidc:bob '*'; do
                run -0 drmqctl acl add "$principal" deny read --topic nothing
                [[ $output != *nobody* && $output != *"no user"* ]]
        done
        run ! is_reported
}

@test "users and groups of two issuers with the same names are different" {
        local first second
        sign() { provider_sign "{\"sub\": \"zoë\", \"iss\": \"https://second.invalid\", $1}"; }

        cd "$BATS_TEST_TMPDIR"
        drmqctl config set oidc3.keys_file "$PWD/keys"
        drmqctl config set oidc3.audience 'one, two'
        drmqctl config set oidc3.issuer https://second.invalid
        first=$(provider_sign '{"sub": "zoë", "groups": ["team", "oidc3:team"]}') second=$(sign '"aud": "two", "groups": ["team"]')
        wait_until has_problem 'oidc3.*cannot log in'
        run ! as "$second" drmqctl topics list --timeout 5s
        [[ $output == *"cannot fetch the keys of the identity provider"* && $output != *quorum* ]]
        as "$first" drmqctl whoami --json | jq -en 'input | .user == "oidc:zoë" and .groups == "team"'

        provider_curl "$ISSUER/jwks" >keys
        as "$second" drmqctl whoami --json | jq -en 'input | .user == "oidc3:zoë" and .groups == "oidc3:team"'
        run -6 as "$(sign '"aud": "drmq"')" drmqctl whoami
        drmqctl topics create shared
        drmqctl acl add Group:oidc3:team allow read,write --topic shared
        as "$second" drmq-send shared x
        run -6 as "$first" drmq-send shared x
        drmqctl users add oidc:zoë --admin
        run -6 as "$second" drmqctl topics delete shared --yes

        # Unknown groups meet only the denies of their own issuer.
        drmqctl acl add oidc3:zoë allow read,write --topic shared
        drmqctl acl add Group:team deny write --topic shared
        as "$(sign '"aud": "one"')" drmq-send shared x
        drmqctl acl add Group:oidc3:others deny write --topic shared
        run -6 as "$(sign '"aud": "one"')" drmq-send shared x

        # Removing an issuer ends the sessions of its users only.
        as "$first" drmq-recv shared >followed 3>&- &
        wait_until test -s followed
        ports() { drmqctl connections --json | jq -c 'select(.user == "oidc:zoë" and (.client | test("recv"))) | .address'; }
        before=$(ports)
        drmqctl config unset oidc3.issuer
        run -6 as "$second" drmqctl whoami
        [[ -n $before && $(ports) == "$before" ]]
        drmqctl users remove oidc:zoë
        wait $! || true
        drmqctl acl remove Group:team deny write --topic shared
}

@test "a schedule and a redrive policy run with the groups of their owner" {
        local token
        is_suspended() { drmqctl schedules list --json | jq -en 'input | .problem // "" | test("may not")'; }
        create() { http POST / -H 'X-Amz-Target: AmazonSQS.CreateQueue' -H "Authorization: Bearer $token" -d "$1" && replies 200; }
        is_denied() { drmqctl groups describe sqs --json | jq -se 'any(.why_dying // "" | test("RedrivePolicy"))'; }

        token=$(provider_sign '{"sub": "carol", "groups": ["night shift", "all"]}')
        drmqctl acl add 'Group:night shift' allow all --topic ticks --topic work --topic dead --group sqs
        as "$token" drmqctl topics create ticks
        as "$token" drmqctl schedules add tick ticks --every 1s --value x
        start_gateway -b "$KAFKA"
        create '{"QueueName": "dead"}'
        create '{"QueueName": "work", "Attributes": {
                "RedrivePolicy": "{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\", \"maxReceiveCount\": 1}"}}'
        stop_gateway
        timeout 30 drmq-recv ticks -n 1

        drmqctl acl add Group:all deny write --topic ticks --topic dead
        wait_until is_suspended
        drmq-send work one
        jobs_fail timeout 30 drmq-recv work -g sqs --exec 'exit 100' -n 1
        wait_until is_denied
        drmqctl acl remove Group:all deny write --topic dead
        [ "$(timeout 30 drmq-recv dead -n 1)" = one ]

        as "$(provider_sign '{"sub": "carol", "groups": ["night shift"]}')" drmqctl schedules alter tick --value x
        run ! is_suspended
        drmqctl schedules remove tick
}

@test "the commands and files that manage access know outside users and groups" {
        cd "$BATS_TEST_TMPDIR"
        token=$(provider_sign '{"sub": "idp|erin", "groups": ["day shift"]}')
        run -6 as "$token" drmq-send orders x
        [[ $output == *"drmqctl acl add"* || $output == *"drmqctl acl list"* ]]
        printf '%s\n' '[acl User:oidc:idp|erin]' 'allow = write topic orders' '[acl "Group:day shift"]' 'allow = read topic orders' \
                '[schedule hers]' 'topic = orders' 'every = 1d' 'owner = oidc:idp|erin' >erin.conf
        drmqctl apply erin.conf
        drmqctl schedules list --json | jq -en 'input | .owner == "oidc:idp|erin"'
        drmqctl acl list 'oidc:idp|erin' | grep orders
        drmqctl export >all.conf
        prints_nothing drmqctl apply all.conf --dry-run
        drmqctl schedules remove hers

        drmqctl users add 'oidc:idp|erin' --admin </dev/null
        run -2 as "$token" drmqctl apply --dry-run - <<<$'[cluster]\noidc.audience = other'
        [[ $output == *'could lock out oidc:idp|erin'* ]]
        start_gateway
        for principal in oidc:bob group:dev Group: uid:7; do
                http POST /acls/add -H "Authorization: Bearer $token" --json '{"principal":"'$principal'","host":"*","resource":"topic",
                        "name":"orders","pattern_type":"literal","operation":"all","permission":"deny"}'
                problem 400 'would match nobody'
        done
        drmqctl users remove 'oidc:idp|erin' 2>&1 | grep 'can still log in'
}

@test "a new key works at once, and a withdrawn one stops working" {
        is_rejected() { ! as "$old" drmqctl whoami; }

        old=$(provider_token alice)
        for algorithm in PS256 ES256; do
                provider_rotate "$algorithm"
                as "$(provider_token alice)" drmqctl whoami
        done
        as "$old" drmqctl whoami
        provider_retire
        drmqctl config set oidc.refresh_interval 3s
        wait_within 30 is_rejected
}

@test "a provider that hangs is a problem, and blocks neither cached keys nor local logins" {
        token=$(provider_token alice)
        add_user local
        for i in {1..8}; do strangers+=("$(provider_sign '{"sub": "stranger-'"$i"'"}')x"); done
        start_gateway
        drmqctl config set oidc.refresh_interval 3s
        kill -STOP "$(<"$(provider_dir)/pid")"
        wait_until has_problem 'cached keys'
        as "$token" drmqctl whoami
        DRMQ_USER=local DRMQ_PASSWORD_FILE=$(password_file local) drmqctl -b "$KAFKA" whoami

        # At the gateway, a local login overtakes tokens that wait for a key.
        for stranger in "${strangers[@]}"; do
                curl -s --noproxy '*' -m 30 --oauth2-bearer "$stranger" "$url/session" >>"$BATS_TEST_TMPDIR/waiting" 3>&- &
                pids+=($!)
        done
        are_waiting() { [ "$(drmqctl connections --json | jq -s 'flatten | map(select(.client == "drmq-gateway" and .user == "anonymous")) | length')" -ge 4 ]; }
        wait_until are_waiting
        http GET /session -u 'local:the secret of local'
        replies 200
        [ ! -s "$BATS_TEST_TMPDIR/waiting" ]
        wait "${pids[@]}"
        grep 'Cannot fetch the keys of the identity provider: .*No progress' "$LOG"
        kill -CONT "$(<"$(provider_dir)/pid")"
        wait_until drmqctl status
        drmqctl config unset oidc.refresh_interval
}

@test "claims can be chosen, and a change ends the sessions" {
        py_case oidc_wire change_of_settings
        drmqctl config unset oidc.user_claim
        token=$(provider_sign '{"sub": "x", "realm": {"roles": ["nested"]}, "https://a.example/roles": ["flat"]}')
        drmqctl config set oidc.groups_claim realm.roles
        as "$token" drmqctl whoami --json | jq -en 'input | .groups == "nested"'
        drmqctl config set oidc.groups_claim https://a.example/roles
        as "$token" drmqctl whoami --json | jq -en 'input | .groups == "flat"'
        drmqctl config unset oidc.groups_claim
}

@test "an issuer needs HTTPS or loopback" {
        for url in http://idp.invalid http://localhost.invalid http://localhost:1@idp.invalid file:///keys 'https://idp.invalid/?a'; do
                run ! drmqd --check --set "oidc.issuer=$url"
                [[ $output == *"malformed for oidc.issuer"* ]]
        done
}

@test "the provider's certificate and name are verified" {
        tls_setup
        stop_provider
        export OIDC_CERT=$tls/node.pem OIDC_KEY=$tls/node.key
        start_provider
        start_drmqd_as other --set oidc.audience=drmq
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/other/socket
        KAFKA=$(<"$(drmqd_dir other)/address") LOG=$(drmqd_dir other)/log

        drmqctl config set oidc.issuer "$ISSUER/"
        wait_until has_problem 'cannot log in'
        grep 'identity provider: .*certificate' "$LOG"
        drmqctl config set oidc.ca_file "$tls/ca.pem"
        wait_until grep 'differs from oidc.issuer' "$LOG"
        drmqctl config set oidc.issuer "$ISSUER"
        as "$(provider_token alice)" drmqctl whoami
        drmqctl status

        # A client that waits for a restarting node is not rejected for lack of settings or keys.
        token=$(provider_token alice)
        stop_drmqd other KILL
        as "$token" drmqctl whoami --timeout 30s 3>&- &
        start_drmqd_as other --set oidc.audience=drmq --listen "$KAFKA"
        wait $!
}
