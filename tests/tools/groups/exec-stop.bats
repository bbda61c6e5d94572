#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016,SC2154 # commands expand their own variables; lib/workers sets $dir and $worker
#
# What happens to a running --exec command and its message, for each way in which a worker can end.

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() { stop_workers; }

# Runs until the test writes to $dir/go. The shell's child announces its own pid and that of the shell.
waits='sh -c "echo \$\$ $$ >\"$dir/pids\"; read -r _ <\"$dir/go\""; echo finished'

# begin COMMAND: starts a worker that allows one attempt, and waits for the command. Sets $child and $shell.
begin() {
        rm -f "$dir/pids" "$dir/go" "$dir/out"
        mkfifo "$dir/go"
        drmq-send "$topic" x
        start_worker "$topic" --tries 1 --exec "$1"
        wait_until [ -s "$dir/pids" ]
        read -r child shell <"$dir/pids"
}

is_redelivered() {
        run_timeout drmq-recv "$topic" -g g -e
        expect 0
        prints x
        prints_nothing dead value
}

@test "a stop signal to the worker or its process group lets the command finish" {
        for stop in TERM: TERM:- INT:- HUP:-; do
                begin "$waits"
                kill "-${stop%:*}" -- "${stop#*:}$worker"
                echo | timeout 10 tee "$dir/go"
                worker_exits 0
                [ "$(cat "$dir/out")" = finished ]
        done
        run_timeout drmq-recv "$topic" -g g -e
        prints ''
}

@test "SIGTERM to all processes, as from systemd, is not a failed attempt" {
        for command in "$waits" "trap 'exit 1' TERM; $waits"; do
                begin "$command"
                kill -TERM -- "$worker" "-$shell"
                worker_exits 0
                is_redelivered
        done
}

@test "nor is it if the command has ended before the signal reaches the worker" {
        begin "$waits"
        kill -TERM -- "-$shell"
        wait_until [ ! -e "/proc/$shell" ]
        kill -TERM "$worker"
        worker_exits 0
        is_redelivered
}

@test "nor if that command traps the signal and exits with 1" {
        begin "trap 'exit 1' TERM; $waits"
        kill -TERM -- "-$shell"
        timeout 10 sh -c 'while [ -e "/proc/$1" ]; do :; done; kill -TERM "$2"' - "$shell" "$worker"
        worker_exits 0
        is_redelivered
}

@test "frequent failures do not each wait for a stop signal" {
        seq 400 | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -e --tries 1 --exec false
        expect 1
}

@test "the message is held until the programs that the shell started have cleaned up" {
        cat >"$dir/job" <<'EOF'
tail -f /dev/null &
trap 'echo >"$dir/cleaning"; read -r _ <"$dir/go"; echo cleaned; exit 1' TERM
echo "$$ $PPID" >"$dir/pids"
wait
EOF
        begin 'sh "$dir/job"; echo finished'
        kill -TERM -- "$worker" "-$shell"
        wait_until [ -e "$dir/cleaning" ]
        run_timeout drmq-recv "$topic" -g g --idle 100ms
        prints ''
        echo | timeout 10 tee "$dir/go"
        worker_exits 0
        [ "$(cat "$dir/out")" = cleaned ]
        is_redelivered
}

@test "SIGTERM to the command alone is a failed attempt" {
        begin "$waits"
        kill -TERM -- "-$shell"
        has_failed() { [ "$(dead exit_status)" = 143 ]; }
        wait_until has_failed
}

@test "SIGKILL to the worker or its process group kills the command and its children" {
        for group in '' -; do
                begin "trap '' TERM HUP; $waits"
                kill -KILL -- "$group$worker"
                wait_until is_gone "$shell"
                wait_until is_gone "$child"
        done
}

@test "a worker started by nohup ignores SIGHUP" {
        drmq-send "$topic" 1 2
        run_timeout nohup drmq-recv "$topic" -g g -e --exec 'kill -HUP $PPID; cat; echo'
        expect 0
        prints $'1\n2'
}
