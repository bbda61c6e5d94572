#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster and upgrade.bash set them
#
# Job ids in a cluster that has nodes of two versions, and after its feature level has risen.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() { cluster_teardown; }

# unique ID PARTITION VALUE: prints the position of the job.
unique() { drmq-send q --id "$1" --until-finished --offsets --partition "$2" "$3" | cut -f 2,3 | tr '\t' :; }
take() { timeout 60 drmq-recv q -g g -e "$@"; }
is_dead() { drmqctl jobs show q "$1" --json | jq -en 'input.state == "dead"'; }
kill_job() { take --exec 'exit 100' && cluster_until 20 is_dead "$1"; }
lead() { cluster_until 20 drmqctl transfer-leader 1 --to "$1" && cluster_until 20 drmqctl transfer-leader 2 --to "$2"; }

upgrade() { # NODE
        cluster_kill "$1" TERM
        cluster_node_start "$1"
        cluster_wait_healthy 60
}

@test "an id names one unfinished job in a mixed cluster, and the new rules cover the jobs of the release" {
        old drmq-send --help | grep -q until-finished && [ "$release_level" -lt 12 ] || skip "the release has other rules"
        old cluster_start 3
        drmqctl shards add
        cluster_wait_healthy
        drmqctl topics create q --partitions 2
        [ "$(drmqctl topics describe q --json | jq '[.partitions[].shard] | unique | length')" = 2 ]
        take
        dead=$(old unique dead 0 old)
        kill_job dead

        upgrade 1
        for leaders in '1 2' '2 1' '1 1'; do
                # shellcheck disable=SC2086 # words
                lead $leaders
                for partition in 0 1; do
                        first=$(unique a $partition first)
                        [ "$(old unique a $((1 - partition)) again)" = "$first" ]
                        [ "$(unique a $((1 - partition)) again)" = "$first" ]
                        [ "$(take)" = first ]
                        old unique a $partition second
                        kill_job a
                        drmqctl dlq retry g q a
                        unique a $((1 - partition)) again
                        [ "$(take)" = second ]
                done
        done
        waiting=$(unique waiting 1 waiting)

        upgrade 2
        upgrade 3
        cluster_until 20 grep -q "All nodes support feature level $current_level" "$cluster"/[123]/log
        lead 2 3
        [ "$(unique waiting 0 again)" = "$waiting" ]
        [ "$(take)" = waiting ]
        [[ $(old unique dead 1 new) == 1:* ]]
        run -1 old drmqctl dlq retry g q
        [[ $output == *id-in-use* ]]
        run -7 old drmqctl dlq redrive g q
        [ "$(take)" = new ]
        old drmqctl dlq retry g q
        [ "$(old unique dead 1 again)" = "$dead" ]
        [ "$(take)" = old ]
}
