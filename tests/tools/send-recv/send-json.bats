#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-send --json with the JSON that other programs write, its limits, and copying between topics.
# Also the other spellings of --acks and --rate.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
cases=$BATS_TEST_DIRNAME/../../cases

setup_file() {
        start_drmqd_as other
        start_drmqd
}
teardown_file() {
        stop_drmqd other
        stop_drmqd
}
setup() { cd "$BATS_TEST_TMPDIR" || return; }

send() { run_timeout drmq-send "$topic" --json "$@"; }
is_sent() { expect 0 && silent; }
warns_once() { # PATTERN
        expect 0
        says "$1"
        [ "${#stderr_lines[@]}" -eq 1 ]
}
holds() { # FORMAT EXPECTED [TOPIC]
        diff <(all_of "${3:-$topic}" -f "$1") <(printf %s "$2")
}
repeat() { # TEXT N
        yes "$1" | head -n "$2" | tr -d '\n'
}

# Like send, with at most this much heap. A sanitizer needs more than any such limit.
send_within() { # MEGABYTES
        local limit=$(($1 * 1024))
        [[ $DRMQ_BUILD != *sanitize* ]] || limit=unlimited
        run_timeout bash -c "ulimit -d $limit && exec drmq-send $topic --json"
}

@test "a byte order mark with CRLF, an array, and pretty-printed objects" {
        for file in bom-crlf.jsonl array.json pretty.json; do
                run_timeout drmq-send "$file" --json <"$cases/$file"
                is_sent
                holds '%k=%v ' 'a=one b=two ' "$file"
        done

        send < <(cat "$cases"/{array.json,bom-crlf.jsonl,array.json,pretty.json})
        is_sent
        holds %k abababab
}

@test "numbers, objects and booleans are sent as JSON text, with all their digits" {
        send <"$cases/typed-values.jsonl"
        is_sent
        send <<<'{"key":18446744073709551617,"headers":{"ok":true},"value": [ 0.10000000000000000001, 1E+400, 19.90, "a  b" ]}'
        is_sent
        holds '%k %v %h\n' '42 {"order_id":1} retry=3
18446744073709551617 [0.10000000000000000001,1E+400,19.90,"a  b"] ok=true
'
}

@test "fields that are dropped are named in one warning" {
        send < <(cat "$cases"/plain-event.jsonl{,})
        warns_once 'Line 1: ignoring .*"sensor", "unit".*whole lines, omit --json'
        holds '%v ' '21.5 21.5 '

        send <<<'{"value":"lamp","state":"on","ts":5}'
        warns_once '"state", "ts"'
        send <<<'{"sensor":"t1"}'
        expect 1
        says 'omit --json'
}

@test "a field that asks for something either works or stops the command" {
        while IFS='|' read -r fields message; do
                # The first object has used up the warning about ignored fields.
                send <<<"{\"value\":\"a\",\"other\":1,\"id\":null,\"replace\":false} {\"value\":\"never\",$fields}"
                expect 7
                says "Line 1: .*$message"
                says 'skip=1$'
        done <<'END'
"delay":"1h"|"delay" would be ignored. Use the field "delay_ms"
"id":7|"dedup_id"
"\u0069d":7,"offset":1|"dedup_id"
"at":"09:00"|"deliver_at_ms"
"TTL":5|"ttl_ms"
"dedupId":7|"dedup_id"
"Key":"k"|Use the field "key"
"task":"t"|option --task
"keep_result":"1h"|option --keep-result
"untilFinished":true|option --until-finished
"dedup_until":"finished"|option --until-finished
"tombstone":true|option --tombstone
"replace":true|needs the field "dedup_id"
"max_wait_ms":5|needs the field "dedup_id"
"priority":10|"priority" must be one of
"priority":-1|"priority" must be one of
"priority":2.5|"priority" must be one of
"priority":"high"|"priority" must be one of
"priority":"\ud83d"|"priority" must be one of
"priority":{}|"priority" must be one of
"priority":1,"priority":2|"priority" must be one of
"timestamp":1798218000|timestamps are milliseconds.*1970
"timestamp":1798218000000000|timestamps are milliseconds.*thousands of years
END
        [ "$(all_of "$topic" | sort -u)" = a ]
}

@test "a timestamp in another unit is copied from a dump, with one warning" {
        send < <(jq -c '.offset = 0' "$cases"/seconds.jsonl{,})
        warns_once 'Line 1: timestamps are milliseconds.*1970'
        holds '%T ' '1798218000 1798218000 '
}

@test "the output of kcat -J" {
        run_timeout drmq-send t --json <"$cases/kcat-shape.jsonl"
        is_sent
        send <"$cases/kcat-shape.jsonl"
        expect 1
        says "Line 1: .*read from topic t, .*to $topic, add --ignore-topic"
        send --ignore-topic <"$cases/kcat-shape.jsonl"
        is_sent
        for name in t "$topic"; do
                holds '%v %k %h %T' 'hello k h=v 1798218000000' "$name"
        done
}

@test "an error names the line and the array element, and earlier messages are sent" {
        send <<<'[{"value":"a"},{"value":"b"},{"key":"c"}]'
        expect 7
        says 'Line 1, array element 3: the "value" field is missing'
        send <<<$'{"value":"c"}\n{"value":"cut"\n{"value":"never"}'
        expect 7
        says "Line 2: invalid JSON at line 3, byte 1: expected ',' or '}'"
        send <<<'[{"value":"d"}'
        expect 7
        says 'ends before the array is closed'
        holds %v abcd

        send < <(iconv -t UTF-16 "$cases/array.json")
        expect 1
        says 'invalid JSON.*must be JSON in UTF-8'
}

