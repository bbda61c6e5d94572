#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Released readers never see open or aborted messages.

load upgrade

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        end_transaction KILL
        stop_drmqd "n$BATS_TEST_NUMBER"
}

# read_with_release OPTION...: prints the messages that the released drmq-recv gets from topic t, on one line.
read_with_release() {
        timeout 30 "$DRMQ_RELEASE/build/bin/drmq-recv" t "$@" >out || return
        xargs <out
}

@test "released consumers and group members see only committed messages" {
        local kinds=(--single --take=1 --ordered) kind

        start_drmqd_as "n$BATS_TEST_NUMBER"
        use_node "n$BATS_TEST_NUMBER"
        drmq-send t before
        open_transaction t
        drmq-send t behind
        [ "$(read_with_release -e)" = before ]
        for kind in "${kinds[@]}"; do
                [ "$(read_with_release -g "g${kind//=/}" "$kind" -n 1)" = before ]
                run --separate-stderr timeout 0.5 "$DRMQ_RELEASE/build/bin/drmq-recv" t -g "g${kind//=/}" "$kind"
                prints ''
        done

        end_transaction TERM
        open_transaction t
        end_transaction
        open_transaction t
        end_transaction TERM
        [ "$(read_with_release -e)" = 'before behind one two' ]
        for kind in "${kinds[@]}"; do
                [ "$(read_with_release -g "g${kind//=/}" "$kind" -n 3)" = 'behind one two' ]
                prints_nothing read_with_release -g "g${kind//=/}" "$kind" --idle 300ms
        done
}
