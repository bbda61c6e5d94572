#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Quotas and the list of connections, as a user meets them. tests/unit/broker/test-quota.c checks the rates.

load ../lib/drmq
load ../lib/access

setup_file() {
        start_drmqd --set auth.anonymous=none --set node.io_threads=1
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
        for user in ann bob; do
                add_user "$user"
                drmqctl acl allow "$user" read,write --topic '*' --group '*'
        done
}

teardown_file() { stop_drmqd; }
teardown() {
        drmqctl quota remove ann
        drmqctl metrics | grep -q '^drmq_io_thread_connections [1-9]'
}

# has_waited QUOTA
has_waited() {
        drmqctl metrics | awk -v name="drmq_quota_delay_seconds_total{user=\"ann\",quota=\"$1\"}" '$1 == name && $2 > 0 { ok = 1 } END { exit !ok }'
}

@test "quota set, list and remove" {
        use_real_jq
        drmqctl quota set ann --produce 10M/s --connections 100
        drmqctl quota set ann --requests 500/s --consume 1K --connections none
        [ "$(drmqctl quota list --json | jq -c '[.[]]')" = '["ann",10485760,1024,500,null]' ]
        as ann drmqctl metrics | grep -q '^drmq_quota_limit{user="ann",quota="requests"} 500$'
        [ "$(as bob drmqctl metrics | grep -c 'user="ann"')" = 0 ]
        denied ann 'User ann may not' drmqctl quota remove ann
        drmqctl quota remove ann
        prints_nothing drmqctl quota list --json

        for options in "" "--produce fast" "--requests 0" "--connections 5/s"; do
                # shellcheck disable=SC2086 # several words
                run drmqctl quota set ann $options
                expect 2
        done
        run --separate-stderr drmqctl quota set nobody --requests 1
        [ "$status" -ne 0 ]
        says nobody
}

@test "a producer is slowed down for longer than its timeout, and loses nothing" {
        seq -f '%01000.0f' 1500 >"$BATS_TEST_TMPDIR/input"
        drmqctl topics create slow --partitions 1
        drmqctl quota set ann --produce 200K/s
        as ann drmq-send slow --batch 16K --timeout 4s <"$BATS_TEST_TMPDIR/input"
        has_waited produce
        drmq-recv slow -e | cmp - "$BATS_TEST_TMPDIR/input"
}

@test "a member of a group is slowed down" {
        seq -f '%01000.0f' 500 | drmq-send work --batch 16K
        drmqctl quota set ann --consume 200K/s
        [ "$(as ann drmq-recv work -g workers -n 500 | sort -u | wc -l)" = 500 ]
        has_waited consume
}

@test "connections names the user and the program, and needs the monitor role" {
        add_user watcher --monitor
        as watcher drmqctl connections watcher --json |
                jq -es 'length > 0 and all(.user == "watcher" and .protocol == "native" and .client == "drmqctl" and (.encrypted | not))'
        denied ann "User ann may not list the cluster's connections" drmqctl connections
}
