#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The routes that administer users, groups and transactions. tests/security/http.bats checks who may use them.
# shellcheck disable=SC2154 # set by the helpers

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "a user gets a password, rules, quotas and a token, and loses them" {
        local rule='{"resource":"topic","pattern":"orders*","rights":["read","write"]}' token
        drmqctl topics create orders
        http POST /users/anna -d '{"password":"the first secret"}'
        replies 204
        http POST /users/anna
        problem 409
        http GET /topics/orders -u 'anna:the first secret'
        problem 403

        http POST /users/anna/rules/allow -d "$rule"
        http GET /rules
        replies 200 ".rules == [{user: \"anna\"} + $rule]"
        http POST /users/anna/tokens -d '{"label":"ci","lifetime_ms":60000}'
        token=$(jq -r .token "$reply")
        http GET /topics/orders -H "Authorization: Bearer $token"
        replies 200
        http GET /tokens
        replies 200 '.tokens | length == 1 and (.[0] | .label == "ci" and .topic == null and .expires > .created)'
        http GET '/connections?user=anna'
        replies 200 '.total > 0 and all(.connections[]; .user == "anna") and .unavailable_nodes == []'

        http PATCH /users/anna -d '{"password":"the second secret","role":"monitor","connections":50,"requests_per_second":900}'
        http PATCH /users/anna -d '{"connections":null}'
        http GET /users -u 'anna:the second secret'
        replies 200 '.users[0] | .role == "monitor" and .connections == null and .requests_per_second == 900'

        http POST /users/anna/rules/revoke -d "$rule"
        replies 204
        prints_nothing drmqctl acl list
        http DELETE /users/anna
        http GET /topics/orders -H "Authorization: Bearer $token"
        problem 401
}

@test "an invalid change of a user changes nothing" {
        http POST /users/bert
        for body in '{}' '{"connections":5,"role":"king"}' '{"connections":5,"password":""}' '{"role":"admin","connections":0}' \
                '{"password":"a\u0000b"}' "{\"role\":\"admin\",\"password\":\"$(printf %01025d 0)\"}"; do
                http PATCH /users/bert -d "$body"
                problem 400
        done
        http POST /users/bert/rules/allow -d '{"resource":"topic","pattern":"*","rights":[]}'
        problem 400 rights
        http GET /users
        replies 200 '.users == [{user: "bert", role: "user", has_password: false, rules: 0, tokens: 0, connections: null,
                produce_bytes_per_second: null, consume_bytes_per_second: null, requests_per_second: null}]'
}

@test "a change of which one part is denied changes nothing" {
        local -A tokens
        local before

        drmqctl users add quotas --no-password
        drmqctl users add boss --no-password --admin
        drmqctl acl add quotas allow alter-configs --cluster
        drmqctl acl add quotas allow alter-configs --group workers
        for user in quotas boss; do tokens[$user]=$(drmqctl tokens create "$user"); done
        state() { drmqctl users list --json && drmqctl quota list && curl -sf "$url/consumer-groups/workers/settings"; }
        before=$(state)

        while read -r user path change; do
                http PATCH "$path" -H "Authorization: Bearer ${tokens[$user]}" -d "$change"
                problem 403
                [ "$(state)" = "$before" ]
        done <<END
quotas /users/boss {"connections":5,"role":"user"}
quotas /users/boss {"connections":5,"password":"a new secret"}
quotas /users/quotas {"connections":5,"role":"admin"}
quotas /users/quotas {"connections":5,"password":"a new secret"}
quotas /consumer-groups/workers/settings {"concurrency":5}
END
        http PATCH /users/boss -H "Authorization: Bearer ${tokens[boss]}" -d '{"connections":50,"role":"user","password":"a new secret"}'
        problem 400 'last administrator'
        [ "$(state)" = "$before" ]
        drmqctl users add keeper --no-password --admin
        http PATCH /users/boss -H "Authorization: Bearer ${tokens[boss]}" -d '{"connections":50,"role":"user","password":"a new secret"}'
        replies 204
        http PATCH /users/boss -u 'boss:a new secret' -d '{"connections":60,"password":"the third secret"}'
        problem 403
        drmqctl acl add boss allow alter-configs --cluster
        http PATCH /users/boss -u 'boss:a new secret' -d '{"connections":60,"password":"the third secret"}'
        replies 204
        drmqctl users role boss admin
        http PATCH /users/boss -u 'boss:the third secret' -d '{"role":"monitor","password":"the last secret"}'
        replies 204
        http GET /users -u 'boss:the last secret'
        replies 200 '.users[0] | .role == "monitor" and .connections == 60'
        for user in quotas boss keeper; do drmqctl users remove "$user" --yes; done
}

