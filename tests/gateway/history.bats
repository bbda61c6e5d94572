#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The history of runs and the ids of jobs, through the tools and HTTP.

load gateway
load ../lib/access
load ../lib/cluster
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_drmqd && drmqctl shards add && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
}
teardown() {
        [ -z "${follower:-}" ] || kill "$follower" || true
        [ -z "${cluster:-}" ] || cluster_teardown
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

own_node() {
        start_drmqd_as "$topic"
        DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
        # shellcheck disable=SC2034 # for as()
        TCP=$(cat "$(drmqd_dir "$topic")/address")
}
is() { tee /dev/stderr | jq -es "$1"; }
lists() { drmqctl jobs history "$topic" --json "${@:2}" | is "$1"; } # CONDITION [OPTION]...
work() { timeout 60 drmq-recv "$topic" -g "${group:-g}" -e --exec "$@"; }
receive() { # [LEASE_MS]
        http POST "$queue/receive" -H 'Drmq-Job-Details: 1' -d "{\"wait_ms\":20000,\"lease_ms\":${1:-600000},\"max_messages\":1000,\"consumer_id\":\"w\"}"
        leases=$(jq -c '[.messages[].lease]' "$reply")
}
settle() { http POST "$queue/$1" -d "{\"leases\":$leases${2:+,$2}}"; }
has_metric() { drmqctl metrics | grep -xE "$1"; }
has_dead() { drmqctl jobs list g "$topic" --state dead --json | is "length == $1"; }
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }

@test "each attempt of a command is recorded, also after its dead letter is retried" {
        drmq-send "$topic" --id invoice-4711 --keep-result 1h '{"task":"shop.invoice","args":["secret"]}'
        timeout 60 drmq-recv "$topic" -g g -n 2 --exec 'echo no such user >&2; exit 3' --tries 2 --backoff 10ms:10ms || true
        wait_until has_dead 1
        drmqctl jobs list g "$topic" --state dead | grep -P '\tinvoice-4711\tshop.invoice$'
        drmqctl dlq show g "$topic" --json | is '.[0] | .job == "0:0" and .id == "invoice-4711" and .task == "shop.invoice"'
        drmqctl dlq retry g "$topic" invoice-4711
        drmq-send "$topic" other
        work 'echo printed'
        for job in invoice-4711 0:0 0:1; do
                lists 'map([.job, .attempt, .outcome, .exit_status]) == [["0:1", 1, "done", null], ["0:0", 2, "dead", 3], ["0:0", 1, "failed", 3]]' "$job"
        done
        lists 'length == 4 and all(.duration_usec > 0 and .worker) and .[3].wait_usec >= 0 and (tostring | contains("secret") | not)'
        lists 'map([.id, .error]) | unique == [["invoice-4711", "no such user\n"]]' --failed --task shop.invoice --since 1h
        lists 'length == 0' --until 1h
        drmqctl tasks "$topic" --json | is 'map([.task, .runs, .failures]) | sort == [[null, 1, 0], ["shop.invoice", 3, 2]]'
        has_metric "drmq_task_runs_total.topic=\"$topic\",group=\"g\",task=\"shop.invoice\",outcome=\"dead\". 1"
}

@test "reports give the statistics, a repeated acknowledgement counts once, and a wrong clock is corrected" {
        seq 100 | drmq-send "$topic"
        receive
        replies 200 '.history and .messages[0].due_at > 0'
        for bad in '[]' "$(jq -c 'map([1, 2])' <<<"$leases")"; do
                settle ack "\"runs\":$bad"
                problem 400 '[Rr]un'
        done
        for _ in 1 2; do
                settle ack "\"runs\":$(jq -nc '[range(1; 101) | ["a \"b\"", null, 1000, . * 1000, "job:q/0:1"]]')"
                replies 200
        done
        for since in 1h 24h; do
                http GET "/tasks?topic=$topic&since=$since"
                replies 200 '(.tasks[0] | .runs == 100 and .total_ms == 5050 and .max_ms == 100 and .p50_ms > 43 and .p50_ms < 57 and .p99_ms > 86 and
                        .mean_wait_ms == null) and ([.series[].runs] | add) == 100 and ([.histogram[].count] | add) == 100'
        done
        http GET "/topics/$topic/jobs/history?min_duration_ms=99&since=10min"
        replies 200 '[.runs[] | .duration_ms, .origin] == [100, "job:q/0:1", 99, "job:q/0:1"]'
        for bad in since=5 outcome=x cursor=x failed=x; do
                http GET "/topics/$topic/jobs/history?$bad"
                problem 400 "${bad%=*}"
        done
}

