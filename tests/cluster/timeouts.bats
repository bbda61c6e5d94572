#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# --timeout of every verb of every tool, against ports that never complete a response. No daemon runs.

load ../lib/drmq

setup() { cd "$BATS_TEST_TMPDIR" || return; }

@test "every verb gives up on a port that is silent" {
        python3 "$BATS_TEST_DIRNAME/timeouts.py" silent
}

@test "every verb gives up on a port that trickles" {
        python3 "$BATS_TEST_DIRNAME/timeouts.py" trickle
}

@test "cluster join and init give up on a resolver that never answers" {
        local library
        library=$(preload bad-network)
        mkdir hosts
        mkfifo hosts/localhost # the lookup blocks when it opens this file
        printf 'drmq_%016d_%064d.%s\n' 1 2 "$(printf 'A%.0s' {1..64})" >token

        for verb in 'join localhost -' 'init --advertise localhost'; do
                # shellcheck disable=SC2086 # the verb has arguments
                run --separate-stderr timeout 15 env "LD_PRELOAD=$library" FAKE_HOSTS=hosts \
                        drmqctl cluster $verb --dir ./node --timeout 1s <token
                echo "$verb: status $status"
                [ "$status" -ne 0 ]
                [ "$status" -ne 124 ]
                says 'Cannot resolve localhost'
        done
}
