#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The results of jobs, through the HTTP API and the tools.

load gateway
load ../lib/access
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
}
teardown() {
        [ -z "${worker:-}" ] || kill "$worker"
        stop_gateway other
        stop_gateway standby
        [ -z "${cluster:-}" ] || cluster_teardown
}

receive() {
        http POST "$queue/receive" -d '{"wait_ms":20000,"lease_ms":600000}' "$@"
        lease=$(jq -e '.messages[0].lease' "$reply")
}
finish() { # VALUE KEEP_MS [CURL OPTION]...
        http POST "$queue/ack" -d "{\"lease\":$lease,\"results\":[{\"value\":\"$1\",\"keep_ms\":$2}]}" "${@:3}"
}
result() { http GET "/topics/$topic/partitions/${partition:-0}/results/$1" "${@:2}"; }
result_is() { result "$1" && replies 200 "(.value // .state) == \"$2\""; }
work_as() { timeout 60 drmq-recv "$topic" -g "$1" --exec "${@:2}" >/dev/null; } # GROUP COMMAND [OPTION]...
results() { http POST "/topics/$topic/results" -d "{\"jobs\":[$1],\"wait_ms\":${2:-0}}" "${@:3}"; } # JOBS [MS [OPTION]...]
requests() { drmqctl metrics | awk -v type="\"$1\"" '/^drmq_requests_total/ && index($0, type) { n += $2 } END { print n + 0 }'; }
node_metrics() { drmqctl metrics; }
holds_a_wait() { node_metrics | grep '^drmq_limit_used{.*limits.poll_bytes.*} [1-9]' >/dev/null; }
# start_wait JOBS [CURL OPTION]... returns once a node holds the request. end_wait then takes the response.
start_wait() {
        curl -sS --noproxy '*' -m 70 -o "$BATS_TEST_TMPDIR/waited" -w '%{http_code}' -d "{\"jobs\":[$1],\"wait_ms\":60000}" \
                "${@:2}" "$url/topics/$topic/results" >"$BATS_TEST_TMPDIR/status" 3>&- &
        worker=$!
        wait_until holds_a_wait
}
end_wait() {
        wait "$worker"
        worker='' reply=$BATS_TEST_TMPDIR/waited code=$(<"$BATS_TEST_TMPDIR/status") body=$(<"$BATS_TEST_TMPDIR/waited")
}
has_letter() { [ -n "$(all_of "dlq.$1.$topic")" ]; }
is_cleaned_up() { prints_nothing all_of "$topic"; }

@test "an acknowledgement warns if its result cannot be kept for as long as it asks" {
        drmq-send "$topic" a b
        receive
        finish a 2592000000
        replies 200 '. == {count: 1}'
        receive
        finish b 2592000001
        replies 200 '.warning | test("30 days")'
}

@test "only the holder of the lease stores a result, and only once" {
        drmq-send "$topic" job
        result_is '0?wait=10ms' pending
        receive
        http POST "$queue/release" -d "{\"lease\":$lease}"
        old=$lease
        receive
        lease=$old finish late 600000
        problem 409
        finish never 0
        problem 400 keep_ms
        result_is 0 pending
        finish first 600000
        replies 200
        finish second 600000
        replies 200
        result_is 0 first
        [ "$(all_of "drmq-results.$topic")" = first ]
        result 1
        problem 404 'no job 0:1'
}

