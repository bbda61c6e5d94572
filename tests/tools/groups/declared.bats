#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2030,SC2031 # a test that changes $topic changes it only for itself
#
# A queue keeps its jobs for workers that have not joined yet.

load ../../lib/drmq
load ../../lib/access
load ../../lib/cluster
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" && drmqctl config set groups.join_grace off; }
teardown() { [ -z "${cluster:-}" ] || cluster_teardown; }

create() { drmqctl topics create "$topic" --cleanup acked "$@"; }
send() { seq 10 | drmq-send "$topic" --partitioner round-robin; }
gets() { [ "$(timeout 30 drmq-recv "$topic" -e -g "${@:2}" | wc -l)" = "$1" ]; } # COUNT GROUP [OPTION]...
shows() { drmqctl topics describe "${2:-$topic}" --json | jq -en "input | $1"; }
has_ready() { [ "$(drmqctl jobs list "$2" "$topic" --state ready | wc -l)" = "$1" ]; } # COUNT GROUP

# Returns once the leader has reserved a group for a younger queue, and deleted its job.
await_round() {
        local probe=probe-$RANDOM$RANDOM

        drmqctl topics create "$probe" --cleanup acked --with "$topic" --group probe
        drmq-send "$probe" x
        drmq-recv "$probe" -g probe -e
        wait_until shows '.messages == 0' "$probe"
}

@test "a declared group holds and lists the jobs of every partition, also of later ones" {
        create --group billing --partitions 2
        drmqctl jobs list billing "$topic" --state ready
        drmqctl topics alter "$topic" --partitions 5
        send
        gets 10 audit
        await_round
        wait_until has_ready 10 billing
        gets 10 billing
        wait_until shows '.messages == 0 and .group == "billing"'
}

@test "the jobs stay while there is no room for the declared group" {
        create
        gets 0 audit
        drmqctl topics create "$topic.probe" --cleanup acked --group audit
        drmqctl config set limits.positions 1
        drmqctl topics alter "$topic" --group billing
        send
        gets 10 audit
        topic=$topic.probe send
        topic=$topic.probe gets 10 audit
        wait_until shows '.messages == 0' "$topic.probe"
        run drmqctl jobs list billing "$topic" --state ready
        drmqctl config unset limits.positions
        expect 1
        gets 10 billing
}

@test "by default, a new queue waits for its workers after another group has read it" {
        drmqctl config unset groups.join_grace
        create
        send
        gets 10 audit
        await_round
        gets 10 billing
        drmqctl config set groups.join_grace 1s
        wait_until shows '.messages == 0'
}

@test "a new queue stops waiting before its size limit rejects jobs" {
        drmqctl config unset groups.join_grace
        create --max-partition-bytes 16K
        seq -f %01000.0f 10 | drmq-send "$topic"
        gets 10 billing
        wait_until shows '.messages == 0'
}

@test "a late group is told what it has missed, unless it starts at the end or the jobs were purged" {
        create
        send
        drmqctl topics purge "$topic" --before 3 --yes
        gets 7 audit
        wait_until shows '.messages == 0'
        run_apart drmq-recv "$topic" -g late -e
        expect 0
        says "skipped 7 messages of $topic/0 .offsets 3 to 9.: deleted before the group joined"
        drmqctl groups describe late --json | jq -e '.lost == 7'
        grep 'Group late skipped 7 messages .* before the group joined' "$(drmqd_dir)/log"
        gets 0 tail --from end
        drmqctl groups describe tail --json | jq -e '.lost == 0'
}

@test "an ordered group or a standalone consumer can use the declared name" {
        local topic mode

        for mode in ordered single; do
                topic=$mode
                create --group "$mode" --partitions 3
                gets 0 audit
                drmq-send "$topic" --partition 0 first
                gets 1 "$mode" "--$mode"
                send
                gets 11 audit
                await_round
                gets 10 "$mode" "--$mode"
                wait_until shows '.messages == 0'
                run ! drmqctl jobs list "$mode" "$topic" --state ready
        done
}

