#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The worker of docs/examples/go-worker, with the further tasks of go-worker/faults.go.

load clients
load ../lib/go

queue=q$BATS_TEST_NUMBER

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        cp "$root"/docs/examples/go-worker/* "$BATS_TEST_DIRNAME/go-worker/faults.go" "$app"
        go vet -C "$app"
        go build -C "$app" -o worker
        start_drmqd
        start_gateway
        drmqctl groups alter workers --tries 2 --backoff 10ms
        export DRMQ_URL=$url
}
teardown_file() { stop_gateway && stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR"; }
teardown() { [ -z "${worker-}" ] || { kill -KILL "$worker" && wait "$worker"; } 2>/dev/null || true; }

start() { # OPTION...
        "$app/worker" -queue "$queue" "$@" >>worker.log 2>&1 3>&- &
        worker=$!
}

has_ended() { ! kill -0 "$worker" 2>/dev/null; }
exits_with() { # STATUS
        local status=0

        wait_until has_ended
        wait "$worker" || status=$?
        worker=
        [ "$status" = "$1" ]
}

send() { # ID TASK [ARGUMENTS]
        http POST "/topics/$queue/produce" \
                -d "{\"dedup_id\":\"$1\",\"value\":{\"task\":\"$2\",\"args\":[${3-}]},\"headers\":{\"drmq-keep-result-ms\":\"600000\"}}"
        replies 200
}

job_is() { drmqctl jobs show "$queue" "$1" --json | jq -en "input | $2" >/dev/null; } # JOB CONDITION
history_is() { drmqctl jobs history "$queue" "$1" --json | jq -es "reverse | $2" >/dev/null; } # JOB CONDITION
result_is() { [ "$(drmqctl jobs wait "$queue" "$1" --timeout 60s)" = "$2" ]; }

@test "Python and Node get the results of their tasks, and the history has the runs" {
        queue=documents
        start
        [ "$("$python" "$app/send.py")" = "{'words': 6}" ]
        [ "$(node "$app/send.mjs")" = '{ words: 4 }' ]
        timeout 200 "$python" - <<'PYTHON'
import drmq, pytest
app = drmq.App("documents")
count_words = app.task(name="count_words", keep_result="1h")(lambda document: None)
large = app.task(name="large", keep_result="1h")(lambda size: None)
batch = count_words.batch([{"text": "a"}, {"text": "a b"}])
assert list(batch.results()) == [{"words": 1}, {"words": 2}]
with pytest.raises(drmq.Error, match="the result has 300002 bytes"):
    large.send(300000).result(timeout=60)
PYTHON
        wait_until history_is 0:0 "[.[] | .task, .outcome, .worker, (.wait_usec, .duration_usec | type)] ==
                [\"count_words\", \"done\", \"$HOSTNAME:$worker\", \"number\", \"number\"]"
        drmqctl tasks documents --json | jq -es 'any(.task == "count_words" and .runs == 4 and .failures == 0)'
        kill "$worker"
        exits_with 0
}

@test "errors, panics and timeouts fail only their jobs, and say why" {
        send flaky flaky
        send panic explode 3
        send timeout late '"never"'
        send permanent count_words '{"text":""}'
        send misspelled count_words '{"txt":"a"}'
        send surplus count_words 1,2
        send unknown newer
        drmq-send "$queue" --id plain 'no JSON'
        start
        while read -r id attempts pattern; do
                wait_until job_is "$id" '.state == "dead"'
                job_is "$id" ".attempts == $attempts and (.error | test(\"$pattern\"))"
        done <<'TABLE'
panic       2  ^panic: runtime error: index out of range .3.*\\n  at main.explode .*faults.go:
timeout     2  ^the task has timed out after 100ms
permanent   1  ^the document is empty$
misspelled  2  ^invalid argument: .*txt
surplus     2  takes one argument, and got 2
plain       1  ^the message is not a task$
TABLE
        result_is flaky 2
        wait_until history_is flaky '[.[] | .outcome, .error] == ["failed", "bad bytes?", "done", null]'
        wait_until history_is timeout '[.[].outcome] == ["failed", "dead"] and all(.task == "late" and .duration_usec >= 100000)'
        drmqctl dlq errors workers "$queue" --task explode --json | jq -en 'input.place | test("main.explode")'
        wait_until grep -q 'unknown task "newer"' worker.log
        wait_until job_is unknown '.state != "running"'
        job_is unknown '.attempts == 0 and .state != "dead"'
}

@test "the pool runs jobs at once, renews their leases, and stops a cancelled one" {
        local lease=$((1500 * ${DRMQ_TIME_FACTOR:-1}))

        for id in a b c; do send "$id" gate "\"$id\""; done
        start -concurrency 2 -lease "${lease}ms"
        wait_until test -e a.1 -a -e b.1
        # This lease is as long as theirs and begins later, so theirs have been renewed once it has ended.
        http POST "/topics/$queue.clock/produce" -d '{"value":1}'
        for attempt in 1 2; do
                http POST "/consumer-groups/workers/topics/$queue.clock/receive" -d "{\"lease_ms\":$lease,\"wait_ms\":35000}"
                replies 200 ".messages[0].attempt == $attempt"
        done
        job_is a '.state == "running" and .attempts == 1'
        [ ! -e c.1 ]

        drmqctl jobs cancel "$queue" b
        wait_until test -e c.1
        job_is b '.state == "cancelled" and .attempts == 1'
        history_is b 'length == 1 and .[0].task == "gate" and .[0].error == "the job was cancelled"'
        touch {a,c}.open
        result_is a '"a"'
        result_is c '"c"'
        history_is a 'length == 1'
}

@test "a worker counts once, whatever its concurrency" {
        has_workers() { drmqctl groups list --json | jq -se --arg topic "$queue" "any(.topic == \$topic and .members $1)"; }

        send a gate '"a"'
        start -concurrency 8
        wait_until test -e a.1
        for _ in {1..10}; do has_workers '== 1'; done
}

@test "a stop lets jobs finish, and returns the others without using an attempt" {
        send quick gate '"quick"'
        start -stop-timeout 1h
        wait_until test -e quick.1
        kill "$worker"
        touch quick.open
        exits_with 0
        job_is quick '.state == "done"'

        send slow gate '"slow"'
        start -stop-timeout 10ms
        wait_until test -e slow.1
        kill -INT "$worker"
        exits_with 0
        job_is slow '.state == "ready" and .attempts == 0'
}

@test "a job runs again after its worker was killed, and its result outlasts a restart of the gateway" {
        send a gate '"a"'
        start -lease 1s
        wait_until test -e a.1
        kill -KILL "$worker"
        exits_with 137
        start -lease 10m
        wait_until test -e a.2
        stop_gateway
        touch a.open
        wait_until grep -q 'Cannot receive jobs, and will try again' worker.log
        start_gateway --listen "${url#http://}"
        result_is a '"a"'
}

@test "the worker exits if a task ignores its timeout, or if the gateway rejects it" {
        send stuck stuck
        start -concurrency 1
        exits_with 1
        job_is stuck '.attempts == 1 and (.error | test("timed out after 100ms: task stuck ignores its context"))'

        DRMQ_TOKEN=wrong start
        exits_with 1
        grep 'cannot receive jobs: status 401' worker.log
}