@test "one request waits for many jobs, and only those that have ended are read" {
        local reads change jobs='"0:5","0:4","0:3","0:2","0:1","0:0"'

        drmqctl topics alter "$topic" --cleanup delete
        seq 6 | drmq-send "$topic" --keep-result 1h
        receive
        reads=$(requests result_get)
        results "$jobs" 50
        replies 200 '. == {results: []}'
        start_wait "$jobs"
        finish first 600000
        end_wait
        replies 200 '.results == [{job: "0:0", state: "done", value: "first"}]'
        [ "$(requests result_get)" = $((reads + 1)) ]

        receive
        while IFS='|' read -r offset change expected; do
                start_wait "\"0:5\",\"0:$offset\""
                eval "$change" </dev/null
                end_wait
                replies 200 ".results | length == 1 and (.[0] | .job == \"0:$offset\" and $expected)"
        done <<'END'
1|http POST "$queue/nack" -d "{\"lease\":$lease,\"reject\":true,\"reason\":\"bad\"}"|.state == "dead" and .error == "bad"
2|drmqctl jobs cancel "$topic" 2|.state == "cancelled"
3|receive && http POST "$queue/ack" -d "{\"lease\":$lease}"|.state == "gone"
END
        drmq-send "$topic" --ttl 200ms brief
        results '"0:5","0:6"' 30000
        replies 200 '.results | map([.job, .status]) == [["0:6", "expired"]]'
        start_wait '"0:4","0:5"'
        http DELETE "/topics/$topic?dead_letters=true"
        replies 204
        end_wait
        replies 404
}

@test "a wait for many jobs names the one that does not exist, and rejects an invalid list" {
        drmq-send "$topic" job
        for job in 0:1 1:0; do
                results "\"0:0\",\"$job\"" 30000
                replies 200 ".results | map([.job, .problem.status]) == [[\"$job\", 404]]"
        done
        for list in '' 0 '"0"' '"0:-1"' '"0:0 "' '"0:99999999999999999999"' "$(seq -f '"0:%g"' -s , 0 1000)"; do
                results "$list"
                problem 400 '[Jj]ob'
        done
        topic=missing results '"0:0"'
        problem 404
}

@test "a nack gives each lease its own reason" {
        local leases

        drmq-send "$topic" --keep-result 1h a b c d e f
        http POST "$queue/receive" -d '{"max_messages":6,"lease_ms":600000}'
        replies 200 '.messages | length == 6'
        mapfile -t leases < <(jq '.messages[].lease' "$reply")
        nack() { http POST "$queue/nack" -d "{\"leases\":[${leases[$1]},${leases[$2]}],$3}"; }
        for fields in '"reasons":["x"]' '"reasons":"x"' '"reasons":["x",1]' '"reasons":["x","y"],"reason":"z"' \
                '"reasons":["x","y"],"snooze":true,"delay_ms":1'; do
                nack 0 1 "$fields"
                problem 400 '[Rr]eason'
        done
        nack 1 0 "\"reasons\":[\"second\",\"first$(printf 'é%.0s' {1..600})\"],\"reject\":true"
        nack 2 3 '"reasons":[null,"fourth"],"delay_ms":600000'
        nack 4 5 '"reasons":["fifth",null],"crashed":true,"delay_ms":600000'
        replies 200
        while read -r offset expected; do
                result "$offset?wait=$((offset < 2 ? 30 : 0))s"
                replies 200 ".error | $expected"
        done <<'END'
0 test("^firsté+$") and utf8bytelength == 1023
1 . == "second"
2 . == null
3 . == "fourth"
4 test(".: fifth$")
5 length > 0 and (test("fifth") | not)
END
}

@test "a result expires, and does not pass to a new topic of the same name" {
        drmq-send "$topic" a b c
        receive
        finish kept 600000
        receive
        finish brief 1
        wait_until result_is 1 gone
        result_is 0 kept
        drmqctl jobs cancel "$topic" 2
        result 2
        replies 200 '.state == "cancelled" or .state == "gone"' # the cleanup also removes the mark
        http GET "/topics/drmq-results.$topic/usage"
        grep -q 2592000000 "$reply"
        http DELETE "/topics/$topic"
        http GET "/topics/drmq-results.$topic"
        problem 404
        drmq-send "$topic" --partition 0 a b
        result_is 0 pending
        drmqctl jobs cancel "$topic" 1
        result_is 1 cancelled
}

@test "a job that expires without a worker is gone, also after a restart" {
        drmq-send "$topic" lasting
        drmq-send "$topic" --ttl 1h later
        drmq-send "$topic" --ttl 200ms brief
        result_is '2?wait=30s' gone
        receive
        stop_drmqd
        start_drmqd
        wait_until result_is 2 gone
        result_is 1 pending
        result_is 0 pending
}

