#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The simulator: clean runs are clean, a seed is a run to the byte, and its alarms go off. Each planted bug
# (lib/base/bug.h) is found by a focused run, from no special seed. margins.sh shows how reliably.

bats_require_minimum_version 1.5.0
load ../lib/volume

# found BUG FOCUS CHECKER...: one of these checkers stops one of the first 200 runs that have the bug. A run that
# another checker stops does not count.
found() {
        local bug=$1 focus=$2 seed=0
        shift 2

        while ((seed < 200)); do
                run -1 drmq-sim --seeds $((seed + 1))-200 --focus "$focus" --plant "$bug"
                [[ $output =~ FAILED\ checker\ ([a-z-]+):.*\;\ replay:\ drmq-sim\ --seed\ ([0-9]+)\ --focus ]]
                seed=${BASH_REMATCH[2]}
                echo "# $bug: found by checker ${BASH_REMATCH[1]} with seed $seed" >&3
                [[ " $* " != *" ${BASH_REMATCH[1]} "* ]] || return 0
        done
        return 1
}

# exercised FOCUS COUNT...: runs without a bug are clean, and go on until each of these counts has been above zero.
# Other options may follow the name in FOCUS.
exercised() {
        local options seed count seen=
        read -ra options <<<"$1"
        shift

        for ((seed = 1; seed <= 50; seed++)); do
                run -0 drmq-sim --seed "$seed" --focus "${options[@]}" --counts
                seen+=$output$'\n'
                for count; do
                        grep -Eq "^ *[1-9][0-9]* $count\$" <<<"$seen" || continue 2
                done
                return 0
        done
        echo "never counted: $count"
        return 1
}

@test "every focus is clean without a planted bug, and keeps its checkers busy" {
        local focuses focus

        focuses=$(drmq-sim --help | sed -n 's/.*--focus NAME.*: //p')
        [[ $focuses == *compaction* ]]
        for focus in $focuses; do
                # Two seeds may lack a rare case. The second run repeats them, so it hides no violation.
                drmq-sim --count "$(volume 2 30)" --focus "$focus" --every-check --quiet ||
                        drmq-sim --count 30 --focus "$focus" --every-check --quiet
        done
}

@test "a checker that has checked almost nothing fails the runs, and is named" {
        # A single node has no other replica to compare its log with.
        run -1 drmq-sim --focus elections --nodes 1 --seconds-simulated 2 --count 2 --jobs 2 --every-check --quiet
        [[ $output == *'FAILED: checker states has checked almost nothing: 0 cases in 2 runs'* ]]
        [[ $output != *'checker applied'* ]]
}

@test "planted: a checker skips its cases, which fails make check-seeds and any run of many seeds" {
        local message='FAILED: checker durable has checked almost nothing: 0 cases in'

        # The later options replace the ordinary runs by two short ones.
        printf '#!/bin/sh\nexec %q "$@" --focus crashes --count 2 --plant idle-checker\n' "$(command -v drmq-sim)" >"$BATS_TEST_TMPDIR/drmq-sim"
        chmod +x "$BATS_TEST_TMPDIR/drmq-sim"
        PATH=$BATS_TEST_TMPDIR:$PATH SIM_SEEDS=40 run "$BATS_TEST_DIRNAME/seeds.sh"
        [[ $output == *"$message 2 runs"*'not ok 1'* ]]

        run -1 drmq-sim --focus crashes --count 100 --plant idle-checker --quiet
        [[ $output == "$message 100 runs"* ]]
}

@test "every checker that can report a violation has a row in the table" {
        local name names

        names=$(cd "$BATS_TEST_DIRNAME" && cat ./*.c ./*/*.c | tr -d ' \n' | grep -Eo '(violation|object)\([^,"]+,"[a-z-]+"' | cut -d '"' -f 2 | sort -u)
        [[ $names == *acknowledged* ]]
        for name in $names; do
                grep -F "{ \"$name\"," "$BATS_TEST_DIRNAME/checkers/checker-table.c" || { echo "missing: $name"; false; }
        done
}

