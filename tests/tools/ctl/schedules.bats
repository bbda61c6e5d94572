#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl schedules. tests/unit/broker/test-schedules.c has outages, clock jumps and a full disk.

load ../../lib/drmq
load ../../lib/access

setup_file() {
        start_drmqd
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
}
teardown_file() { stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        cd "$BATS_TEST_TMPDIR" || return
}

# has NAME JQ-CONDITION
has() { drmqctl schedules list "$1" --json | jq -e "$2" >/dev/null; }
has_metric() { drmqctl metrics | grep -qx "$1"; }

@test "a schedule's priority counts in a group" {
        drmq-send "$topic" plain
        drmqctl schedules add urgent "$topic" --every 1h --value urgent --priority 3
        drmqctl schedules run urgent
        drmqctl schedules remove urgent
        [ "$(timeout 30 drmq-recv "$topic" -g g -n 1)" = urgent ]
}

@test "the messages of a schedule with a time to live expire, and a shell worker skips them" {
        is_expired() { drmqctl jobs show "$topic" 0 --json | jq -e '.state == "expired"'; }

        drmqctl schedules add brief "$topic" --every 1h --value stale --ttl 1ms
        drmqctl schedules add brief "$topic" --every 1h --value stale --ttl 1ms --if-not-exists
        run -1 drmqctl schedules add brief "$topic" --every 1h --value stale --if-not-exists
        [[ $output == *'different time to live'* ]]
        drmqctl schedules alter brief --header a=b
        has brief '.when == "every 1h, ttl 1ms"'
        drmqctl schedules run brief
        wait_until is_expired
        drmqctl schedules alter brief --ttl never --value fresh
        has brief '.when == "every 1h"'
        drmqctl schedules run brief
        run -2 drmqctl schedules alter brief --header drmq-schedule-ttl-ms=soon
        drmqctl schedules remove brief
        [ "$(timeout 30 drmq-recv "$topic" -g workers -e --exec cat)" = fresh ]
        is_expired
        run -3 drmq-send "$topic" --ttl 1ms --wait-result late
        [[ $output == *'it expired before'* ]]
}

@test "a schedule appends its message, and can be paused, run, resumed and removed" {
        drmqctl schedules add ping "$topic" --every 1s --key k --value v --header a=b --priority 2
        timeout 30 drmq-recv "$topic" -n 1 --json >first
        jq -e '.key == "k" and .value == "v" and .priority == 2 and .headers.a == "b" and .headers["drmq-schedule"] == "ping" and
                .timestamp >= (.headers["drmq-schedule-time"] | tonumber)' first

        drmqctl schedules pause ping
        n=$(drmq-recv "$topic" -e | wc -l)
        has ping ".state == \"paused\" and .next == null and .fired == $n and .every_usec == 1000000 and .value == \"v\""
        [ "$(drmqctl schedules run ping)" = $'0\t'"$n" ]
        [ "$(drmqctl schedules list | cut -f 1-4)" = $'ping\t'"$topic"$'\tevery 1s\tpaused' ]
        drmqctl schedules list --table | grep '^SCHEDULE  *TOPIC  *WHEN  *STATE'

        drmqctl schedules resume ping
        wait_until has ping ".fired > $n"
        drmqctl schedules remove ping
        for verb in list pause resume run remove; do
                run_timeout drmqctl schedules "$verb" ping
                expect 1
                says 'no schedule named ping'
        done
}