@test "drmq-send --wait-result prints the output of the command, or its error" {
        run_timeout drmq-send "$topic" --wait-result --timeout 1s true
        [ "$status" -eq 4 ] || { expect 7 && says 'Job 0:0 '; }
        drmq-recv "$topic" -g g --tries 1 --exec sh >/dev/null 2>&1 3>&- &
        worker=$!
        drmq-send "$topic" --wait-result 'echo a' 'printf b' true 'printf "\0\377"' | cmp - <(printf 'a\nb\n\0\377')
        run_timeout drmq-send "$topic" --wait-result 'echo broken >&2; exit 9' 'echo b' 'head -c 1048577 /dev/zero'
        expect 3
        prints b
        says 'failed with exit status 9: broken'
        says 'is done, but its result was too large'
        result 7
        replies 200 '.state == "gone" and (.error | test("too large")) and (has("value") | not)'
        run_timeout drmq-send "$topic" --wait-result --json <<<'{"value":"echo c","dedup_id":"c","headers":{"a":"b"}}'
        prints c
        run_timeout drmq-send "$topic" --keep-result 31d x
        expect 2
}

@test "a worker with several jobs counts once, and the journal of its failure is not limited to its process" {
        drmq-send "$topic" a b c
        for name in one:1 one:1 two:2; do
                http POST "$queue/receive" -d "{\"wait_ms\":20000,\"lease_ms\":600000,\"consumer_id\":\"$name\"}"
        done
        drmqctl groups check g "$topic" --json | jq -e '.workers == 2'
        began=$(date +%s)
        http POST "$queue/nack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply"),\"delay_ms\":600000}"
        hint=$(drmqctl jobs show "$topic" 2 --json | jq -r .journal_command)
        [[ $hint =~ ^journalctl\ --since\ @([0-9]+)\ --until\ @([0-9]+)$ ]]
        ((BASH_REMATCH[1] <= $(date +%s) && BASH_REMATCH[1] > began - 600 && BASH_REMATCH[2] > began))
}

@test "another group neither replaces a result nor ends a job" {
        drmq-send "$topic" --keep-result 1h finished acked rejected
        receive
        # The topic removes a job that all its groups have finished, so the second group must exist by then.
        (
                queue=/consumer-groups/another/topics/$topic
                receive
                http POST "$queue/release" -d "{\"lease\":$lease}"
                replies 200
        )
        finish real 600000
        work_as another 'echo forged' -n 1
        result_is 0 real
        queue=/consumer-groups/another/topics/$topic
        receive
        http POST "$queue/ack" -d "{\"lease\":$lease}"
        jobs_fail work_as another 'exit 100' -n 1
        wait_until has_letter another
        result_is 1 pending
        result_is 2 pending
        work_as g true -n 1
        queue=/consumer-groups/g/topics/$topic
        receive
        http POST "$queue/ack" -d "{\"lease\":$lease}"
        result_is 2 gone
        wait_until is_cleaned_up
        result_is 0 real
        result_is 2 gone
        [ "$(all_of "drmq-results.$topic")" = real ]
}

@test "the group that the sender names decides, and by default the group workers" {
        drmqctl topics alter "$topic" --cleanup delete # the jobs must outlast the other groups
        drmq-send "$topic" --keep-result 1h --result-group named a
        drmq-send "$topic" --keep-result 1h --result-group named --json <<<'{"value":"b","headers":{"drmq-result-group":"early"}}'
        http POST "/topics/$topic/produce" -d '[{"value":"c","headers":{"drmq-keep-result-ms":"600000","drmq-result-group":"named"}}]'
        drmq-send "$topic" --keep-result 1h d
        queue=/consumer-groups/early/topics/$topic receive
        queue=/consumer-groups/early/topics/$topic finish early 600000
        replies 200
        result_is 0 pending
        queue=/consumer-groups/workers/topics/$topic receive
        queue=/consumer-groups/workers/topics/$topic finish workers 600000
        jobs_fail work_as named 'read -r job; [ "$job" != c ] || exit 100; printf named' -n 4
        work_as workers 'printf workers' -n 3
        work_as early 'printf early' -n 3
        result_is 2 dead
        drmqctl topics purge "$topic" --yes
        wait_until is_cleaned_up
        result_is 0 named
        result_is 1 named
        result_is 2 dead
        result_is 3 workers
        run_timeout drmq-send "$topic" --result-group named x
        expect 2
        run_timeout drmq-send "$topic" --wait-result --result-group 'a b' x
        expect 2
}