@test "a relaxed log.sync loses messages, and log.max_bytes deletes some" {
        run -0 drmq-sim --count 5 --focus relaxed-sync
        [[ $output =~ \ [1-9][0-9]*\ not\ synced\ yet\ and\ lost ]]
        run -0 drmq-sim --count 5 --focus size-limit
        [[ $output =~ \ [1-9][0-9]*\ gone\ by\ retention$ ]]
}

@test "scattered data is sorted under faults" {
        exercised sorting 'bytes sorted by the cleaner' 'power cut'
}

@test "topics are kept in separate packs under faults" {
        exercised compaction 'packs with a sibling when a process ended' 'bits flipped in a pack with a sibling' 'power cut'
}

@test "time retention, purges and the cleaner run under faults" {
        exercised policies 'messages deleted by time retention' 'messages purged' 'messages deleted by cleanup=acked' \
                'bytes written by the cleaner' 'bytes freed by the cleaner' 'power cut'
}

@test "compaction and the scrubber run under faults" {
        exercised compaction 'messages removed by compaction' 'tombstones dropped' 'files repaired by the scrubber' \
                'a bit flips in the log' 'power cut'
}

@test "the balancer moves replicas and replaces dead nodes under faults" {
        exercised balance 'replicas moved to even out the nodes' 'leaders moved by the balancer' \
                'replicas of dead nodes rebuilt' 'power cut'
}

@test "shards are split under faults" {
        exercised moves 'shards split' 'faults right after a step of a split' 'power cut'
}

@test "two mirrors compete, and their topics are promoted, under faults" {
        exercised mirrors 'batches mirrored' 'mirrored batches at a wrong offset' 'mirrored batches after a promotion began' 'power cut'
}

@test "power cuts leave writes only in the commit journal" {
        exercised crashes 'segments completed from the commit journal' 'power cut, and the commit journal is damaged'
}

@test "logs stream through the commit journal under faults" {
        exercised streaming 'allocations ahead of journaled writes' 'write-backs of journaled writes' \
                'segments completed from the commit journal'
}

@test "bulk writes and their readers run under faults" {
        local counts=('group commits that grew with the backlog' 'direct writes from huge pages'
                'segments that began with allocated space' 'bytes read from the buffers of group commits' 'power cut')

        exercised size-limit "${counts[@]}"
        exercised catch-up "${counts[@]}"
}

@test "backlogs are read through the row cache and in rounds under faults" {
        exercised jobs 'batches found through the row cache' 'reads shared between partitions' 'reads ahead of their fetch' 'power cut'
}

@test "schedules fire under faults" {
        exercised schedules 'occurrences of schedules' 'occurrences that followed missed ones' 'power cut'
}

@test "transactions run under faults" {
        exercised transactions 'transactions committed with offsets' 'transactions aborted' 'zombie producers fenced' \
                'producer ids replaced' 'messages removed by compaction' 'power cut'
}

@test "cold storage runs under faults" {
        exercised cold 'objects uploaded' 'ranges of objects downloaded' 'deletes in the bucket' 'outages of the bucket' \
                'puts that took effect after their timeout' 'messages purged' 'messages deleted by time retention' 'power cut'
        exercised 'transaction-races --cold' 'transactions aborted' 'ranges of objects downloaded'
        exercised 'balance --cold' 'replicas moved to even out the nodes' 'ranges of objects downloaded'
}

@test "single jobs are controlled under faults" {
        local seed outcome missing

        for ((seed = 1; seed <= 50; seed++)); do
                drmq-sim --seed "$seed" --focus job-restarts --trace >"$BATS_TEST_TMPDIR/trace"
                grep -o 'jobs: .*: [a-z]*$' "$BATS_TEST_TMPDIR/trace" >>"$BATS_TEST_TMPDIR/outcomes"
                missing=
                for outcome in duplicate cancelled running due retried already deleted; do
                        grep -q ": $outcome\$" "$BATS_TEST_TMPDIR/outcomes" || missing=$outcome
                done
                [[ $missing ]] || break
        done
        echo "never seen: $missing"
        [ -z "$missing" ]
}