@test "the list shows the state of the last job, after the released columns" {
        ends() { # STATE [OPTION]...
                [ $# = 1 ] || run timeout 60 drmq-recv "$topic" -g workers -n 1 "${@:2}"
                wait_until has "$topic" ".last_state == \"$1\""
                drmqctl schedules run "$topic"
        }
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --group workers
        drmqctl schedules add "$topic" "$topic" --every 1h
        has "$topic" '.last_state == null'
        drmqctl schedules run "$topic"
        [ "$(drmqctl schedules list "$topic" | cut -f 4,12)" = $'active\tready' ]
        ends 'done' --exec true
        ends ended -f %v
        ends dead --exec 'exit 100'
        ends retrying --backoff 1h:1h --exec false
        drmqctl jobs cancel "$topic" 0:4
        ends cancelled
        run timeout 60 drmq-recv "$topic" -g workers -n 1 --exec 'exit 100'
        wait_until drmqctl dlq retry workers "$topic" 0:5
        has "$topic" '.last_state == "ready"'
        ends 'done' --exec true
        drmqctl schedules remove "$topic"
}

@test "an expression has a zone, a name is unique, and deleting the topic removes its schedules" {
        next=$(drmqctl schedules add nightly "$topic" --cron '0 3 * * *' --zone Europe/Berlin --json | jq -r .next)
        [ "$(TZ=Europe/Berlin date -d "$next" +%T)" = 03:00:00 ]
        run_timeout drmqctl schedules add nightly other --every 1h
        expect 1
        says 'already exists'
        drmqctl topics delete "$topic" --yes
        prints_nothing drmqctl schedules list
}

@test "an error names the field, and creates no topic" {
        while IFS='|' read -r pattern name option value; do
                run_timeout drmqctl schedules add "$name" "$topic" --cron @daily "$option" "$value"
                expect 2
                says "$pattern"
        done <<'END'
hour field "25"|s|--cron|0 25 * * *
zone "Europe/Berlim" is not known|s|--zone|Europe/Berlim
zone is not valid|s|--zone|../../../etc/passwd
schedule name is not valid|a b|--value|v
either --cron or --every|s|--every|1h
--priority|s|--priority|4
reserved|s|--header|drmq-schedule-time=1
END
        run -1 drmqctl topics describe "$topic"
}

@test "a message that the topic rejects blocks the schedule, and status, health and metrics say so" {
        drmqctl topics create "$topic-compact" --cleanup compact
        run_timeout drmqctl schedules add big "$topic-compact" --every 1s
        says 'has no key'

        drmqctl schedules add big "$topic" --every 1s --value "$(printf '%2000s' x)"
        drmqctl topics alter "$topic" --max-message-bytes 1K
        has big '.state == "blocked" and (.problem | test("size limit"))'
        run -1 drmqctl schedules run big
        wait_until has_metric 'drmq_schedules{state="blocked"} 1'
        run -1 drmqctl status
        [[ $output == *"degraded: 1 schedule cannot fire"* ]]
        [ "$(curl -s "http://$TCP/health")" = "ok, but 1 schedule cannot fire" ]

        n=$(drmqctl schedules list big --json | jq .fired)
        drmqctl topics alter "$topic" --max-message-bytes default
        wait_until has big ".state == \"active\" and .fired > $n"
        drmqctl schedules remove big
}

@test "--if-not-exists accepts the same definition, and no other" {
        local add=(drmqctl schedules add again "$topic" --if-not-exists --cron @yearly --key k --value v --header a=b)
        first=$("${add[@]}")
        [ "$("${add[@]}" --zone UTC --partition 0)" = "$first" ]
        for option in cron=@monthly zone=Asia/Tokyo key=x value=x header=c=d priority=1; do
                run_timeout "${add[@]}" "--$option"
                expect 1
                says "already exists with a different .*${option%%=*}"
        done
        drmqctl schedules remove again
        for _ in 1 2; do drmqctl schedules add again "$topic" --if-not-exists --every 1h; done
        drmqctl schedules remove again
}

@test "a schedule needs the right to write, and is suspended if its owner loses it" {
        for user in ann bob eve; do add_user "$user"; done
        drmqctl acl allow ann write --topic "$topic"
        drmqctl acl allow bob write --topic "$topic"
        denied eve 'may not write' drmqctl schedules add mine "$topic" --every 1h
        as ann drmqctl schedules add mine "$topic" --every 1h --value secret

        prints_nothing as eve drmqctl schedules list
        [ "$(as bob drmqctl schedules list --json | jq -c '[.owner, .value]')" = '["ann",null]' ]
        denied bob 'belongs to ann' drmqctl schedules remove mine
        as ann drmqctl schedules pause mine
        as ann drmqctl schedules resume mine

        drmqctl acl revoke ann write --topic "$topic"
        has mine '.state == "suspended"'
        drmqctl acl allow ann write --topic "$topic"
        has mine '.state == "active"'
        drmqctl users remove ann --yes
        add_user ann
        drmqctl acl allow ann write --topic "$topic"
        has mine '.state == "suspended"'
        drmqctl schedules remove mine
}

@test "alter and --or-alter change a schedule in place, and keep its pause and its counters" {
        drmqctl schedules add moving "$topic" --or-alter --cron @yearly --zone america/new_york --key k --value v --header a=b --priority 1
        drmqctl schedules alter moving --cron '0 3 29 2 *'
        has moving '.zone == "America/New_York" and (.next | test("-02-29"))'
        drmqctl schedules alter moving --every 1s --value w
        timeout 30 drmq-recv "$topic" -n 1 --json | jq -e '[.key, .value, .headers.a, .priority] == ["k", "w", "b", 1]'
        drmqctl schedules pause moving
        drmqctl topics alter "$topic" --partitions 7
        drmqctl schedules add moving "$topic" --or-alter --every 1s --key k
        has moving '.state == "paused" and .fired > 0 and .value == "" and .partition == 0'
        run -1 drmqctl schedules add moving "$topic-new" --or-alter --every 1s
        [[ $output == *'exists for another topic'* ]]
        drmqctl schedules alter moving "$topic-new" --value moved
        drmqctl schedules resume moving
        [ "$(timeout 30 drmq-recv "$topic-new" -n 1)" = moved ]
        drmqctl schedules remove moving
        run -1 drmqctl schedules alter moving --every 1h
}

@test "suspended schedules are named, cannot be resumed, and can be taken over" {
        for user in dan fay; do
                add_user "$user"
                drmqctl acl allow "$user" write --topic "$topic"
        done
        as dan drmqctl schedules add left "$topic" --every 1h
        denied fay 'belongs to dan' drmqctl schedules add left "$topic" --every 1h --or-alter
        denied dan 'may not write' drmqctl schedules alter left elsewhere
        drmqctl schedules alter left --every 2h
        run_timeout drmqctl users remove dan --yes
        says 'Schedule left of dan is suspended'
        run -6 drmqctl schedules resume left
        denied fay administrator drmqctl schedules take-over left
        run -2 drmqctl schedules take-over left --owner dan
        drmqctl schedules take-over left --owner fay
        has left '.state == "active" and .owner == "fay"'

        drmqctl config set auth.anonymous admin
        as anonymous drmqctl schedules take-over left
        run_timeout drmqctl config set auth.anonymous none
        says 'Schedule left of anonymous will be suspended'
        drmqctl schedules add left "$topic" --every 2h --or-alter
        has left '.state == "active"'
        drmqctl config unset auth.anonymous
        drmqctl schedules remove left
}

@test "a schedule waits for its owner's quota" {
        add_user gus
        drmqctl acl allow gus write --topic "$topic"
        drmqctl quota set gus --produce 10
        as gus drmqctl schedules add greedy "$topic" --every 1s --value "$(printf '%60000s' x)"
        wait_until has greedy '.fired == 1 and (.problem // "" | test("quota"))'
        run -7 drmqctl schedules resume greedy
        run ! as gus drmqctl schedules run greedy --timeout 300ms
        [ "$(drmq-recv "$topic" -e | wc -l)" = 1 ]
        drmqctl quota set gus --produce 1G
        wait_until has greedy '.fired > 1'
        drmqctl schedules remove greedy
}

@test "errors name a no-break space" {
        local space=$'\xc2\xa0'

        printf '[log]\nsync%s= always\n' "$space" >key.conf
        printf '[log]\nsegment_size=1%sM\n' "$space" >value.conf
        printf '[log]%s\n' "$space" >section.conf
        for command in "drmqctl schedules${space}list" "drmqctl schedules add s t --cron @daily --zone UTC$space" \
                "drmqctl schedules pause s$space" "drmq-send t x --at monday${space}09:00" "drmq-recv t$space-e" \
                "drmq-snapshot create$space--to" "drmq-gateway --max-body 1${space}M" "drmq-mirror --from${space}x" \
                "drmq-bench send t --size 1${space}K" "drmqd --check-config --config "{key,value,section}.conf; do
                # shellcheck disable=SC2086 # several words
                run_timeout $command
                says 'no-break space'
        done
}

@test "schedules, their owners and their progress survive a restore and a salvage" {
        add_user carl
        drmqctl acl allow carl write --topic "$topic"
        as carl drmqctl schedules add yearly "$topic" --cron @yearly --zone Asia/Tokyo --value v
        drmqctl schedules add often "$topic" --every 1s
        wait_until has often '.fired > 0'
        drmqctl schedules pause often
        drmqctl schedules list --json >before

        mkdir "$(drmqd_dir restored)" "$(drmqd_dir salvaged)"
        drmq-snapshot create --to backup.tar.zst
        drmq-snapshot restore backup.tar.zst --data-dir "$(drmqd_dir restored)/data"
        drmqctl log salvage "$(drmqd_dir)/data" --to "$(drmqd_dir salvaged)/data"
        for copy in restored salvaged; do
                start_drmqd_as "$copy"
                run drmqctl -b "unix:$(drmqd_dir "$copy")/socket" schedules list --json
                stop_drmqd "$copy"
                diff before - <<<"$output"
        done
}

@test "a schedule is listed although a split moves it during the listing" {
        start_drmqd_as moving
        DRMQ_BROKERS=unix:$(drmqd_dir moving)/socket
        drmq-send stays x
        drmqctl schedules add moved "$topic" --every 1h
        # These bytes begin the request for the status in shard 1, which follows that for the definition.
        run_timeout "$BATS_TEST_DIRNAME/../../lib/lose-response.py" "$(<"$(drmqd_dir moving)/address")" $'\x08\x01\x12\x05moved' \
                "drmqctl shards split 1 $topic >&2" drmqctl schedules list moved --json
        stop_drmqd moving
        expect 0
        jq -e '.state == "active"' <<<"$output"
}