@test "a group that stores results decides beside an older one, unless its user may only read" {
        local reader=(-u 'peeker:the secret of peeker') peeker=/consumer-groups/peeker/topics/$topic

        add_user peeker
        drmqctl acl allow peeker read --topic "$topic"
        drmqctl acl allow peeker read --group '*'
        drmqctl topics alter "$topic" --cleanup delete
        drmq-send "$topic" --keep-result 1h a b c d
        drmq-recv "$topic" -g audit -n 1 --take 1
        queue=$peeker receive "${reader[@]}"
        queue=$peeker finish forged 600000 "${reader[@]}"
        replies 200
        grep "Results of group peeker on $topic/0 are not stored, because group audit decides" "$(drmqd_dir)/log"
        result_is 0 gone

        queue=/consumer-groups/billing/topics/$topic
        receive
        result_is 0 pending
        finish billed 600000
        jobs_fail work_as billing 'read -r job; [ "$job" != c ] || exit 100; printf billed' -n 2
        result_is 0 billed
        result_is 1 billed
        wait_until result_is 2 dead
        queue=/consumer-groups/audit/topics/$topic
        receive "${reader[@]}"
        finish forged 600000 "${reader[@]}"
        work_as late 'printf late' -n 4
        result_is 1 billed
        result_is 3 pending

        stop_drmqd
        start_drmqd
        wait_until result_is 1 billed
        work_as later 'printf later' -n 4
        work_as billing 'printf billed' -n 1
        result_is 3 billed
}

@test "a faster group does not take the results from workers, or from an older group that is at work" {
        drmqctl topics alter "$topic" --cleanup delete
        drmq-send "$topic" --keep-result 1h a b
        receive
        work_as audit 'printf audit' -n 2
        result_is 0 pending
        result_is 1 pending
        finish real 600000
        result_is 0 real
        result_is 1 pending

        topic=$topic-default
        drmqctl topics create "$topic" --partitions 1
        drmq-recv "$topic" -g workers -e
        drmq-send "$topic" --keep-result 1h a
        work_as audit 'printf audit' -n 1
        result_is 0 pending
        work_as workers 'printf real' -n 1
        result_is 0 real
}

@test "a standby has the results, and the same group decides there" {
        drmq-send "$topic" job later
        receive
        work_as another true -n 2 # first, because the topic removes a job that all its groups have finished
        finish copied 600000
        start_drmqd_as standby
        standby=unix:$(drmqd_dir standby)/socket
        timeout 60 drmq-mirror --from "drmq://$DRMQ_BROKERS" -b "$standby" --topics "$topic" --groups '*' -e
        DRMQ_BROKERS=$standby start_gateway_as other
        result_is 0 copied
        result_is 1 pending
}

@test "a new leader finds the results" {
        cluster_setup
        cluster_start 3
        start_gateway_as other
        seq 8 | sed 's/.*/&:&/' | drmq-send spread -K : --keep-result 1h --offsets >"$BATS_TEST_TMPDIR/jobs"
        timeout 60 drmq-recv spread -g g -e --exec 'printf %s "$DRMQ_PARTITION:$DRMQ_OFFSET"'
        http GET /topics/spread/partitions/0
        cluster_kill "$(jq -e .leader "$reply")"
        while read -r _ partition offset; do
                topic=spread wait_until result_is "$offset" "$partition:$offset"
        done <"$BATS_TEST_TMPDIR/jobs"
}