@test "common departures from JSON are named" {
        is_named() { # TEXT PATTERN
                send <<<"$1"
                expect 1
                says "$2"
        }
        is_named '{"value":{"a":-Infinity}}' 'byte 15: JSON has no NaN, Infinity'
        is_named '{"value":[1,]}' 'a comma must not follow the last item'
        is_named '// exported' 'comments are not allowed'
        is_named "{'value':1}" 'double quotes'
        is_named '{"value":"C:\Users"}' 'write a backslash as'
}

@test "each object is sent without waiting for more input" {
        local pid part n=0
        drmqctl topics create "$topic"
        mkfifo in
        timeout 30 drmq-send "$topic" --json --offsets <in >offsets 3>&- &
        pid=$!
        exec 7>in
        for part in $'{"value":"a"}\n' $'{\n "value": "b"\n}' '[{"value":"c"}' ',{"value":"d"}'; do
                printf %s "$part" >&7
                wait_within 10 has_lines offsets $((++n))
        done
        echo ']' >&7
        exec 7>&-
        wait "$pid"
        holds %v abcd
}

@test "an array is not read into memory whole" {
        local element
        element="{\"value\":\"x\",$(repeat ' ' 10000)\"key\":\"k\"},"
        send_within 48 < <(printf '[' && repeat "$element" 8000 && echo '{"value":"last"}]')
        is_sent
        [ "$(all_of "$topic" | wc -l)" = 8001 ]
}

@test "a 15 MB line of small values needs little memory" {
        send_within 96 < <(printf '{"value":"x","other":[' && repeat '{},' 5000000 && echo '{}]}')
        warns_once '"other"'
        holds %v x
}

@test "the largest message is accepted with every byte escaped, and each limit is named" {
        send < <(printf '{"value":"' && repeat '\u0001' $((8 << 20)) && echo '"}')
        is_sent
        [ "$(all_of "$topic" -f %v | wc -c)" = $((8 << 20)) ]

        send_within 192 < <(printf '{"value":"' && repeat 0123456789abcdef $((16 << 20)))
        expect 1
        says 'Line 1: exceeds the 64M limit for one JSON object'
        send < <(printf '{"value":' && repeat '[' 3000)
        expect 1
        says 'limit of 2048 levels of nesting'
        send < <(printf '{"value":"","headers":{"%s":[' "$(repeat n 1000)" && repeat 1, 9000 && echo '1]}}')
        expect 1
        says '8M limit for a message'
}

@test "a message is not sent back to where it was read while TOPIC names another" {
        seq 3 | drmq-send "$topic"
        all_of "$topic" --json >plain
        all_of "$topic" --json --dir "$(drmqd_dir)/data" --uncommitted >directory
        timeout 30 drmq-recv "$topic" --json -g g -n 3 >group
        jq -c 'del(.origin)' plain >dashboard
        for file in plain directory group dashboard; do
                run_timeout drmq-send "$topic-copy" --json <"$file"
                expect 1
                says "Line 1: .*read from topic ${topic}[ ,].*to $topic-copy, add --ignore-topic"
        done
        holds %v 123

        # A message that was sent first does not hide the mistake.
        run_timeout drmq-send "$topic-copy" --json < <(echo '{"value":"0"}' && cat plain)
        expect 7
        says 'Line 2: .*--ignore-topic'
        holds %v 123
}

@test "otherwise the topic field keeps its priority" {
        local other
        other=unix:$(drmqd_dir other)/socket
        drmq-send "$topic" x
        all_of "$topic" --json >line

        drmq-send unused --json -b "$other" <line
        [ "$(all_of "$topic" -b "$other")" = x ]
        jq -c ".topic = \"$topic-changed\"" line | drmq-send unused --json
        holds %v x "$topic-changed"
        drmq-send "$topic" --json <line
        jq -c 'del(.origin, .offset)' line | drmq-send unused --json
        holds %v xxx
}

@test "--ignore-topic copies a topic, also to one with fewer partitions" {
        drmqctl topics create "$topic" --partitions 4
        drmq-send "$topic" --partition 3 -k k -H h=v a b
        all_of "$topic" --json >lines
        run_timeout drmq-send "$topic-copy" --json --ignore-topic <lines
        is_sent
        holds '%k %v %h %T;' "$(all_of "$topic" -f '%k %v %h %T;')" "$topic-copy"
        holds %v ab

        send --ignore-topic <<<'{"partition":2,"value":"c"}'
        [ "$(all_of "$topic" --partition 2)" = c ]
        run_timeout drmq-send "$topic" --ignore-topic x
        expect 2
        says 'needs --json'
}

@test "--acks takes Kafka's numbers" {
        for acks in -1 1; do
                run_timeout drmq-send "$topic" --acks "$acks" --offsets x
                is_sent
        done
        holds %v xx
        run_timeout drmq-send "$topic" --acks 0 --offsets x
        expect 2
        says 'acks=none'
        run_timeout drmq-send "$topic" --acks 2 x
        expect 2
        says 'all, leader, none, -1, 1, 0'
}

@test "--rate takes a unit" {
        local rate times
        for rate in 100/s 6000/min 360000/h; do
                seq 11 | timeout 30 drmq-send "$topic-${rate#*/}" --rate "$rate"
                mapfile -t times < <(all_of "$topic-${rate#*/}" -f '%T\n')
                # Ten gaps of 10 ms, less the coarseness of the clock. A slow machine only adds.
                [ $((times[10] - times[0])) -ge 80 ]
        done
        run_timeout drmq-send "$topic" --rate 100/week x
        expect 2
        says 'not a rate, such as 100/s'
}
