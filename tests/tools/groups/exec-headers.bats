#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016,SC2154 # commands expand their own variables; lib/workers sets $dir and $worker
#
# Headers for --exec commands, and what a dead letter records about the command.

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() { stop_workers; }

work() {
        run_timeout drmq-recv "$topic" -g g -e --exec "$@"
}

@test "headers are variables and JSON, whatever their names and values" {
        headers='{"trace-id":"a b;$(c)","rep":["1","2"],"a.b":"first","A=B":"last","é":"u","":"e","none":null,'
        headers+='"old":["text","a\u0000b"],"bin":{"base64":"/w=="}}'
        drmq-send "$topic" --json <<<"{\"value\":\"x\",\"headers\":$headers}"
        work 'env | grep -a ^DRMQ_HEADER_ | LC_ALL=C sort | cat -v; printenv DRMQ_HEADERS >"$dir/json"'
        expect 0
        prints 'DRMQ_HEADER_A_B=last
DRMQ_HEADER_BIN=M-^?
DRMQ_HEADER_NONE=
DRMQ_HEADER_REP=2
DRMQ_HEADER_TRACE_ID=a b;$(c)
DRMQ_HEADER___=u'
        jq -e ". == $headers" "$dir/json"
}

@test "a command sees neither inherited headers nor those of an earlier message" {
        drmq-send "$topic" --json <<<$'{"value":"1","headers":{"a":"1"}}\n{"value":"2"}'
        DRMQ_HEADER_B=old DRMQ_HEADERS=old DRMQ_HEADERS_INCOMPLETE=1 work 'env | grep ^DRMQ_HEADER | LC_ALL=C sort'
        prints $'DRMQ_HEADERS={"a":"1"}\nDRMQ_HEADER_A=1\nDRMQ_HEADERS={}'
}

@test "headers that exceed the kernel's limits are left out, and the command is told" {
        jq -nc '({big: ("x" * 200000)}, ([range(100) | {"h\(.)": ("x" * 60000)}] | add),
                ([range(5000) | {"header-with-a-long-name-\(.)": "x"}] | add)) | {value: "v", headers: (. + {small: "s"})}' |
                drmq-send "$topic" --json
        for stack in "$(ulimit -s)" 512; do # the stack limit determines the size of the environment
                run_timeout bash -c 'ulimit -s $0; exec "$@"' "$stack" drmq-recv "$topic" -g "g$stack" -e \
                        --exec '/bin/echo "${DRMQ_HEADERS-unset} $DRMQ_HEADERS_INCOMPLETE $DRMQ_HEADER_SMALL"'
                expect 0
                prints $'unset 1 s\nunset 1 s\nunset 1 s'
        done
}

@test "--to carries headers over only with --keep-headers" {
        headers='{"rep":["1",""],"none":null,"bin":{"base64":"AP8="}}'
        drmq-send "$topic" --json <<<"{\"value\":\"x\",\"headers\":$headers}"$'\n{"value":"y"}'
        work cat --to "$topic-kept" --keep-headers
        expect 0
        all_of "$topic-kept" --json | jq -se "map(.headers) == [$headers, null]"
        run_timeout drmq-recv "$topic" -g other -e --exec cat --to "$topic-plain"
        all_of "$topic-plain" --json | jq -se 'map(.headers) == [null, null]'
        work cat --keep-headers
        expect 2
        says '--keep-headers needs --to'
}

@test "a dead letter has the exit status and the standard error of the last attempt" {
        drmq-send "$topic" 3 100 kill
        start_worker "$topic" --tries 2 --backoff 1ms -P 3 \
                --exec 'read -r v; echo "$v $DRMQ_DELIVERY" >&2; [ "$v" != kill ] || kill -9 $$; exit "$v"'
        are_dead() { [ "$(dead value | wc -l)" = 3 ]; }
        wait_until are_dead
        drmqctl dlq show g "$topic" --json | jq -se 'sort_by(.source_offset) | map([.exit_status, .stderr]) ==
                [[3, "3 2\n"], [100, "100 1\n"], [137, "kill 2\n"]]'
        grep -qx '3 1' "$dir/err"
        stop_workers
        drmqctl dlq redrive g "$topic"
        all_of "$topic" --json | jq -se 'length == 6 and all(.headers == null)'
}

@test "all standard error is passed on, and its end is recorded as whole characters" {
        drmq-send "$topic" x
        work 'yes é | head -n 200000 | tr -d "\n" >&2; printf end >&2; exit 100'
        expect 1
        # shellcheck disable=SC2154 # bats sets it
        [ "$(printf %s "$stderr" | LC_ALL=C sed -z 's/drmq-recv: Message .* dead letter\n\?//; s/drmq-recv: 1 job has failed//' | wc -c)" = 400003 ]
        drmqctl dlq show g "$topic" --json | jq -e '.stderr == "é" * 510 + "end"'
}

@test "dlq show prints no control characters from standard error" {
        drmq-send "$topic" 'a\n\033[2J\302\233b\tc\n' '\377\000z'
        work 'printf "$(cat)" >&2; exit 100'
        run_timeout drmqctl dlq show g "$topic" --table
        [[ $output == *' EXIT '*' STDERR'*' 100 '*' [2J  b c'*' 100 '*'??z '* ]]
        [ "$(dead stderr_base64)" = $'null\n/wB6' ]
}

@test "a background process of a finished command can still write to standard error" {
        mkfifo "$dir/go"
        drmq-send "$topic" 1 2
        start_worker "$topic" --exec 'read -r v; [ "$v" = 2 ] || { read -r _ <"$dir/go"; echo late >&2; } & echo "$v"'
        wait_until has_lines "$dir/out" 2
        echo | timeout 10 tee "$dir/go"
        wait_until grep -qx late "$dir/err"
}

@test "a worker whose standard error is not read keeps working" {
        mkfifo "$dir/unread"
        exec 7<>"$dir/unread"
        drmq-send "$topic" noisy quiet
        drmq-recv "$topic" -g g -P 2 --exec 'read -r v; [ "$v" = quiet ] || head -c 1000000 /dev/zero >&2; echo "$v"' \
                >"$dir/out" 2>&7 3>&- &
        workers+=($!)
        wait_until grep -qx quiet "$dir/out"
        timeout 10 head -c 1000000 <&7 | cmp - <(head -c 1000000 /dev/zero)
        wait_until grep -qx noisy "$dir/out"
}

@test "in a pipe, the value is the last column of dlq show" {
        drmq-send "$topic" job
        work 'echo why >&2; exit 100'
        [ "$(drmqctl dlq show g "$topic" | cut -f 8-)" = job ]
}

@test "background processes keep their standard error after the worker has exited" {
        # More commands than the worker itself keeps pipes for. The lock holds their background processes back.
        seq 130 | drmq-send "$topic"
        exec {lock}>"$dir/lock"
        flock "$lock"
        # The substitution ends only if nothing holds the worker's standard output open.
        out=$(timeout 20 drmq-recv "$topic" -g g -n 130 2>"$dir/err" 3>&- {lock}>&- \
                --exec '{ flock -s "$dir/lock" true; echo late >&2; echo ok >>"$dir/done"; } >/dev/null &')
        [ -z "$out" ]
        exec {lock}>&-
        wait_until has_lines "$dir/done" 130
        wait_until has_lines "$dir/err" 130
}