@test "a wait continues after a split, and after the loss of its leader" {
        cluster_setup
        cluster_start 3
        start_gateway_as other
        drmqctl topics create "$topic" --partitions 2
        drmq-send "$topic" --partition 0 --keep-result 1h a b
        drmq-send "$topic" --partition 1 --keep-result 1h --delay 1h c
        node_metrics() { for node in $(cluster_live); do drmqctl -b "$(cluster_address "$node")" metrics; done; }
        has_moved() { http GET "/topics/$topic/partitions/0" && replies 200 ".shard != $shard"; }
        for offset in 0 1; do
                receive
                start_wait "\"1:0\",\"0:$offset\""
                http GET "/topics/$topic/partitions/0"
                shard=$(jq -e .shard "$reply")
                if ((offset == 0)); then
                        drmqctl shards split "$shard" "$topic:0"
                        cluster_until 60 has_moved
                else
                        cluster_wait_leader "$shard"
                        cluster_kill "$(cluster_leader "$shard")"
                fi
                finish "result $offset" 600000
                replies 200
                end_wait
                replies 200 ".results | map(.value) == [\"result $offset\"]"
        done
}

@test "a reader cannot take over the results by creating the group workers" {
        local reader=(-u 'reader:the secret of reader') workers=/consumer-groups/workers/topics/$topic

        add_user reader
        drmqctl acl allow reader read --topic "$topic*"
        drmqctl acl allow reader read --group workers
        drmqctl topics alter "$topic" --cleanup delete
        drmq-send "$topic" --keep-result 1h finished waiting
        receive
        finish real 600000
        http POST "$workers/receive" -d '{}' "${reader[@]}"
        problem 403 'would take the results'
        drmqctl topics alter "$topic" --partitions 2
        http POST "$workers/receive" -d '{}' "${reader[@]}"
        problem 403 'would take the results'
        result_is 0 real
        result_is 1 pending

        # A writer may hand the results over, and the group can then join new partitions.
        work_as workers 'printf new' -n 2
        result_is 1 new
        drmqctl topics alter "$topic" --partitions 3
        drmq-send "$topic" --partition 2 --keep-result 1h later
        receive
        queue=$workers receive "${reader[@]}"

        # Without results, the name means nothing.
        drmq-send "$topic-plain" job
        drmq-recv "$topic-plain" -g first -n 1
        queue=$workers-plain receive "${reader[@]}"
}

@test "a worker needs no further right for a requested result, and a sender needs one to read it" {
        add_user worker
        add_user sender
        allow() { http POST "/users/$1/rules/allow" -u 'boss:the secret of boss' -d "{\"rights\":[\"$2\"],\"resource\":\"$3\",\"pattern\":\"$4\"}"; }
        add_user boss --admin
        allow worker read topic "$topic"
        allow worker read group g
        allow sender write topic "$topic"
        drmq-send "$topic" --keep-result 1h job
        receive -u 'worker:the secret of worker'
        finish forged 600000 -u 'sender:the secret of sender'
        problem 403
        finish private 600000 -u 'worker:the secret of worker'
        result 0 -u 'worker:the secret of worker'
        replies 200 '.value == "private"'
        result 0 -u 'sender:the secret of sender'
        problem 403
        allow sender read topic "drmq-results.$topic"
        result 0 -u 'sender:the secret of sender'
        replies 200 '.value == "private"'
        drmq-send "$topic" unasked
        start_wait '"0:1"' -u 'sender:the secret of sender'
        drmqctl acl revoke sender read --topic "drmq-results.$topic"
        end_wait
        replies 403
        allow sender read topic "drmq-results.$topic"
        drmq-send "$topic" --keep-result 1ms brief
        receive -u 'worker:the secret of worker'
        finish smuggled 600000 -u 'worker:the secret of worker'
        problem 403 'does not ask for a result'
        result_is 1 pending
        http POST "$queue/ack" -d "{\"lease\":$lease}" -u 'worker:the secret of worker'
        replies 200
        result_is 1 gone
        receive -u 'worker:the secret of worker'
        finish lasting 600000 -u 'worker:the secret of worker'
        replies 200
        wait_until result_is 2 gone
        http DELETE "/topics/drmq-results.$topic" -u 'worker:the secret of worker'
        problem 403
        allow worker manage topic "$topic"
        http DELETE "/topics/$topic" -u 'worker:the secret of worker'
        http GET "/topics/drmq-results.$topic" -u 'sender:the secret of sender'
        problem 404
}
