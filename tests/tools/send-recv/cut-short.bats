#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016,SC2154 # commands expand their own variables; lib/workers sets $dir and $worker
#
# Work that is cut short by a signal, an outage or a closed pipe. DRMQ_SEEDS chooses the runs of the random test.

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() {
        stop_workers
        [ ! -d "$(drmqd_dir target)" ] || stop_drmqd target KILL
}

@test "every mode of drmq-send and drmq-recv meets every fault at a random moment" {
        for seed in ${DRMQ_SEEDS:-1}; do
                mkdir "$seed"
                (cd "$seed" && "$BATS_TEST_DIRNAME/cut-short.py" "$seed" 3>&-)
        done
}

@test "Ctrl-C during drmq-send stops the script that runs it" {
        seq 100000 >file
        mkfifo offsets
        setsid env --default-signal bash -c 'drmq-send "$1" --rate 100 --offsets <file >offsets; rm file' - "$topic" 2>err 3>&- &
        worker=$!
        workers+=("$worker")
        exec 5<offsets
        read -r _ <&5
        kill -INT -- "-$worker"
        cat <&5 >/dev/null
        worker_exits 130
        grep -q "Resume at line $(($(all_of "$topic" | wc -l) + 1))," err
        [ -e file ]
}

@test "nothing is stored after a batch that the node rejects, and the place to resume at is exact" {
        drmqctl topics create "$topic" --max-message-bytes 2K
        { seq 2000 && printf '%05000d\n' 0 && seq 2002 50000; } >file
        run_timeout drmq-send "$topic" --batch 1K <file
        expect 7
        says 'Resume at line 2001, for example with --skip=2000$'
        drmq-send "$topic" --skip 2001 <file
        all_of "$topic" | cmp - <(seq 2000 && seq 2002 50000)
}

@test "--skip past the end of the input is an error" {
        run_timeout drmq-send "$topic" --skip 3 <<<$'a\nb'
        expect 2
        says 'Nothing was sent: --skip is 3, but the input has only 2 messages'
        run_timeout drmq-send "$topic" --skip 2 --atomic a
        expect 2
        drmq-send "$topic" --skip 2 a b
}

@test "bad JSON: the place to resume at is a line only if the input can be cut there" {
        run_timeout drmq-send "$topic" --json <<<$'{"value":\n1}\n\n{"value": 2}\n{"value":\n]'
        says 'Resume at line 5, for example with --skip=2$'
        run_timeout drmq-send "$topic" --json <<<$'{"value": 1} {}'
        says 'Resume at object 2, for example with --skip=1$'
        run_timeout drmq-send "$topic" --json --skip 1 <<<$'[\n{},\n{"value": 2},\n{}\n]'
        says 'Resume at object 3, for example with --skip=2$'
}

@test "after a second signal, the messages in flight count as possibly stored" {
        mkfifo input
        # With this timeout, the sender reads all of the input ahead.
        drmq-send "$topic" --offsets --timeout 1h <input >offsets 2>err 3>&- &
        worker=$!
        workers+=("$worker")
        exec 5>input
        seq 3 >&5
        wait_until has_lines offsets 3
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        seq 4 300000 >&5 # more than the pipe holds
        is_ended() { ! kill -TERM "$worker" 2>/dev/null || is_gone "$worker"; }
        wait_within 10 is_ended || true
        kill -CONT "$(cat "$(drmqd_dir)/pid")"
        worker_exits 143
        grep -E 'Resume at line 4, .* Up to [0-9]+ messages from there on may be stored already' err
}

@test "a loop that stops after three jobs leaves the others, and each run continues after the last" {
        seq 1000 | drmq-send "$topic"
        for kind in --take=1000 --single --ordered; do
                for first in 1 4; do
                        timeout 30 drmq-recv "$topic" -g "g${kind//=/}-$topic" "$kind" |
                                for _ in 1 2 3; do read -r job; echo "$job"; done | cmp - <(seq "$first" $((first + 2)))
                done
                all_of "$topic" -g "g${kind//=/}-$topic" "$kind" | cmp - <(seq 7 1000)
        done
}

@test "output that has fitted into the pipe stays leased while the reader is slow, and is released when it goes" {
        seq 10 | drmq-send "$topic"
        mkfifo pipe
        drmq-recv "$topic" -g g --lease 2s -n 10 >pipe 2>err 3>&- &
        worker=$!
        workers+=("$worker")
        exec 5<pipe
        read -r _ <&5
        run_timeout drmq-recv "$topic" -g g --idle 3s --fail-if-empty 5<&-
        expect 3
        exec 5<&-
        worker_exits 141
        all_of "$topic" -g g | cmp - <(seq 2 10)
}