@test "chains and batches run across splits and full disks" {
        exercised flow-full-disks 'shards split' 'writes without space' 'checked and 0 skipped by backup'
}

@test "the Kafka front end runs under faults" {
        exercised kafka 'Kafka batches acknowledged' 'Kafka commits acknowledged' 'power cut'
}

@test "a seed printed twice is the same to the byte, wherever memory lies and whatever is in it" {
        drmq-sim --seed 7 --seconds-simulated 10 --trace --hash >"$BATS_TEST_TMPDIR/a"
        MALLOC_PERTURB_=171 setarch -R drmq-sim --seed 7 --seconds-simulated 10 --trace --hash >"$BATS_TEST_TMPDIR/b"
        cmp "$BATS_TEST_TMPDIR/a" "$BATS_TEST_TMPDIR/b"
        [ "$(wc -l <"$BATS_TEST_TMPDIR/a")" -gt 1000 ]
        # what is not printed is hashed all the same
        drmq-sim --seed 7 --seconds-simulated 10 --hash >"$BATS_TEST_TMPDIR/b"
        cmp <(tail -n "$(wc -l <"$BATS_TEST_TMPDIR/b")" "$BATS_TEST_TMPDIR/a") "$BATS_TEST_TMPDIR/b"

        drmq-sim --seeds 20-25 --seconds-simulated 10 --hash >"$BATS_TEST_TMPDIR/a"
        MALLOC_PERTURB_=171 drmq-sim --seeds 20-25 --seconds-simulated 10 --hash >"$BATS_TEST_TMPDIR/b"
        cmp "$BATS_TEST_TMPDIR/a" "$BATS_TEST_TMPDIR/b"
        [ "$(grep -o 'hash .* lines' "$BATS_TEST_TMPDIR/a" | sort -u | wc -l)" -eq 6 ]

        drmq-sim --seed 2 --nodes 3 --seconds-simulated 10 --trace --hash >"$BATS_TEST_TMPDIR/a"
        MALLOC_PERTURB_=171 setarch -R drmq-sim --seed 2 --nodes 3 --seconds-simulated 10 --trace --hash >"$BATS_TEST_TMPDIR/b"
        cmp "$BATS_TEST_TMPDIR/a" "$BATS_TEST_TMPDIR/b"
}

@test "--disks leaves what the brokers have on theirs, and drmqctl reads it" {
        mkdir "$BATS_TEST_TMPDIR/disks"
        drmq-sim --seed 7 --nodes 3 --seconds-simulated 5 --disks "$BATS_TEST_TMPDIR/disks"
        for i in 1 2 3; do
                drmqctl log verify "$BATS_TEST_TMPDIR/disks/node$i"
                [ "$(drmqctl log dump "$BATS_TEST_TMPDIR/disks/node$i" --shard 1 | wc -l)" -gt 10 ]
        done
}

