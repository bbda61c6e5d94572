#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Settings of the cluster: drmqctl config set and unset, and what nodes make of them beside their own configuration. Three
# nodes for the whole suite; each test takes back what it set.

load ../../lib/drmq
load ../../lib/cluster

setup_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        export DRMQ_CONFIG_PATH=$BATS_FILE_TMPDIR/etc
        mkdir "$DRMQ_CONFIG_PATH"
        cluster_setup
        cluster_start 3
}
teardown_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_teardown
}
setup() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_wait_healthy
}

shows() { # NODE KEY VALUE SOURCE
        [ "$(timeout 10 drmqctl -b "$(cluster_address "$1")" config show "$2" | cut -f 2,3)" = "$3"$'\t'"$4" ]
}
all_show() { # KEY VALUE SOURCE
        shows 1 "$@" && shows 2 "$@" && shows 3 "$@"
}
entries() {
        drmqctl log dump "$(cluster_data 1)" --shard 0 --json | jq -r '.what[]?' | grep -E '^(un)?set '
}

@test "what is set holds on every node, outlives all of them, and is the default again when it is unset" {
        run_timeout drmqctl config set topics.partitions 4
        expect 0
        silent
        prints ""
        cluster_until 10 all_show topics.partitions 4 cluster
        drmqctl topics create wide
        [ "$(drmqctl topics describe wide --json | jq '.partitions | length')" = 4 ]
        drmqctl config show topics.partitions --json |
                jq -e '. == {key: "topics.partitions", value: "4", source: "cluster", where: null, reload: true, pending: null, default: "1"}'

        for i in 1 2 3; do cluster_kill "$i" "$([ "$i" = 2 ] && echo KILL || echo TERM)"; done
        for i in 1 2 3; do cluster_node_start "$i"; done
        cluster_wait_healthy
        cluster_until 10 all_show topics.partitions 4 cluster

        run_timeout drmqctl config unset topics.partitions
        expect 0
        silent
        cluster_until 10 all_show topics.partitions 1 default
        [ "$(entries | tail -n 2)" = $'set topics.partitions to 4\nunset topics.partitions' ]
}

@test "a node's own word wins, and it is named" {
        file=$DRMQ_CONFIG_PATH/$(cluster_name 2).conf
        printf '[limits]\nidle=20s\n' >"$file"
        kill -HUP "$(cluster_pid 2)"
        cluster_until 10 shows 2 limits.idle 20s file

        run_timeout drmqctl config set limits.idle 20000ms
        expect 0
        [ -z "$stderr" ]
        run_timeout drmqctl config set limits.idle 10s
        expect 7
        says "^drmqctl: Node 2 overrides this key: it uses 20s from its own file \($file:2\)\. Remove the key there$"
        [ "$(wc -l <<<"$stderr")" = 1 ]
        cluster_until 10 shows 1 limits.idle 10s cluster
        cluster_until 10 shows 3 limits.idle 10s cluster
        shows 2 limits.idle 20s file

        # What it says no more is the cluster's again, also where the file is there still.
        printf '[limits]\nidle=\n' >"$file"
        kill -HUP "$(cluster_pid 2)"
        cluster_until 10 all_show limits.idle 10s cluster
        rm "$file"

        cluster_kill 3
        run_timeout drmqctl config set limits.idle 11s
        expect 0
        says "Node 3 is down: cannot check whether it overrides this key"
        cluster_node_start 3
        cluster_wait_healthy
        cluster_until 10 all_show limits.idle 11s cluster
        drmqctl config unset limits.idle
}

# refuses STATUS WORDS VERB...
refuses() {
        run_timeout drmqctl config "${@:3}"
        expect "$1"
        prints ""
        says "$2"
}

@test "what cannot be set is refused by name, and not logged" {
        before=$(entries | wc -l)
        refuses 1 'Cannot set log.max_age: "7 moons" is malformed for log.max_age: it takes a time from 1s to 36500d, or off \(default off\)' \
                set log.max_age '7 moons'
        refuses 1 '"0" is out of range for topics.partitions: it takes a number from 1 to 10000' set topics.partitions 0
        refuses 1 'log.segment_size cannot be set cluster-wide: set it in the configuration of each node' set log.segment_size 4M
        refuses 1 'node.log_level cannot be set cluster-wide: .*, then reload the node' set node.log_level debug
        refuses 1 'There is no key "log.maxage"; did you mean "max_age" in \[log\]\?' set log.maxage 7d
        refuses 1 'There is no key "nothing"' unset nothing
        refuses 2 "needs a value; to remove the setting, use 'drmqctl config unset'" set log.max_age ''
        refuses 2 'config set' set log.max_age
        # What is not set can be unset: it is so already.
        run_timeout drmqctl config unset log.max_age
        expect 0
        silent
        [ "$(entries | wc -l)" = "$before" ]
}