@test "a program that reads only after the exit gets everything with --exec or --ack-after=write" {
        seq 10 | drmq-send "$topic"
        mkfifo pipe
        exec 5<>pipe
        for way in '--exec=cat;echo' --ack-after=write; do
                for kind in --take=3 --ordered --single; do
                        [[ $kind$way != --single--exec* ]] || continue
                        group=g${kind//=/}${way:0:5}
                        timeout 30 drmq-recv "$topic" -g "$group" "$kind" -e "$way" >pipe
                        prints_nothing all_of "$topic" -g "$group" "$kind"
                        head -n 10 <&5 | cmp - <(seq 10)
                done
        done
        run_timeout drmq-recv "$topic" --ack-after=write
        expect 2
        run_timeout drmq-recv "$topic" -g g --ack-after=never
        expect 2
}

@test "a run that waits for its reader says so once, and commands stop while the pipe is full" {
        seq 100 | drmq-send "$topic"
        mkfifo pipe full
        exec 5<>pipe 6<>full
        for kind in --take=3 --ordered --single; do
                drmq-recv "$topic" -g "g${kind//=/}" "$kind" -e >pipe 2>"err$kind" 3>&- &
                workers+=("$!")
        done
        drmq-recv "$topic" -g commands --exec 'echo >>ran; head -c 8192 /dev/zero' >full 3>&- &
        workers+=("$!")
        for kind in --take=3 --ordered --single; do
                wait_until grep -q 'Waiting for the reader of stdout.*--ack-after=write' "err$kind"
                [ "$(wc -l <"err$kind")" = 1 ]
        done
        [ "$(wc -l <ran)" -le 11 ]
        timeout 30 head -c 819200 <&6 | cmp - <(head -c 819200 /dev/zero)
}

@test "a reader that closes the pipe after the last message leaves status 0" {
        seq 3 | drmq-send "$topic"
        for kind in --take=3 --single --ordered; do
                for limit in -e -n3; do
                        run_timeout bash -c "set -o pipefail; drmq-recv $topic -g g${kind//=/}$limit $kind $limit | head -n 3"
                        expect 0
                        prints_nothing all_of "$topic" -g "g${kind//=/}$limit" "$kind"
                done
        done
}

@test "the shell acknowledges nothing that is still in its pipe" {
        seq 10 | drmq-send "$topic"
        run_timeout bash -c "set -o pipefail; printf '%s\n' 'subscribe $topic in g' 'poll 10' | drmqctl shell | read -r _"
        expect 141
        all_of "$topic" -g g | grep -x 10
}

# interrupt_blocked COMMAND...: sends SIGTERM while the command has more to print than its pipe holds.
interrupt_blocked() {
        rm -f pipe
        mkfifo pipe
        "$@" >pipe 2>err 3>&- &
        worker=$!
        workers+=("$worker")
        exec 5<pipe
        head -c 1 <&5 >/dev/null
        kill -TERM "$worker"
        cat <&5 >/dev/null
        worker_exits 143
        grep Interrupted err
}

@test "listings and backups that are interrupted end by the signal" {
        seq -f '%0100.0f' 3000 | drmq-send "dlq.g.$topic" --batch 1K
        head -c 30M /dev/urandom | base64 -w 10000 | drmq-send "$topic" --batch 1K
        interrupt_blocked drmqctl dlq show g "$topic"
        interrupt_blocked drmqctl log dump "$(drmqd_dir)/data"
        interrupt_blocked drmq-snapshot create --to -
}

@test "a mirror ends by the signal only if it was to exit at the end" {
        head -c 6M /dev/urandom | base64 -w 10000 | drmq-send "$topic"
        start_drmqd_as target --set log.segment_size=1M --set log.max_bytes=4M
        for run in '143 -e' 0; do
                read -r expected option <<<"$run"
                drmq-mirror --from "drmq://$DRMQ_BROKERS" -b "unix:$(drmqd_dir target)/socket" --topics "$topic" --groups '!*' \
                        ${option:+"$option"} 2>"err" 3>&- &
                worker=$!
                workers+=("$worker")
                wait_until grep -qE '(Mirroring|Verifying) topic' err
                kill -TERM "$worker"
                worker_exits "$expected"
                rm err
        done
}
