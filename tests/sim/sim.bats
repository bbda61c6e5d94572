#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The simulator: clean runs are clean, a seed is a run to the byte, and its alarms go off: each planted bug
# (lib/base/bug.h) is found by the ordinary run, from no special seed.

bats_require_minimum_version 1.5.0
load ../lib/volume

# found BUG CHECKER... — ordinary runs with the bug planted, from the first seed on, are stopped by one of these checkers
# within a minute of processor time: past that the kernel ends them.
found() {
        local bug=$1 checker
        shift

        # shellcheck disable=SC2016 # for the inner shell
        run -1 bash -c 'ulimit -t 60; exec drmq-sim --first 1 --count 1000000 --plant "$1"' - "$bug"
        [[ $output =~ FAILED\ checker\ ([a-z]+):.*\;\ replay:\ drmq-sim\ --seed\ [0-9]+\ --plant\ $bug ]]
        checker=${BASH_REMATCH[1]}
        echo "# $bug: found by checker $checker" >&3
        [[ " $* " == *" $checker "* ]]
}

@test "runs without a planted bug are clean" {
        run -0 drmq-sim --first 1 --for "$(volume 20s 60s)"
        echo "# $output" >&3
        # log.sync at an interval, and never, are among them, and log.max_bytes: both do take something
        [[ $output =~ ^[0-9]+\ runs\ clean:\ [1-9][0-9]*\ messages\ acknowledged.*\ [1-9][0-9]*\ not\ synced\ yet\ and\ lost,\ [1-9][0-9]*\ gone\ by\ retention$ ]]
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

        run -1 drmq-sim --plant ack-before-fsync --requests-per-second 100 --for 60s --quiet
        again=$output
        # shellcheck disable=SC2086 # the replay line is a command
        run -1 ${again#*replay: }
        [ "$output" = "$again" ]
}

@test "planted: a group write is not synced" {
        found skip-fsync acknowledged agree complete damage dense durable topics
}

@test "planted: durable is reported before the sync" {
        found ack-before-fsync acknowledged agree complete damage dense durable topics
}

@test "planted: with log.sync at an interval, what is not synced stays so when its time is" {
        found skip-interval lost
}

@test "planted: a header names as durable what is only written" {
        found name-unsynced damage
}

@test "planted: a group's being there counts as proof that what is before it was synced" {
        found trust-later damage
}

@test "planted: nothing is zeroed behind a cut" {
        found skip-zeroing damage running
}

@test "planted: a length is used before its checksum" {
        found trust-length damage
}

@test "planted: the second copy of the hard state is not written" {
        found one-hardstate hardstate
}

@test "planted: a revocation counts as received once it is sent" {
        found release-early owners
}

@test "planted: a commit is accepted from a former owner" {
        found stale-owner fenced
}

@test "planted: a checkpoint leaves producers out" {
        found forget-producers twice agree kafka
}

@test "planted: segments go before a checkpoint has all that they mean" {
        found drop-early damage
}

@test "planted: what is gone is not said" {
        found drop-silently damage
}

@test "planted: a node votes twice in a term" {
        found forget-vote leaders crash
}

@test "planted: the leader's disk alone commits" {
        found commit-early committed
}

@test "planted: replicas of entries of older terms are counted" {
        found count-old-term committed
}

@test "planted: a follower answers before it has it on disk" {
        found ack-unpersisted committed
}

@test "planted: a read is confirmed by the leader alone" {
        found stale-read linearizable
}

@test "planted: what a replica is sent is not synced" {
        found torn-chunk damage
}

@test "planted: an append that comes again cuts what is committed" {
        found truncate-committed crash
}

@test "planted: silence begins a campaign without asking first" {
        found skip-pre-vote calm live
}

@test "planted: what is cut from the log stays in memory" {
        found forget-tail crash
}

@test "planted: requests are taken before the term's no-op is applied" {
        found early-leader running lost agree dense
}

@test "planted: a duplicate's answer waits for nothing" {
        found duplicate-early early agree
}

@test "planted: who had a message decides what becomes of it" {
        found stale-token stale again
}

@test "planted: leases end before what members said is read" {
        found expire-first kept
}

@test "planted: a new leader takes what was sent for unsent" {
        found forget-delivery leases stale
}

@test "planted: a dead letter, and that it is one, are two entries" {
        found letter-apart ends forgotten
}

@test "planted: a leader applies, and hands out, what is not committed" {
        found hand-out-early agree logs complete applied crash
}

@test "planted: an append that was lost is not sent again" {
        found lose-append live
}

@test "planted: what a node remembers is not freed" {
        ASAN_OPTIONS=detect_leaks=0 found keep-chronicle leak
}

@test "planted: chance comes from the machine's clock, and --twice finds it, also where it is replayed" {
        run -1 drmq-sim --first 1 --for 60s --twice --plant own-clock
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
        run -2 drmq-sim --seed x
        run -2 drmq-sim --seeds 5-4
        run -2 drmq-sim --requests-per-second 0
        run -2 drmq-sim extra
}