@test "a failure replays from its seed, with the same words" {
        local again

        run -1 drmq-sim --plant ack-before-fsync --focus crashes --requests-per-second 100 --count 200 --quiet
        again=$output
        # shellcheck disable=SC2086 # the replay line is a command
        run -1 ${again#*replay: }
        [ "$output" = "$again" ]
}

@test "planted: a group write is not synced" {
        found skip-fsync crashes acknowledged agree complete damage dense durable topics
}

@test "planted: the commit journal is reused before the segments are synced" {
        found journal-skip-seal crashes acknowledged agree complete damage dense durable
}

@test "planted: a damaged end of the commit journal is taken for a torn write" {
        found journal-all-torn crashes acknowledged agree complete damage dense durable
}

@test "planted: durable is reported before the sync" {
        found ack-before-fsync crashes acknowledged agree complete damage dense durable topics
}

@test "planted: with log.sync at an interval, what is not synced stays so when its time is" {
        found skip-interval relaxed-sync lost
}

@test "planted: a header names as durable what is only written" {
        found name-unsynced relaxed-sync damage
}

@test "planted: a group's being there counts as proof that what is before it was synced" {
        found trust-later relaxed-sync damage
}

@test "planted: nothing is zeroed behind a cut" {
        found skip-zeroing crashes damage running
}

@test "planted: a length is used before its checksum" {
        found trust-length torn-writes damage
}

@test "planted: the second copy of the hard state is not written" {
        found one-hardstate crashes hardstate
}

@test "planted: a revocation counts as received once it is sent" {
        found release-early ordered-groups owners
}

@test "planted: a commit is accepted from a former owner" {
        found stale-owner ordered-groups fenced
}

@test "planted: the lowest priority is leased first" {
        found lowest-first job-restarts priority
}

@test "planted: a key may exceed its limit by one" {
        found key-overrun job-restarts per-key
}

@test "planted: a key of a fair group keeps its turn" {
        found keep-turn job-restarts turns
}

@test "planted: a delayed job counts as ready" {
        found delayed-as-ready job-restarts state
}

@test "planted: a retry takes no token of the rate" {
        found free-retry job-restarts rate
}

@test "planted: a cancelled job is still retried" {
        found cancel-retries job-restarts cancelled
}

@test "planted: a checkpoint leaves ids out" {
        found forget-ids job-restarts id
}

@test "planted: a receive that shares its entry exceeds the concurrency" {
        found receive-overrun job-restarts concurrency
}

@test "planted: a receive that shares its entry starts at the lowest priority" {
        found receive-lowest job-restarts priority
}

@test "planted: a shard returns slots whose jobs are still leased" {
        found slots-overgrant slots slots
}

@test "planted: slots of the rate arrive full at another shard" {
        found slots-refill slots tokens
}

@test "the limits of a group hold while its shards are split" {
        drmq-sim --focus slots --moves --count "$(volume 2 30)" --every-check --quiet
}

@test "planted: the balancer leaves the leaders uneven, and reports nothing to do" {
        found balance-no-leaders balance leaders-even
}

@test "planted: a leader reports a full catalog that is not full" {
        found catalog-miscount cold-restarts uploaded
}

@test "planted: a retried dead letter runs beside another job of its id" {
        found retry-ignores-id flow-restarts unique
}

@test "planted: a lease that has ended stores a result" {
        found result-unclaimed flow-restarts result
}

@test "planted: each leader has its own key for a follow-up" {
        found step-new-key flow-crashes chain
}

@test "planted: a batch counts a delivered job as ended" {
        found batch-skips-leased flow-restarts batch
}

@test "planted: a cancelled job in back-off stays queued" {
        found cancel-skips-waiting flow-restarts cancel
}

@test "planted: two retries of a dead letter are in flight" {
        found retry-rivals flow-restarts retry
}

@test "planted: an occurrence and its progress are two entries" {
        found fire-apart schedules repeated skipped
}

@test "planted: a mirror's expected offset ignores the entries in flight" {
        found mirror-applied mirrors mirrored
}

@test "planted: a mirror may append after a promotion" {
        found mirror-unfenced mirrors promoted
}

@test "planted: a checkpoint leaves producers out" {
        found forget-producers restarts twice agree kafka
}

@test "planted: a replica that is behind keeps what the leader has deleted" {
        found keep-deleted small-disks fits
}

@test "planted: segments go before a checkpoint has all that they mean" {
        found drop-early size-limit damage
}

@test "planted: what is gone is not said" {
        found drop-silently size-limit damage
}

@test "planted: a node votes twice in a term" {
        found forget-vote elections leaders crash
}

@test "planted: the leader's disk alone commits" {
        found commit-early elections committed
}

@test "planted: replicas of entries of older terms are counted" {
        found count-old-term elections committed
}

@test "planted: a follower answers before it has it on disk" {
        found ack-unpersisted elections committed
}

@test "planted: a read is confirmed by the leader alone" {
        found stale-read isolation linearizable
}

@test "planted: what a replica is sent is not synced" {
        found torn-chunk catch-up damage
}

@test "planted: an append that comes again cuts what is committed" {
        found truncate-committed network crash
}

@test "planted: silence begins a campaign without asking first" {
        found skip-pre-vote isolation calm live
}

@test "planted: what is cut from the log stays in memory" {
        found forget-tail elections crash
}

@test "planted: requests are taken before the term's no-op is applied" {
        found early-leader restarts running lost agree dense
}

@test "planted: a duplicate's answer waits for nothing" {
        found duplicate-early network early agree
}

@test "planted: who had a message decides what becomes of it" {
        found stale-token groups stale again
}

@test "planted: leases end before what members said is read" {
        found expire-first pauses kept
}

@test "planted: a new leader takes what was sent for unsent" {
        found forget-delivery groups leases stale
}

@test "planted: a dead letter, and that it is one, are two entries" {
        found letter-apart groups ends forgotten
}

@test "planted: a leader applies, and hands out, what is not committed" {
        found hand-out-early elections agree logs complete applied crash
}

@test "planted: an append that was lost is not sent again" {
        found lose-append replacements live
}

@test "planted: cleanup=acked ignores the groups of other partitions" {
        found forget-reader policies deleted
}

@test "planted: messages are deleted at half of their retention" {
        found retain-half policies deleted
}

@test "planted: a tombstone supersedes nothing" {
        found skip-tombstone compaction revived
}

@test "planted: compaction visits one pack of each stretch" {
        found skip-sibling compaction revived
}

@test "planted: a message supersedes itself" {
        found compact-latest compaction latest
}

@test "planted: a commit is confirmed before its decision is logged" {
        found decide-early transaction-races atomic isolated
}

@test "planted: a transaction is opened after its end" {
        found late-open transaction-races hanging
}

@test "planted: a fetch reads the last stable offset too" {
        found stable-inclusive transaction-races isolated
}

@test "planted: an aborted value supersedes a key" {
        found aborted-supersedes transaction-races latest
}

@test "planted: data is evicted before its upload is committed" {
        found evict-early cold-restarts evicted archived listed
}

@test "planted: the sweep deletes objects of the current term" {
        found sweep-current cold-restarts listed archived restore
}

@test "planted: a parent deletes objects that its child needs" {
        run -1 drmq-sim --seeds 1-200 --focus cold-restarts --moves --plant split-deletes-cold
        [[ $output =~ FAILED\ checker\ (listed|archived|restore): ]]
}

@test "planted: a shard is split in the middle of a transaction" {
        run -1 drmq-sim --seeds 1-200 --focus transactions --moves --plant split-in-transaction
        [[ $output == *'FAILED checker '* ]]
}

@test "planted: a key is looked up only where a stale client asks" {
        found split-stale-key moves once
}

@test "planted: a failed cold read counts as deleted messages" {
        found outage-as-gap cold-restarts dense deleted
}

@test "planted: what a node remembers is not freed" {
        ASAN_OPTIONS=detect_leaks=0 found keep-chronicle crashes leak
}

@test "planted: chance comes from the machine's clock, and --twice finds it, also where it is replayed" {
        run -1 drmq-sim --count 200 --focus elections --twice --plant own-clock
        [[ $output =~ FAILED\ checker\ replay:.*\;\ replay:\ (drmq-sim\ --seed\ .*)$ ]]
        # shellcheck disable=SC2086 # the replay line is a command
        run -1 ${BASH_REMATCH[1]}
        [[ $output == 'FAILED checker replay: '* ]]
}

@test "--every-kind fails where something never went wrong, and names it" {
        run -1 drmq-sim --nodes 1 --every-kind --quiet
        [[ $output == *'FAILED: in no run there were any: a pair is cut'* ]]
        # that is why
        [ "$(grep -vc '^FAILED: in no run there were any: ' <<<"$output")" -eq 0 ]
}

@test "what is not understood is refused" {
        run -2 drmq-sim --plant no-such-bug
        [[ $output == *"--plant: no-such-bug is not valid"* ]]
        run -2 drmq-sim --focus no-such-focus
        run -2 drmq-sim --seed x
        run -2 drmq-sim --seeds 5-4
        run -2 drmq-sim --requests-per-second 0
        run -2 drmq-sim extra
}