@test "a worker that reports nothing or disappears leaves unknown values, and a release or a plain consumer no record" {
        drmq-send "$topic" a
        receive 1000
        receive
        settle release
        receive
        settle nack '"snooze":true,"delay_ms":1'
        receive
        timeout 60 drmq-recv "$topic" -g plain -e
        settle ack
        lists 'map(.outcome) == ["done", "snoozed", "failed"] and all(.duration_usec == null and .wait_usec == null and .worker == "w") and
                (.[2].error | contains("expired"))'
        drmqctl tasks "$topic" --json | is '.[0] | .runs == 3 and .p99_usec == null and .total_usec == null'
        http GET "/topics/$topic/jobs/find?job=0:0"
        replies 200 '.state == "done" and .attempts == 2 and .attempts_known'
        drmqctl jobs show "$topic" 0:0 --json | is '.[0] | .attempts == 2 and .attempts_known'
        drmqctl topics delete "$topic" --yes
        drmqctl topics create "$topic"
        lists 'length == 0'
}

@test "ids reach workers and lists, are found in any queue, and failures are grouped" {
        for i in 1 2 3; do drmq-send "$topic" --id "mail:n$i" '{"task":"mail"}'; done
        drmq-send "$topic" '{"task":"other"}'
        http GET '/jobs/search?id=mail:n2'
        replies 200 ".jobs == [{topic: \"$topic\", job: \"0:1\", id: \"mail:n2\", task: \"mail\"}]"
        receive
        replies 200 '[.messages[].id] == ["mail:n1", "mail:n2", "mail:n3", null] and all(.messages[]; .headers == {})'
        for leases in $(jq -c 'reverse[] | [.]' <<<"$leases"); do settle nack "\"reject\":true,\"reason\":\"no user $RANDOM\""; done
        wait_until has_dead 4
        cursor=0-0
        for _ in 1 2; do
                http GET "$queue/dead-letters?limit=2&cursor=$cursor"
                cursor=$(jq -r .next_cursor "$reply")
                jq '.dead_letters[] | "\(.task) \(.id)"' "$reply" >>names
        done
        is 'sort == ["mail mail:n1", "mail mail:n2", "mail mail:n3", "other null"]' <names
        http GET "$queue/failures"
        replies 200 '[.failures[] | .task, .count] == ["mail", 3, "other", 1] and .failures[1].jobs == ["0:3"]'
        http GET "$queue/jobs?state=dead&task=mail&id=n3&since=1h"
        replies 200 '[.jobs[].id] == ["mail:n3"]'
        http GET '/jobs/search?id=n2'
        replies 200 '[.jobs[].job] == ["0:1"]'
}

@test "a run names its batch, and an ended batch stays visible" {
        http POST "$queue/batches" -H 'Idempotency-Key: k' -d '{"jobs":[{"value":"a"}]}'
        batch=$(jq -r .batch "$reply")
        receive
        settle ack '"runs":[["t",null,null,5]],"results":[null],"follow_ups":[null]'
        http GET "/topics/$topic/batches/$batch?wait=20s"
        http GET "/topics/$topic/batches?state=ended"
        replies 200 "[.batches[] | .batch, .state] == [\"$batch\", \"succeeded\"]"
        lists ".[0].origin == \"batch:$batch\""
}