@test "a change of which the node rejects one part changes nothing" {
        drmqctl users add oidc:carl
        http PATCH /users/oidc:carl -d '{"role":"admin","password":"a new secret","connections":5}'
        problem 400 'identity provider'
        http GET /users
        replies 200 'any(.users[]; .user == "oidc:carl" and .role == "user" and .connections == null)'
        drmqctl users remove oidc:carl --yes
}

@test "a reset does what its preview says, for each kind of group" {
        seq 10 | drmq-send numbers
        for options in '-g queue' '-g ordered --ordered' '-g single --single'; do
                read -r _ group _ <<<"$options"
                for to in '"beginning" 0' '"-3" 7' '4 4' '"1 hour ago" 0' '"end" 10' '99 10'; do
                        # shellcheck disable=SC2086 # several options
                        drmq-recv numbers $options -e >/dev/null
                        http POST "/consumer-groups/$group/topics/numbers/reset" -d "{\"to\":${to% *},\"dry_run\":true}"
                        replies 200 ".partitions == [{partition: 0, old_offset: 10, new_offset: ${to##* }, end_offset: 10}]"
                        http POST "/consumer-groups/$group/topics/numbers/reset" -d "{\"to\":${to% *}}"
                        replies 200 '.partitions[0].old_offset == 10'
                        # shellcheck disable=SC2086
                        drmq-recv numbers $options -e | cmp - <(seq $((${to##* } + 1)) 10)
                done
                http DELETE "/consumer-groups/$group"
                replies 204
                http POST "/consumer-groups/$group/topics/numbers/reset" -d '{"to":"end"}'
                problem 404 'no progress'
        done
}

@test "a running standalone consumer is neither reset nor deleted" {
        local pid

        drmq-send running one two
        drmqctl groups commit alone running 1
        timeout 60 drmq-recv running --single -g alone -n 2 >"$BATS_TEST_TMPDIR/read" 3>&- &
        pid=$!
        wait_until grep -q two "$BATS_TEST_TMPDIR/read"
        for is_dry_run in true false; do
                http POST /consumer-groups/alone/topics/running/reset -d "{\"to\":0,\"dry_run\":$is_dry_run}"
                problem 409 'standalone consumer is running'
        done
        http DELETE /consumer-groups/alone
        problem 409 'standalone consumer is running'
        drmq-send running three
        wait "$pid"
}

@test "a group with members is neither reset nor deleted, and an offset needs its partition" {
        drmqctl topics create wide --partitions 2
        http POST /consumer-groups/busy/topics/wide/partitions/0/commit -d '{"offset":0}'
        http POST /consumer-groups/busy/topics/wide/reset -d '{"to":0}'
        problem 400 'needs a "partition"'
        for wrong in '409 "offsets":[0]' '409 "offsets":[0,1]' '400 "offsets":[0,-1]' '400 "offsets":[0,0],"to":0' '400 "to":"2026-02-31"'; do
                http POST /consumer-groups/busy/topics/wide/reset -d "{${wrong#* }}"
                replies "${wrong%% *}"
        done
        http POST /consumer-groups/busy/topics/wide/reset -d '{"partition":1,"offsets":[0]}'
        replies 200 '[.partitions[] | .partition, .new_offset] == [1, 0]'
        http POST /consumer-groups/busy/register -d '{"consumer_id":"m1","topics":["wide"],"session_timeout_ms":600000}'
        http POST /consumer-groups/busy/topics/wide/reset -d '{"to":"end"}'
        problem 409 'has members \(m1\)'
        http DELETE /consumer-groups/busy
        problem 409 'has members'
}
