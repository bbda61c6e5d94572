#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --config: the keys of drmq-worker(5), and the error for each kind of mistake.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

@test "each key takes effect, and the command line overrides the file" {
        drmq-send "$topic" old
        drmq-send "$topic" -H trace=42 good bad
        printf '%s\r\n' '[worker]' "topic = $topic" group=g "command=grep good" parallelism=1 "brokers=$DRMQ_BROKERS" from=1 \
                tries=1 backoff=1ms lease=5s "to=$topic-out" keep_headers=yes stop_timeout=1s >w.conf
        DRMQ_BROKERS=unix:none run_timeout drmq-recv --config w.conf -e
        expect 1
        [ "$(all_of "$topic-out" -f '%v %h')" = 'good trace=42' ]
        wait_until all_of "dlq.g.$topic"
        [ "$(all_of "dlq.g.$topic")" = bad ]

        drmq-send "$topic-b" other
        drmq-send "$topic-c" another
        printf '%s\n' "topic=$topic-b, $topic-c" group=g command=false keep_headers=no >w.conf
        [ "$(drmq-recv --exec 'cat; echo' --config w.conf -e | sort | xargs)" = 'another other' ]
        [ "$(drmq-recv --config w.conf -g h --exec cat "$topic-b" -e)" = other ]
}

@test "a mistake gives one line that names the file, the line and the key" {
        n=0
        while IFS='|' read -r text error; do
                printf '%b\n' "$text" >w.conf
                run_timeout drmq-recv --config w.conf </dev/null
                expect 2
                says "^drmq-recv: w.conf$error"
                [ "${#stderr_lines[@]}" -eq 1 ]
                n=$((n + 1))
        done <<'END'
|: The required key topic is missing
topic=t\ncommand=true|: The required key group is missing
topic=t\ngroup=g|: The required key command is missing
topics=t|:1: Unknown key 'topics'. The keys are: topic group command parallelism
[node]|:1: Unknown section \[node\]
topic t|:1: expected \[section\] or key=value
topic=a\n\ntopic=b|:3: topic is already set in line 1
topic=t\ngroup=g\ncommand=|:3: command has no value
topic=,\ngroup=g\ncommand=true|:1: topic has no value
topic=a/b\ngroup=g\ncommand=true|:1: topic: 'a/b' is not a valid topic name
topic=t\ngroup=a:b\ncommand=true|:2: group: 'a:b' is not a valid group name
topic=t\ngroup=g\ncommand=echo 'open|:3: command is not a valid shell command
topic=t\ngroup=g\ncommand=true\nparallelism=0|:4: parallelism: '0' is not a number from 1 to
topic=t\ngroup=g\ncommand=true\nbrokers=host:port|:4: brokers: 'host:port' is not a list of addresses
topic=t\ngroup=g\ncommand=true\nstop_timeout=2h|:4: stop_timeout: '2h' is not between 1ms and 1h
topic=t\ngroup=g\ncommand=true\nkeep_headers=maybe|:4: keep_headers: 'maybe' is not yes or no
topic=t\ngroup=g\ncommand=true\nkeep_headers=yes|:4: keep_headers: .* only if the key 'to' is set
topic=t\ngroup=g\ncommand=true\nto=t|:1: topic: .* would create a loop
topic=t\ngroup=g\ncommand=true\njournal=maybe|:4: journal: 'maybe' is not yes or no
topic=t\ngroup=g\ncommand=true\nfeed=file|:4: feed: 'file' is not one of raw, line, arg
topic=t\ngroup=g\ncommand=true\nuser=u\ntoken_file=f|:5: token_file: .* together with the key 'user'
topic=t\ngroup=g\ncommand=true\npassword_file=f|:4: password_file: .* needs the key 'user'
END
        [ "$n" -eq 22 ]

        for file in missing.conf . /dev/zero; do
                run_timeout drmq-recv --config "$file"
                expect 2
                says "^drmq-recv: $file: (Cannot read the file|The file is larger)"
        done
}

@test "settings that cannot work give status 2, like a mistake in the file" {
        drmqctl topics create "$topic" --partitions 2
        drmq-send "$topic" message
        drmq-recv "$topic" --single -g standalone -e
        for settings in 'group=standalone command=true' 'group=g command=true from=1' 'group=g command=./missing' \
                "group=$(printf 'g%.0s' {1..245}) command=true"; do
                tr ' ' '\n' <<<"topic=$topic $settings" >w.conf
                run_timeout drmq-recv --config w.conf
                expect 2
        done
}

@test "checking the command does not run it" {
        printf '%s\n' "topic=$topic" group=g 'command=touch ran $(touch expanded)' >w.conf
        drmqctl topics create "$topic"
        drmq-recv --config w.conf -e
        [ "$(ls)" = w.conf ]
}

@test "outside a service, journal=yes prints as usual, and the keys for TLS never fall back to plain text" {
        drmq-send "$topic" value
        printf '%s\n' "topic=$topic" group=g 'command=echo "$1"' feed=arg journal=yes end_cancelled=yes >w.conf
        [ "$(drmq-recv --config w.conf -e)" = value ]
        for key in ca cert cert_key; do
                cat w.conf - <<<"$key=file" >tls.conf
                run_timeout drmq-recv --config tls.conf -e
                expect 2
                says 'tls://'
        done
}
