#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The routes for schedules.

load gateway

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
