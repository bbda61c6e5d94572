#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A backlog of jobs fills the disk, and then a worker starts. Each node has a small file system of its own.

load ../gateway/gateway

setup() {
        [ "$(id -u)" -eq 0 ] || skip 'needs root to mount'
        cd "$BATS_TEST_TMPDIR" || return
        cluster_setup
        settings=(--set log.segment_size=2M --set log.reserve=10M) policy=(--cleanup acked)
}

teardown() {
        kill -KILL "${worker:-}" 2>/dev/null || true
        tail -n 5 worker.log || true
        stop_gateway gateway KILL
        cluster_teardown
        for disk in "$cluster"/*/disk; do
                if mountpoint -q "$disk"; then umount -l "$disk"; fi
        done
}

cluster_data() { echo "$cluster/$1/disk/data"; }

# start_full NODES BYTES [OPTION]...: leaves about 16M for the topic "jobs", and sends jobs of that size until it is full.
start_full() {
        local node

        for node in $(seq "$1"); do
                mkdir -p "$cluster/$node/disk"
                mount -t tmpfs -o size=96M none "$cluster/$node/disk" || skip 'cannot mount'
                fallocate -l 66M "$cluster/$node/disk/filler"
        done
        cluster_start "$1" "${settings[@]}"
        drmqctl topics create jobs next --partitions 1 "${policy[@]}"
        drmq-recv jobs -g workers -e
        start_gateway
        ${before_filling:-true}
        # At the first rejections, a node returns the space that it had prepared.
        for _ in 1 2 3; do
                run ! timeout 120 drmq-send jobs --timeout 2s "${@:3}" < <(${lines_of:-yes} "\"$(printf "%0$2d" 0)\"" 3>&-)
                [[ $output == *'are rejected'* ]]
        done
        n_jobs=$(field jobs messages)
        [ -n "${before_filling:-}" ] || [ "$n_jobs" -gt $((8000000 / $2)) ]
}

field() { drmqctl topics describe "$1" --json | jq -s ".[0].$2"; }
has_messages() { [ "$(field "$1" messages)" = "$2" ]; }
group_is() { drmqctl groups describe workers --json | jq -se ".[0] | $1" >/dev/null; }
free_disks() { rm "$cluster"/*/disk/filler; }

# A Python worker, whose handler ends with that statement. It appends the attempt of each run to the file "runs".
start_worker() {
        DRMQ_URL=$url PYTHONPATH=$BATS_TEST_DIRNAME/../../clients/python:$BATS_TEST_DIRNAME/../lib python3 -B -c "
import drmq
runs, next = open('runs', 'a', buffering=1), drmq.Queue('next')
def handle(job):
    print(job.attempt, file=runs)
    $1
drmq.Queue('jobs').work(handle, lease='5s')" 2>worker.log 3>&- &
        worker=$!
}

drains() {
        wait_within 120 has_messages jobs 0
        [ "$(sort -u runs)" = 1 ]
        [ "$(wc -l <runs)" = "$n_jobs" ]
        drmq-send other --timeout 60s 'there is room again'
}

@test "jobs that keep a small result are worked off" {
        start_full 1 1000 -H drmq-keep-result-ms=3600000
        start_worker 'return 1234'
        drains
        has_messages drmq-results.jobs "$n_jobs"
}

@test "so are they in a cluster whose disks are all full" {
        start_full 3 4000 -H drmq-keep-result-ms=3600000
        start_worker 'return 1234'
        drains
        has_messages drmq-results.jobs "$n_jobs"
}

@test "jobs that chain a small job are worked off" {
        start_full 1 1000
        start_worker 'job.chain(next, 1)'
        drains
        wait_within 120 has_messages next "$n_jobs"
}

@test "a job that becomes a dead letter does not keep those after it on the disk" {
        start_full 1 4000
        start_worker "if job.id.endswith('00'): raise drmq.PermanentFailure()"
        drains
        [ "$(field dlq.workers.jobs messages)" -ge $((n_jobs / 100)) ]
}

@test "a pipeline with small outputs works a full disk off, with leases and in order" {
        for kind in --tries=1 --ordered; do
                start_full 1 60000
                [ "$kind" = --tries=1 ] || drmqctl groups delete workers --yes
                timeout 120 drmq-recv jobs -g workers "$kind" -e --exec 'wc -c' --to next
                has_messages next "$n_jobs"
                drmq-send other --timeout 60s 'there is room again'
                teardown
                rm -r "${cluster:?}"/*
        done
}

@test "if outputs are larger than their jobs, workers stop and say why, and no attempt is lost" {
        start_full 1 4000 -H drmq-keep-result-ms=3600000
        start_worker 'return job.data * 3'
        wait_within 120 group_is '.paused // "" | test("outputs are larger than")'
        wait_until grep 'disk is full' worker.log
        run -1 drmqctl status

        # The worker dies with results that it could not store.
        kill -KILL "$worker"
        wait_until group_is '.leased == 0'
        group_is '.dead == 0'
        drmq-recv jobs -g workers --idle 1s --exec 'echo >>in-vain' 2>second.log
        grep 'disk is full' second.log
        [ ! -e in-vain ]

        free_disks
        start_worker 'return 1'
        wait_within 120 has_messages jobs 0
        [ "$(sort -u runs)" = 1 ]
        has_messages drmq-results.jobs "$n_jobs"
}

@test "deleting a queue frees a full disk although its batches are running, and they fail" {
        start_batches() {
                for key in $(seq "$n_batches"); do
                        http POST /consumer-groups/workers/topics/jobs/batches -H "Idempotency-Key: $key" -d @batch.json
                        replies 200
                done
                wait_until has_messages jobs "$n_batches"
        }

        # The callbacks of six such batches do not fit into the reserve.
        jq -n '{jobs: [{value: "a"}], on_failure: {topic: "next", value: ("x" * 900000)}}' >batch.json
        for n_batches in 1 6; do
                before_filling=start_batches start_full 1 1000
                drmqctl topics delete jobs --yes
                drmq-send other --timeout 30s 'there is room again'
                wait_until has_messages next "$n_batches"
                teardown
                rm -r "${cluster:?}"/*
        done
}

# tmpfs reports small sectors. Most disks have large ones, with which an acknowledgement takes more space than its job.
use_defaults() { settings=(--set log.sector_size=4096); }
free_kib() { df -k --output=avail "$cluster/1/disk" | tail -n 1; }
never_ran_out() { ! grep 'No disk space is left' "$cluster"/*/log; }