@test "pages and --follow show each run of several shards once" {
        drmqctl topics alter "$topic" --partitions 4
        drmqctl jobs history "$topic" --follow --since 1h --json >followed 3>&- &
        follower=$!
        for p in 0 1 2 3; do
                seq 700 | drmq-send "$topic" --partition "$p"
                receive
                settle ack
        done
        drmqctl jobs history "$topic" --since 1h --json | sort >listed
        jq -es 'length == 2800 and (map(.job) | unique | length) == 2800' listed
        wait_until has_lines followed 2800
        sort followed | cmp - listed
        timeout 60 drmqctl jobs history "$topic" --follow --since 1h --json | head -n 2800 | sort | cmp - listed
}

@test "a user sees the runs of only those topics and groups that it may read" {
        own_node
        for topic in hidden "$topic"; do
                drmq-send "$topic" a
                work true
                group=other work true
        done
        add_user anna
        drmqctl acl allow anna read --topic "$topic"
        drmqctl acl allow anna read --group g
        as anna drmqctl tasks --json | is "map([.topic, .group]) == [[\"$topic\", \"g\"]]"
        as anna drmqctl jobs history "$topic" --json | is 'map(.group) == ["g"]'
        run ! as anna drmqctl jobs history hidden
        run ! as anna drmqctl jobs history "$topic" --group other
}

@test "a full disk drops and counts runs, and turning the history off frees it" {
        own_node
        drmq-send "$topic" a b c
        drmqctl topics create filler --with "$topic"
        work true -n 1
        stop_drmqd "$topic"
        touch full
        LD_PRELOAD=$(preload bad-disk) own_node
        is_full() { ! seq -f '%01000g' 3000 | drmq-send filler --timeout 1s && grep 'rejects writes' <(drmqctl status 2>&1); }
        wait_until is_full
        work true -n 1
        has_metric 'drmq_history_dropped_runs 1'
        drmqctl tasks 2>&1 | grep 'runs are missing'
        lists 'map(.job) == ["0:0"]'
        drmqctl config set history.max_size off
        wait_until has_metric 'drmq_history_bytes 0'
        work true
        lists 'length == 0'
}

@test "the history survives the loss of its leader" {
        cluster_setup
        cluster_start 3
        seq 5 | drmq-send "$topic"
        work true
        drmqctl jobs history "$topic" --json | tee before | is 'length == 5'
        cluster_kill "$(cluster_leader "$(drmqctl topics describe "$topic" --json | jq '[.. | .shard? // empty][0]')")" KILL
        drmqctl jobs history "$topic" --json | diff before -
}

@test "the history of a queue can be read right after a split" {
        drmqctl topics create "$topic-stays" --with "$topic"
        drmq-send "$topic" a
        work true
        # These readers are slow, so the split can complete between two of their requests.
        for _ in 1 2 3 4 5 6; do
                ASAN_OPTIONS=detect_leaks=0 strace -o /dev/null -e inject=sendmsg,sendto,writev:delay_enter=20000 \
                        drmqctl tasks --json | is "any(.topic == \"$topic\")"
        done 3>&- &
        local slow=$!
        drmqctl shards split "$(drmqctl topics describe "$topic" --json | jq '[.. | .shard? // empty][0]')" "$topic"
        drmqctl tasks --json >all 3>&- &
        lists 'length == 1'
        wait $!
        is "any(.topic == \"$topic\")" <all
        wait "$slow"
}

@test "an id is found without the prefix of its task, before and after the first run" {
        drmq-send "$topic" --id shop.rare:user-9 '{"task":"shop.rare"}'
        http GET '/jobs/search?id=user-9'
        replies 200 '[.jobs[].id] == ["shop.rare:user-9"]'
        work true
        lists 'map(.id) == ["shop.rare:user-9"]' user-9
        lists 'length == 0' user-8
}

@test "a task is recognized in JSON with spaces, and a failed command names it" {
        drmq-send "$topic" "$(jq -n '{task: "resize"}')"
        work false --tries 1 2>log || true
        grep 'task resize, delivery 1' log
        lists 'map(.task) == ["resize"]'
}
