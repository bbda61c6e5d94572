#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Tables and failed jobs on a pseudo-terminal of a given width, and the verbs that can find a queue's group themselves.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
export LC_ALL=C.UTF-8

long=$(printf 'long-%.0s' {1..30})name
error='ValueError: the card of 山田太郎 was declined by the bank, which gave no reason for it, although it was asked twice'
traceback=$(printf '%s\n' 'Traceback (most recent call last):' '  File "/srv/shop/tasks.py", line 12, in charge' '    bank.charge(card)' '' \
        '  File "/srv/shop/bank.py", line 7, in charge' $'\traise ValueError(reason)' "$error")

# fail TOPIC GROUP N: makes dead letters of N jobs, each of which prints its own value.
fail() { jobs_fail drmq-recv "$1" -g "$2" -n "$3" --exec 'cat >&2; exit 100'; }

setup_file() {
        start_drmqd
        drmq-send mail --id invoice-4711 --key customer-17 "$traceback"
        drmq-send mail --id $'id\e[2J' --key $'\e]0;key\a' $'one\e[2J\r\n\xc2\x9b2J\x9b2J\rtwo\b\nError: \e[31mred'
        drmq-send mail --id wide "$(printf '界%.0s' {1..600})"
        fail mail workers 3
        drmq-send "$long" 1
        drmq-recv "$long" -g readers -n 1
        drmqctl schedules add nightly-report-of-all-customers "$long" --cron '0 3 1 1 *' --zone America/Argentina/Buenos_Aires
        drmq-snapshot create --name before-the-upgrade-of-the-storage
        wait_until has_letters workers mail 3
}
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR"; }

has_letters() { [ "$(drmqctl dlq list "$1" "$2" | cut -f 3)" = "$3" ]; }

# on_terminal COLUMNS COMMAND...: writes what the terminal receives to the file "screen", and checks it for control characters.
on_terminal() {
        timeout 30 script -qec "stty cols $1 rows 24 -onlcr; $(printf '%q ' "${@:2}") 2>/dev/null" /dev/null </dev/null >screen
        cat screen
        LC_ALL=C run -1 grep -aP '[\x00-\x08\x0b-\x1f\x7f]|\xc2[\x80-\x9f]|(^|[\x00-\x7f])[\x80-\x9f]' screen
}

@test "tables fit the terminal, and lose no word" {
        while read -ra words; do
                "${words[@]}" --table >whole
                for columns in 40 80 132; do
                        on_terminal "$columns" "${words[@]}"
                        [ -s screen ]
                        [ "$(wc -L <screen)" -le "$columns" ]
                        # Numbers can change between two commands.
                        tr -d ' \n' <screen >joined
                        tail -n +2 whole | grep -aoE '[a-z][a-z-]{3,}' | sort -u >words
                        while read -r word; do grep -qaF -- "$word" joined; done <words
                done
        done <<'TABLE'
drmqctl topics list
drmqctl groups list
drmqctl schedules list
drmqctl shards
drmqctl nodes
drmqctl config show
drmqctl tasks
drmqctl jobs list workers mail
drmqctl jobs history mail
drmqctl dlq errors workers mail
drmqctl dlq show workers mail --error ValueError
drmq-snapshot list
TABLE
}

@test "dlq show puts the line with the error below its row" {
        on_terminal 80 drmqctl dlq show mail
        [ "$(wc -L <screen)" -le 80 ]
        head -n 1 screen | grep -E '^DEAD-LETTERED +REASON +PARTITION +OFFSET'
        grep -A 1 -Fx '  STDERR: ValueError: the card of 山田太郎 was declined by the bank, which gave' screen |
                grep -E '^    no reason for it, although it was asked twice'
        grep -E '^    界+\.\.\.' screen

        drmqctl dlq show mail --table >whole
        on_terminal 4000 drmqctl dlq show mail
        cmp screen whole
}

@test "jobs show prints a traceback as it was, but no control characters" {
        on_terminal 80 drmqctl jobs show mail invoice-4711
        [ "$(sed -n '/^ *Error:$/,/ValueError:/p' screen | sed '1d; s/^    //')" = "$traceback" ]
        on_terminal 80 drmqctl jobs show mail 0:1
        grep -aFx '    Error:  [31mred' screen
}

@test "pipes and JSON do not depend on the terminal" {
        on_terminal 40 sh -c 'drmqctl dlq show workers mail >piped; drmqctl jobs show mail invoice-4711 >record'
        [ "$(awk -F '\t' '{ print NF }' piped | xargs)" = '8 8 8' ]
        grep -Fx "Error"$'\t'"${traceback//[$'\n\t']/ }" record
        timeout 30 script -qec 'stty cols 40; drmqctl dlq show workers mail --json --error ValueError' /dev/null </dev/null |
                jq -e --arg traceback "$traceback" '.stderr == $traceback'
}

@test "dlq and jobs need no group if the queue has only one" {
        for verb in 'jobs list' 'dlq list' 'dlq show' 'dlq errors'; do
                read -ra words <<<"$verb"
                drmqctl "${words[@]}" mail >found
                [ -s found ]
                drmqctl "${words[@]}" workers mail | cmp - found
        done

        drmq-send "$topic" a b
        run_timeout drmqctl dlq retry "$topic"
        expect 1
        says "Topic $topic has no group"
        run_timeout drmqctl dlq show missing
        expect 1
        says 'Cannot find the group of missing'

        for verb in retry redrive 'purge --yes'; do
                fail "$topic" first 2
                wait_until has_letters first "$topic" 2
                read -ra words <<<"$verb"
                drmqctl dlq "${words[@]}" "$topic"
                prints_nothing drmqctl dlq show first "$topic"
        done
        drmq-send "$topic" c
        fail "$topic" first 1
        wait_until has_letters first "$topic" 1
        drmqctl dlq delete "$topic" --since 1h --yes | grep deleted

        drmq-recv "$topic" -g second -n 1
        for verb in 'jobs list' dlq\ {show,errors,retry,delete,redrive,purge}; do
                read -ra words <<<"$verb"
                run_timeout drmqctl "${words[@]}" "$topic"
                expect 2
                says "Topic $topic has several groups, such as first and second"
        done
}

@test "jobs list shows a queue that no worker has joined" {
        drmqctl topics create "$topic" --cleanup acked --partitions 1
        drmq-send "$topic" now
        drmq-send "$topic" --delay 1h later
        [ "$(drmqctl jobs list "$topic" | cut -f 1,2 | xargs)" = '0:0 ready 0:1 delayed' ]
}

@test "a dead job without an id has its run, and a table numbers its retries" {
        drmqctl topics create "$topic" --cleanup acked --partitions 1
        drmq-send "$topic" a
        fail "$topic" workers 1
        wait_until has_letters workers "$topic" 1
        drmqctl jobs show "$topic" 0 --json | jq -e '.state == "dead" and .exit_status == 100 and .worker != null and .end_time != null'
        drmqctl dlq retry "$topic"
        fail "$topic" workers 1
        wait_until has_letters workers "$topic" 1
        [ "$(drmqctl jobs history "$topic" --table | awk '{ print $NF }' | xargs)" = 'RETRY 1 0' ]
        [ "$(drmqctl jobs history "$topic" | awk -F '\t' '{ print NF }' | xargs)" = '12 12' ]
}

@test "the help names drmq-snapshot, and a wrong noun leads to the right one" {
        drmqctl help | grep drmq-snapshot
        run_timeout drmqctl jobs retry mail 17 --yes
        expect 2
        says "use 'dlq retry' to queue dead letters again"
        run_timeout drmqctl jobs nonsense
        says 'use one of list, show'
}