# Takes and acknowledges one job at a time, so that no two of them share a write.
work_singly() {
        timeout 300 python3 -B "$BATS_TEST_DIRNAME/work-singly.py" "$url" "$n_jobs" >>runs
}

@test "with the default settings, a queue is worked off one job at a time" {
        use_defaults
        start_full 1 3000
        work_singly
        drains
        never_ran_out
}

@test "so it is on three nodes" {
        use_defaults
        start_full 3 3000
        work_singly
        drains
        never_ran_out
}

@test "so it is if the topic has no policy, and can then be purged" {
        use_defaults
        policy=()
        start_full 1 3000
        work_singly
        drmqctl topics purge jobs --yes
        drains
        never_ran_out
}

@test "the keys of a backlog do not use up the reserve" {
        keyed() { awk 'BEGIN { for (i = 0;; i++) print i % 500 ":" }'; }

        use_defaults
        before_filling=true lines_of=keyed start_full 1 1 --key-separator :
        timeout 300 drmq-recv jobs -g workers --per-key 1 -e | wc -l >count
        [ "$(<count)" = "$n_jobs" ]
        wait_within 120 has_messages jobs 0
        drmq-send other --timeout 60s 'there is room again'
        never_ran_out
}

@test "workers leave the last quarter of the reserve to a purge" {
        use_defaults
        policy=()
        start_full 1 3000
        # Another program leaves too little space to start the cleaner. If that runs already, the worker can finish.
        fallocate -l "$(($(free_kib) - 5000))K" "$cluster/1/disk/more"
        run work_singly
        [[ $status == 0 || $output == *'disk is full'* ]]
        never_ran_out
        drmqctl topics purge jobs --yes
        drmq-send other --timeout 60s 'there is room again'
}

# work_with_free NODES KIB: another program leaves so little of the reserve, which is 12M. One job in 50 then becomes a dead letter.
work_with_free() {
        local node lowest=999999

        use_defaults
        start_full "$1" 2000
        drmqctl groups alter workers --breaker off
        for node in $(seq "$1"); do
                fallocate -l "$(($(df -k --output=avail "$cluster/$node/disk" | tail -n 1) - $2))K" "$cluster/$node/disk/more"
        done
        # Jobs that take some time are acknowledged in small groups, which take the most space.
        start_worker "__import__('waiting').let_time_pass(0.001, 'the job is running')
    if int(job.id.split(':')[-1]) % 50 == 0: raise drmq.PermanentFailure()"
        # At the floor, the worker repeats its request for a minute before it reports anything.
        has_stopped() {
                lowest=$({ df -k --output=avail "$cluster"/*/disk | tail -n +2 && echo "$lowest"; } | sort -n | sed -n 1p)
                has_messages jobs 0 || [ -n "$(find . -name runs -not -newermt '5 seconds ago')" ]
        }
        wait_within 120 has_stopped
        echo "at least $lowest KiB were free"
        ((lowest > 1500)) # half of the floor, because the cleaner may use it
        never_ran_out
        drmqctl topics purge jobs --yes
        # The other program has taken so much that even an empty queue may leave little more than the reserve.
        has_freed() { (($(df -k --output=avail "$cluster"/*/disk | tail -n +2 | sort -n | tail -n 1) > 12000)); }
        wait_until has_freed
}

@test "whatever is free at their start, workers leave room for a purge" {
        for kib in 5400 3500; do
                work_with_free 1 "$kib"
                teardown
                rm -r "${cluster:?}"/* runs
        done
}

@test "so they do on three nodes" {
        work_with_free 3 5400
}

@test "a shell worker says that a full disk keeps it from continuing or joining" {
        is_explained() { grep -q "Waiting for room to take or acknowledge messages: a node's disk is full" "$1"; }

        use_defaults
        policy=()
        start_full 1 3000
        mkfifo go
        drmq-recv jobs -g workers --exec 'echo >>runs; [ ! -p go ] || { cat go; rm go; }' 2>worker.log 3>&- &
        worker=$!
        wait_until test -e runs
        fallocate -l "$(($(free_kib) - 500))K" "$cluster/1/disk/more"
        : >go
        wait_until is_explained worker.log
        run ! timeout 60 drmq-recv jobs -g late --timeout 2s -e --exec true
        [[ $output == *"timed out waiting for room: a node's disk is full"* ]]
        [ "$(grep -c 'Waiting for room' <<<"$output")" = 1 ]
        run ! drmqctl --timeout 2s groups alter workers --tries 7
        [[ $output == *'the settings are stored, but may not hold everywhere yet'* ]]
        rm "$cluster/1/disk/more"
        free_disks
        n_runs=$(wc -l <runs)
        has_resumed() { [ "$(wc -l <runs)" -gt "$n_runs" ]; }
        wait_until has_resumed
}
