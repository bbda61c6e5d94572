#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The routes for schedules.

load gateway
load ../lib/access

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "a schedule is added, described, paused, run, resumed and removed" {
        http POST /schedules/nightly -d ' {"topic":"reports","cron":"0 3 * * *","zone":"Europe/Berlin","key_base64":"/w==",
                "value":"build","headers":{"a":["b","c"]},"priority":3} '
        replies 201 '.next > now * 1000'
        http POST /schedules/nightly -d '{"topic":"reports","every":"1h","value":""}'
        problem 409 'already exists'

        http POST /schedules/nightly/pause
        replies 204
        http GET /schedules/nightly
        replies 200 '.state == "paused" and .key_base64 == "/w==" and .value == "build" and .headers.a == ["b","c"] and .priority == 3'
        http POST /schedules/nightly/run
        replies 200 '.partition == 0 and .offset == 0'
        [ "$(drmq-recv reports -e)" = build ]

        http POST /schedules/nightly/resume
        http GET /schedules
        replies 200 '.schedules | length == 1 and .[0].state == "active" and .[0].zone == "Europe/Berlin"'
        http DELETE /schedules/nightly
        replies 204
        http GET /schedules/nightly
        problem 404
}

@test "no_overlap rejects a second run, and stays until it is set to false" {
        http POST /schedules/alone -d '{"topic":"alone","every":"1h","ttl_ms":3600000,"no_overlap":true}'
        replies 201
        http POST /schedules/alone/run
        replies 200
        http POST /schedules/alone/run
        problem 409 'job 0:0 is unfinished'
        http PUT /schedules/alone -d '{"topic":"alone","every":"2h"}'
        replies 200 '.no_overlap and .skipped == 0 and .unfinished_job == "0:0" and .last_state == "ready" and .headers == {}'
        http PUT /schedules/alone -d '{"topic":"alone","every":"2h","no_overlap":false}'
        replies 200 '.changed and .no_overlap == false and .unfinished_job == null'
        http DELETE /schedules/alone
}

@test "an error names the field" {
        while IFS='|' read -r pattern fields; do
                http POST /schedules/s -d "{\"value\":\"v\",$fields}"
                problem 400 "$pattern"
        done <<'END'
topic|"every":"1h"
minute field|"topic":"t","cron":"61 * * * *"
zone|"topic":"t","cron":"@daily","zone":"Berlin"
every|"topic":"t","every":"soon"
every|"topic":"t","every":"10ms"
priority|"topic":"t","every":"1h","priority":9
no_overlap|"topic":"t","every":"1h","no_overlap":"yes"
delay_ms|"topic":"t","every":"1h","delay_ms":9
END
        http POST '/schedules/a%20b' -d '{"topic":"t","every":"1h","value":"v"}'
        problem 400 'schedule name'
}

@test "the value is empty by default" {
        http POST /schedules/bare -d '{"topic":"t","every":"1h"}'
        replies 201
        http GET /schedules/bare
        replies 200 '.value == ""'
}

# put_all USER PATH BODY: sends the requests of a curl pattern at once, and counts their statuses.
put_all() {
        curl -s --noproxy '*' -m 100 -Z --parallel-immediate --parallel-max 8 -u "$1:the secret of $1" -X PUT "$url$2" -d "$3" \
                -o /dev/null -w '%{http_code}\n' | sort | uniq -c | xargs
}

@test "many instances can declare a schedule at once" {
        add_user app
        drmqctl acl allow app write --topic declared
        drmqctl topics create declared
        [ "$(put_all app '/schedules/d?_=[1-8]' '{"topic":"declared","every":"1h"}')" = '7 200 1 201' ]
        http POST /schedules/d/pause
        [ "$(put_all app '/schedules/d?_=[1-8]' '{"topic":"declared","every":"2h"}')" = '8 200' ]
        http PUT /schedules/d -d '{"topic":"declared","every":"120min"}'
        replies 200 '.changed == false and .state == "paused"'
        http PUT /schedules/d -d '{"topic":"declared","every":"2h","value":"v"}'
        replies 200 '.changed and .value == "v" and .owner == "app"'
}

@test "a user cannot fill the space for schedules" {
        local large

        large=$(printf '{"topic":"shared","every":"300d","value":"%65000s"}' x)
        for user in first second; do
                add_user "$user"
                drmqctl acl allow "$user" write --topic shared
        done
        [[ $(put_all first '/schedules/first[1-140]' "$large") == 12?' 201 '* ]]
        [ "$(put_all second '/schedules/second[1-3]' "$large")" = '3 201' ]
}