@test "the first worker gets the group's stored settings, and then owns its name" {
        drmqctl groups alter once --tries 1
        create --group once
        drmq-send "$topic" job
        run_timeout drmq-recv "$topic" -g once -e --exec 'echo >>runs; false'
        [ "$(wc -l <runs)" = 1 ]
        run_apart drmq-recv "$topic" -g once --single -e
        expect 1
}

@test "apply declares a group, export shows it, and --prune leaves it" {
        printf '[topic %s]\ncleanup = acked\ngroup = %s\n' "$topic" one >queue.conf
        drmqctl apply queue.conf
        drmqctl apply --dry-run queue.conf
        sed -i s/one/two/ queue.conf
        drmqctl apply queue.conf
        send
        has_ready 10 two
        drmqctl export >all.conf
        grep -x 'group = two' all.conf
        sed -i '/^group = /d' all.conf
        drmqctl apply --prune --dry-run all.conf
        sed -i 's/two/a+b/' queue.conf
        run_apart drmqctl apply queue.conf
        says 'queue.conf:3.*not a valid group name'
}

@test "an invalid group creates nothing, and an existing topic is left alone" {
        for name in '' 'a b' $'a\nsqs.state=1' "$(printf %0249d 0)"; do
                run_apart drmqctl topics create "$topic" --group "$name"
                says 'valid name|too long'
                run ! drmqctl topics describe "$topic"
        done
        create
        run_apart drmqctl topics create "$topic" --if-not-exists --group billing
        expect 0
        says 'does not declare group billing'
        shows '.group == null'
}

@test "declaring needs a right on the group, and deleting needs none to alter the topic" {
        # shellcheck disable=SC2034 # read by as()
        TCP=$(<"$(drmqd_dir)/address")
        add_user app
        drmqctl acl allow app write --topic "$topic"
        denied app billing drmqctl topics create "$topic" --partitions 1 --cleanup acked --group billing
        drmqctl acl allow app manage --group billing
        as app drmqctl topics create "$topic" --partitions 1 --cleanup acked --group billing
        shows '.group == "billing"'
        as app drmqctl groups delete billing "$topic" --yes
        shows '.group == null'
}

decides() { drmqctl jobs show "$topic" "${2:-0:0}" --json | jq -e ".group == \"$1\""; } # GROUP [JOB]

@test "a changed declaration takes over the results, also while the old workers go on" {
        create --group old --partitions 1
        drmq-send "$topic" --keep-result 1h first
        drmq-recv "$topic" -g old -n 1 --exec 'echo old'
        run --separate-stderr drmqctl topics alter "$topic" --group new
        expect 0
        silent
        drmq-send "$topic" --keep-result 1h second
        drmq-recv "$topic" -g old -n 1 --exec 'echo old'
        decides new 0:1
        drmq-recv "$topic" -g new -n 2 --exec 'echo new'
        drmq-recv "drmq-results.$topic" -e -f '%k %v' | grep '^0:1' | cmp - <(echo '0:1 new')
}

@test "a changed declaration warns if it does not move the decision" {
        # shellcheck disable=SC2034 # read by as()
        TCP=$(<"$(drmqd_dir)/address")
        add_user manager
        drmqctl acl allow manager manage --topic "$topic" --group '*'
        create --group old --partitions 1
        send
        run --separate-stderr as manager drmqctl topics alter "$topic" --group new
        expect 0
        says "group old still decides.*drmqctl groups delete old $topic"
        decides old

        drmqctl groups delete old "$topic" --yes
        drmqctl topics alter "$topic" --group workers
        decides workers
        printf '[topic %s]\ncleanup = acked\ngroup = newer\n' "$topic" >file.conf
        run --separate-stderr drmqctl apply file.conf
        expect 0
        says 'group workers still decides'
        decides workers
}

@test "in a cluster, the group survives a failover, and groups delete removes it from all its topics" {
        cluster_setup
        cluster_start 3 --set groups.join_grace=off
        drmqctl shards add --replicas 3
        create "$topic.other" --group billing --partitions 6
        send
        gets 10 audit
        cluster_kill "$(cluster_leader 0)"
        wait_until has_ready 10 billing
        drmqctl groups delete billing --yes
        wait_until shows '.messages == 0 and .group == null'
        shows '.group == null' "$topic.other"
        await_round
        run ! drmqctl groups describe billing
}
