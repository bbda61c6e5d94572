#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Directories that earlier builds wrote, a version of the format each (tests/golden/make.sh): this build reads them, with
# and without a daemon, after a clean stop and after a kill.

load ../../lib/drmq

golden=$BATS_TEST_DIRNAME/../../golden

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

# all_messages VERSION [OPTION]... — as make.sh wrote them down.
all_messages() {
        local version=$1 topic
        shift
        while read -r topic _; do
                if [ "$topic" = bulk ]; then
                        drmq-recv "$topic" -e -f '%o %v\n' "$@" | sha256sum
                else
                        drmq-recv "$topic" -e --json "$@" | sed 's/,"origin":{[^{}]*}}$/}/' | sort
                fi
        done <"$golden/$version/topics"
}

# serves VERSION STATE — the daemon on that directory has all of it, goes on, and stops.
serves() {
        local version=$1 state=$2 node=$1-$2
        mkdir -p "$(drmqd_dir "$node")"
        tar -C "$(drmqd_dir "$node")" -xzf "$golden/$version/$state.tar.gz"
        start_drmqd_as "$node"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
        drmqctl status >node.status
        drmqctl topics list | cut -f 1,2 | cmp - "$golden/$version/topics"
        all_messages "$version" | cmp - <(zcat "$golden/$version/messages.json.gz")
        [ "$(drmq-recv numbers --single -g me -n 1 -f %o)" = "$(cat "$golden/$version/position")" ]
        [ ! -e "$golden/$version/group" ] ||
                [ "$(drmq-recv numbers -g workers -n 1 -f %o)" = "$(cat "$golden/$version/group")" ]
        [ ! -e "$golden/$version/setting" ] ||
                [ "$(drmqctl config show limits.requests --json | jq -r .value)" = "$(cat "$golden/$version/setting")" ]
        drmq-send numbers --offsets new | grep -q '^numbers	0	2010$'
        stop_drmqd "$node"
        drmqctl log verify "$BATS_FILE_TMPDIR/$node/data"
}

for_each() { # COMMAND...
        local version state
        for version in "$golden"/v*/; do
                for state in stopped killed; do
                        "$@" "$(basename "$version")" "$state"
                done
        done
}

reads() { # VERSION STATE
        rm -rf data
        tar -xzf "$golden/$1/$2.tar.gz"
        all_messages "$1" --dir data | cmp - <(zcat "$golden/$1/messages.json.gz")
        drmqctl log dump data >entries.txt
        [ "$(grep -c '	produce	' entries.txt)" -gt 20 ]
        grep -q 'create wide: 3 partition(s)' entries.txt
        grep -q 'me at numbers/0 700' entries.txt
}

@test "log dump reads every fixture, and no operation is newer than its cluster's feature level" {
        local archive
        for archive in "$golden"/*/stopped.tar.gz; do
                rm -rf data
                tar -xzf "$archive"
                drmqctl log dump data --json >entries
                jq -se '[.[].what[]?] as $lines | (map(.feature_level) | max) as $needed |
                        ([$lines[] | capture("^feature level (?<n>.*)").n | tonumber] | max) as $level |
                        $needed >= 1 and $needed <= ($level // $needed) and
                        all($lines[]; test("^(unknown|unreadable) operation") | not)' entries
        done
}

verifies() { # VERSION STATE
        rm -rf data
        tar -xzf "$golden/$1/$2.tar.gz"
        run_timeout drmqctl log verify data
        expect 0
        says ' 0 damaged'
}

salvages() { # VERSION STATE
        rm -rf data rescued
        tar -xzf "$golden/$1/$2.tar.gz"
        run_timeout drmqctl log salvage data --to rescued
        expect 0
        all_messages "$1" --dir rescued | cmp - <(zcat "$golden/$1/messages.json.gz")
        run_timeout drmqctl log verify rescued
        expect 0
}

@test "without a daemon all is read, and told" {
        for_each reads
}

@test "every byte is as it should be" {
        for_each verifies
}

@test "salvaged from, it is the same" {
        for_each salvages
}

@test "a daemon serves it, and goes on" {
        for_each serves
}

# The directory of tests/golden/make-store.sh.
stored_messages() { # [OPTION]...
        local topic
        for topic in kept sized jobs cut prices; do
                drmq-recv "$topic" -e -f '%t %p %o %T %k %v\n' "$@" | sort
        done | cmp - <(zcat "$golden/store/messages.gz")
}

serves_store() { # NODE
        local data
        data=$(drmqd_dir "$1")/data
        drmqctl log verify "$data"
        stored_messages --dir "$data"

        start_drmqd_as "$1"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$1/socket
        stored_messages
        drmqctl topics describe kept | grep -q forever
        drmqctl topics describe jobs | grep -q acked
        [ "$(drmq-recv jobs -g workers -n 1)" = 151 ]
        [ "$(drmqctl groups why workers jobs 0 --json | jq -r .state)" = delayed ]
        [ "$(drmq-recv cut -g inorder --ordered -n 1)" = 70 ]
        drmqctl groups describe owners --json | jq -e '[.member_list[].name] == ["c1"]'
        drmqctl topics describe prices --json | jq -e '.cleanup == "compact" and .live_messages == 3'
        stop_drmqd "$1"
        drmqctl log verify "$data"
}

@test "a directory and an archive with packs and a version 7 checkpoint are read" {
        mkdir "$(drmqd_dir stored)" "$(drmqd_dir restored)"
        tar -C "$(drmqd_dir stored)" -xzf "$golden/store/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir stored)/data" --groups >files.txt
        grep -q '	pack	.* batches ' files.txt
        grep -q '	pack	.* segment ' files.txt
        drmqctl log salvage "$(drmqd_dir stored)/data" --to rescued
        stored_messages --dir rescued
        serves_store stored

        drmq-snapshot restore "$golden/store/backup.tar.zst" --data-dir "$(drmqd_dir restored)/data"
        serves_store restored
}

@test "a store with siblings, packs of both versions and a manifest of version 3 is read" {
        local data
        data=$(drmqd_dir stretches)/data
        has_all() { for topic in stream table jobs; do drmq-recv "$topic" -e "$@"; done | cmp - <(zcat "$golden/stretches/messages.gz"); }

        mkdir "$(drmqd_dir stretches)"
        tar -C "$(drmqd_dir stretches)" -xzf "$golden/stretches/stopped.tar.gz"
        drmqctl log verify "$data"
        has_all --dir "$data"

        as_of "$data" start_drmqd_as stretches # otherwise the finished job is old enough to be removed at once
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/stretches/socket
        has_all
        has_notes() { drmqctl clean status --json | jq -e '.packs == 4 and .old_pack_bytes > 0 and .deleted_age_usec > 0'; }
        wait_until has_notes
        drmqctl clean status | awk -F '\t' 'NF != 12 || $11 == 0 || $12 == 0 { exit 1 }'
        drmqctl clean --wait
        has_all
        run ! grep -l finished "$data"/shard-1/*.pack
        stop_drmqd stretches
}

@test "a checkpoint with a rack and a shard class is read" {
        mkdir "$(drmqd_dir placed)"
        tar -C "$(drmqd_dir placed)" -xzf "$golden/placement/stopped.tar.gz"
        drmqctl log verify "$(drmqd_dir placed)/data"
        drmqctl log salvage "$(drmqd_dir placed)/data" --to rescued-placed
        drmqctl log dump rescued-placed --shard 0 | grep -q 'shard 2 is for rack-aware topics with 1 replica'

        start_drmqd_as placed --set node.rack=r1
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/placed/socket
        [ "$(drmq-recv placed -e)" = one ]
        drmqctl topics create second --replicas 1 --rack-aware
        drmqctl topics describe second --json | jq -e '.partitions[0].shard == 2'
        stop_drmqd placed
}

@test "a directory with users, rules and tokens is read" {
        mkdir "$(drmqd_dir users)"
        tar -C "$(drmqd_dir users)" -xzf "$golden/access/killed.tar.gz"
        start_drmqd_as users
        local tcp
        tcp=$(cat "$(drmqd_dir users)/address")
        [ "$(drmqctl -b "unix:$(drmqd_dir users)/socket" users list)" = $'ann\tuser\tyes\t2\t1\nbob\tmonitor\tyes\t1\t0' ]
        [ "$(drmq-recv -b "$tcp" --token-file "$golden/access/token" orders -e)" = hello ]
        drmq-send -b "$tcp" --user ann --password-file <(echo golden) orders again
        run drmq-send -b "$tcp" orders anonymous
        stop_drmqd users
        [ "$status" -eq 6 ]
}

@test "limited tokens keep their limits when they are read, salvaged, and restored from a backup" {
        mkdir "$(drmqd_dir tokens)" "$(drmqd_dir salvaged-tokens)" "$(drmqd_dir restored-tokens)"
        tar -C "$(drmqd_dir tokens)" -xzf "$golden/limited-tokens/killed.tar.gz"
        drmqctl log dump "$(drmqd_dir tokens)/data" --shard 0 | grep -q 'create a limited token of user ann'
        drmqctl log salvage "$(drmqd_dir tokens)/data" --to "$(drmqd_dir salvaged-tokens)/data"
        for node in tokens salvaged-tokens restored-tokens; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                if [ $node = tokens ]; then
                        drmq-snapshot create --to tokens.tar.zst
                        drmq-snapshot restore tokens.tar.zst --data-dir "$(drmqd_dir restored-tokens)/data"
                fi
                limits=$(drmqctl tokens list --json | jq -sr 'flatten | map(.right + " " + .topic) | sort | join(",")')
                first=$(drmq-recv --token-file "$golden/limited-tokens/read" orders -e) || true
                run drmq-recv --token-file "$golden/limited-tokens/write" orders -e
                stop_drmqd $node
                [ "$limits/$first/$status" = "read orders,write orders/hello/6" ]
        done
}

@test "evicted messages are read from their bucket, also after a salvage and a restore" {
        local node

        mkdir "$(drmqd_dir cold)" "$(drmqd_dir salvaged-cold)" "$(drmqd_dir restored-cold)"
        tar -C "$(drmqd_dir cold)" -xzf "$golden/cold/stopped.tar.gz"
        drmqctl log salvage "$(drmqd_dir cold)/data" --to "$(drmqd_dir salvaged-cold)/data"
        run_timeout drmq-snapshot create --dir "$(drmqd_dir cold)/data" --to cold.tar.zst
        expect 7
        says 'not complete by itself'
        drmq-snapshot restore cold.tar.zst --bucket "file://$(drmqd_dir cold)/bucket" --data-dir "$(drmqd_dir restored-cold)/data"
        for node in cold salvaged-cold restored-cold; do
                start_drmqd_as $node --set "cold.url=file://$(drmqd_dir cold)/bucket"
                run_timeout drmq-recv -b "unix:$(drmqd_dir $node)/socket" events -e
                stop_drmqd $node
                prints "$(seq 10 209)"
        done
}

@test "a node recognizes its own claims in its bucket, and an older copy of it does not" {
        local dir

        dir=$(drmqd_dir claims)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/cold-claims/stopped.tar.gz"
        start_drmqd_as claims --set "cold.url=file://$dir/bucket"
        run_timeout drmqctl -b "unix:$dir/socket" cold flush --wait
        stop_drmqd claims
        expect 0

        rm -r "$dir/data"
        tar -C "$dir" -xzf "$golden/cold-claims/stopped.tar.gz" data
        start_drmqd_as claims --set "cold.url=file://$dir/bucket"
        run_timeout drmqctl -b "unix:$dir/socket" cold flush --wait
        stop_drmqd claims
        says 'another copy of this cluster'
}

@test "an unfinished flush is completed" {
        local dir

        dir=$(drmqd_dir flush)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/cold-flush/killed.tar.gz"
        drmqctl log dump "$dir/data" | grep 'request a flush'
        start_drmqd_as flush --set "cold.url=file://$dir/bucket"
        is_evicted() { drmqctl -b "unix:$dir/socket" cold status --json | jq -e '.topics[0] | .local_bytes == 0 and .cold_bytes > 0'; }
        wait_until is_evicted
        run_timeout drmq-recv -b "unix:$dir/socket" events -e
        stop_drmqd flush
        prints "$(seq 0 99)"
}

@test "the objects of deleted topics wait, according to a checkpoint and to the log" {
        local dir

        dir=$(drmqd_dir deleted)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/cold-deleted/killed.tar.gz"
        drmqctl log dump "$dir/data" | grep 'let its objects wait'
        as_of "$dir/data" start_drmqd_as deleted --set "cold.url=file://$dir/bucket"
        drmqctl -b "unix:$dir/socket" cold flush --wait
        run_timeout drmq-recv -b "unix:$dir/socket" kept -e
        stop_drmqd deleted
        prints kept-message
        for name in first second; do grep -rq "$name-message" "$dir/bucket"; done
}

@test "a replica that has freed deleted messages in advance is read" {
        local dir

        dir=$(drmqd_dir pruned)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/pruned/killed.tar.gz"
        [ "$(od -An -tu4 -j8 -N4 "$dir/data/shard-1/manifest")" -eq 4 ]
        drmqctl log verify "$dir/data"
        run_timeout drmq-recv --dir "$dir/data" kept -e
        prints kept-message
}

@test "the expiry times of a checkpoint are read" {
        local dir

        dir=$(drmqd_dir expiry)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/expiry/stopped.tar.gz"
        drmqctl log dump "$dir/data" | grep 'keep expiry times'
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as expiry
        has_two() { drmqctl -b "unix:$dir/socket" groups describe g --json | jq -e '.lag == 2'; }
        wait_until has_two
        stop_drmqd expiry
}

@test "a checkpoint tells an expired job from those that have ended before their expiry" {
        local dir job

        dir=$(drmqd_dir ends)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/expiry-ends/stopped.tar.gz"
        drmqctl log dump "$dir/data" | grep 'keep the ends of expiring jobs'
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as ends
        for job in 0 1 2 3; do
                drmqctl -b "unix:$dir/socket" jobs show jobs "0:$job" --json
        done >shown
        stop_drmqd ends
        [ "$(jq -r .state shown | xargs)" = 'gone gone cancelled expired' ]
}

@test "linked objects and both forms of a published catalog are read" {
        local dir

        dir=$(drmqd_dir linked)
        mkdir "$dir" released
        tar -C released -xzf "$golden/cold-claims/stopped.tar.gz"
        drmq-snapshot restore --from-bucket "file://$PWD/released/bucket" --data-dir released/restored

        tar -C "$dir" -xzf "$golden/cold-catalog/stopped.tar.gz"
        drmqctl log dump "$dir/data" | grep 'link cold object'
        run_timeout drmq-snapshot restore --from-bucket "file://$dir/bucket" --data-dir "$dir/restored"
        expect 7
        says 'offsets 0 to 9 of events/0'
        start_drmqd_as linked --set "cold.url=file://$dir/bucket"
        run_timeout drmq-recv -b "unix:$dir/socket" events --from 10 -e
        stop_drmqd linked
        prints "$(seq 10 99)"
}

@test "a directory with a paused balancer and a pinned leader is read" {
        mkdir "$(drmqd_dir paused)"
        tar -C "$(drmqd_dir paused)" -xzf "$golden/balancing/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir paused)/data" --shard 0 | grep -q 'pin the leader of shard 1'
        start_drmqd_as paused
        run drmqctl -b "unix:$(drmqd_dir paused)/socket" balance --json
        stop_drmqd paused
        jq -e '.paused and [.notes[] | [.shard, .kind]] == [[1, "pinned"]]' <<<"$output"
}

@test "a directory with an unfinished change of replicas is read, and the change finishes" {
        mkdir "$(drmqd_dir targets)"
        tar -C "$(drmqd_dir targets)" -xzf "$golden/targets/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir targets)/data" --shard 0 | grep -q 'pending target of .*rack-aware class 1'
        start_drmqd_as targets --set node.rack=east
        run timeout 60 drmqctl -b "unix:$(drmqd_dir targets)/socket" topics alter orders --wait
        stop_drmqd targets
        [ "$status" -eq 0 ]
        drmqctl log dump "$(drmqd_dir targets)/data" --shard 0 | grep -q 'no target of'
}

@test "the settings and limits of a group are read, salvaged, and restored from a backup" {
        mkdir "$(drmqd_dir limits)" "$(drmqd_dir salvaged-limits)" "$(drmqd_dir restored-limits)"
        tar -C "$(drmqd_dir limits)" -xzf "$golden/group-limits/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir limits)/data" --shard 1 | grep -q 'settings of group workers: .*concurrency 2,'
        drmqctl log salvage "$(drmqd_dir limits)/data" --to "$(drmqd_dir salvaged-limits)/data"
        for node in limits salvaged-limits restored-limits; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                if [ $node = limits ]; then
                        drmq-snapshot create --to limits.tar.zst
                        drmq-snapshot restore limits.tar.zst --data-dir "$(drmqd_dir restored-limits)/data"
                fi
                drmq-recv jobs -g workers --no-commit --idle 500ms >taken
                drmqctl groups describe workers --json >group.json
                stop_drmqd $node
                [ "$(xargs <taken)" = "4 5" ]
                jq -e '.tries == 9 and [.settings[].value] == ["9", "1000/s", "2"]' group.json
        done
}

@test "a group's slots are read, and salvaged" {
        mkdir "$(drmqd_dir slots)" "$(drmqd_dir salvaged-slots)"
        tar -C "$(drmqd_dir slots)" -xzf "$golden/group-slots/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir slots)/data" --shard 0 | grep -q 'shard 1 uses 0 slots of group workers and wants 2'
        drmqctl log dump "$(drmqd_dir slots)/data" --shard 1 | grep -q 'group workers has 2 slots'
        drmqctl log salvage "$(drmqd_dir slots)/data" --to "$(drmqd_dir salvaged-slots)/data"
        for node in slots salvaged-slots; do
                start_drmqd_as $node
                drmq-recv -b "unix:$(drmqd_dir $node)/socket" jobs -g workers --no-commit --idle 1s >taken
                stop_drmqd $node
                [ "$(xargs <taken)" = "4 5" ]
        done
}

@test "an SQS queue keeps its redrive policy when it is read, salvaged, and restored from a backup" {
        mkdir "$(drmqd_dir queues)" "$(drmqd_dir salvaged-queues)" "$(drmqd_dir restored-queues)"
        tar -C "$(drmqd_dir queues)" -xzf "$golden/queues/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir queues)/data" --shard 1 | grep -q 'rules of the SQS queue .*lease 77000 ms, tries 1, FIFO'
        drmqctl log salvage "$(drmqd_dir queues)/data" --to "$(drmqd_dir salvaged-queues)/data"
        for node in queues salvaged-queues restored-queues; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                if [ $node = queues ]; then
                        drmq-snapshot create --to queues.tar.zst
                        drmq-snapshot restore queues.tar.zst --data-dir "$(drmqd_dir restored-queues)/data"
                fi
                drmqctl topics alter jobs.fifo --retention forever
                drmq-send jobs.fifo -k anna 1 # the messages of the fixture expire after four days
                timeout 30 drmq-recv jobs.fifo -g sqs -n 1 --exec false || true
                timeout 30 drmq-recv dead.fifo -g sqs -n 1 >taken || true
                stop_drmqd $node
                [ "$(cat taken)" = 1 ]
        done
}

@test "in a FIFO queue with exact rules, a delayed message still blocks its key" {
        mkdir "$(drmqd_dir exact)"
        tar -C "$(drmqd_dir exact)" -xzf "$golden/exact-queues/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir exact)/data" --shard 1 | grep 'tries 1, FIFO, exact'
        start_drmqd_as exact
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/exact/socket
        timeout 30 drmq-recv jobs.fifo -g sqs -n 3 >taken || true
        stop_drmqd exact
        [ "$(xargs <taken)" = '1 2 3' ]
}

@test "a FIFO queue with prompt rules keeps them" {
        mkdir "$(drmqd_dir prompt)"
        tar -C "$(drmqd_dir prompt)" -xzf "$golden/prompt-queues/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir prompt)/data" --shard 1 | grep 'tries 1, FIFO, exact, prompt'
        start_drmqd_as prompt
        DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/prompt/socket timeout 30 drmq-recv jobs.fifo -g sqs -n 3 >taken || true
        stop_drmqd prompt
        [ "$(xargs <taken)" = '1 2 3' ]
}

@test "a redrive policy keeps its owner" {
        is_denied() { drmqctl groups describe sqs --json | jq -se 'any(.why_dying // "" | test("RedrivePolicy"))'; }

        mkdir "$(drmqd_dir redrive)"
        tar -C "$(drmqd_dir redrive)" -xzf "$golden/redrive-owner/stopped.tar.gz"
        start_drmqd_as redrive
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/redrive/socket
        drmq-send work one
        jobs_fail timeout 30 drmq-recv work -g sqs --exec 'exit 100' -n 1
        wait_until is_denied
        drmqctl acl allow ann write --topic dead
        [ "$(timeout 30 drmq-recv dead -n 1)" = one ]
        stop_drmqd redrive
}

@test "an outside user's schedule and redrive policy keep its groups" {
        is_suspended() { drmqctl schedules list --json | jq -en 'input | .owner == "oidc:ann" and (.problem // "" | test("may not"))'; }

        mkdir "$(drmqd_dir outside)"
        tar -C "$(drmqd_dir outside)" -xzf "$golden/outside-owners/stopped.tar.gz"
        start_drmqd_as outside
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/outside/socket
        drmqctl users list | grep oidc:bob
        is_suspended
        # Without an audience, the node does not contact the issuer.
        drmqctl config set oidc.issuer http://localhost
        run ! is_suspended
        drmq-send work one
        jobs_fail timeout 30 drmq-recv work -g sqs --exec 'exit 100' -n 1
        [ "$(timeout 30 drmq-recv dead -n 1)" = one ]
        stop_drmqd outside
}

@test "a second issuer's user keeps its name, and its schedules know whether it has groups" {
        mkdir "$(drmqd_dir issuers)"
        tar -C "$(drmqd_dir issuers)" -xzf "$golden/issuers/stopped.tar.gz"
        start_drmqd_as issuers --set oidc2.issuer=http://localhost
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/issuers/socket
        drmqctl users list | grep oidc2:zoë
        drmqctl acl add Group:oidc2:temps deny write --topic ticks
        drmqctl schedules list --json >schedules.json
        stop_drmqd issuers
        jq -se 'length == 2 and map(select(.problem // "" | test("may not")).name) == ["unknown"]' schedules.json
}

@test "a produce entry that commits the offset of an ordered group is read, and salvaged" {
        mkdir "$(drmqd_dir rejected)" "$(drmqd_dir rescued)"
        tar -C "$(drmqd_dir rejected)" -xzf "$golden/rejected/killed.tar.gz"
        drmqctl log dump "$(drmqd_dir rejected)/data" | grep -q '	produce	.*ledger at orders/0 1'
        drmqctl log salvage "$(drmqd_dir rejected)/data" --to "$(drmqd_dir rescued)/data"
        for node in rejected rescued; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                drmqctl groups describe ledger --json >group.json
                drmqctl dlq show ledger orders --json >letters.json
                stop_drmqd $node
                jq -e '.positions[0].position == 1' group.json
                jq -se 'map(.value) == ["bad"]' letters.json
        done
}

@test "in a log that is ahead, dead letters have the right time, and a purge by an unknown time fails" {
        mkdir "$(drmqd_dir future)"
        tar -C "$(drmqd_dir future)" -xzf "$golden/clock/stopped.tar.gz"
        start_drmqd_as future
        socket=unix:$(drmqd_dir future)/socket
        jobs_fail drmq-recv -b "$socket" timed -g shared -n 1 --exec 'exit 100'
        jobs_fail drmq-recv -b "$socket" timed -g ordered --ordered -n 1 --exec 'exit 100'
        drmq-recv -b "$socket" dlq.shared.timed dlq.ordered.timed -e --json >letters.json
        run drmqctl -b "$socket" topics purge timed --before 2060-01-01T00:00:00Z --yes
        kept=$(drmq-recv -b "$socket" timed -e | xargs)
        stop_drmqd future

        jq -se 'map(.headers["drmq-dead-time-ms"] | tonumber / 1000 <= now) == [true, true]' letters.json
        [ "$status" -eq 1 ]
        [[ $output == *"in the future"* ]]
        [ "$kept" = "before ahead after in-2066" ]
}

@test "in a log that is ahead, a search by time gives the right offset or an error" {
        local data between time
        data=$(drmqd_dir searched)/data
        mkdir "$(drmqd_dir searched)"
        tar -C "$(drmqd_dir searched)" -xzf "$golden/clock/stopped.tar.gz"
        start_drmqd_as searched
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/searched/socket
        drmq-send fresh old
        between=$((($(date +%s%3N) + 1050) / 1000))
        time=$(date -u -d "@$between" +%FT%TZ)
        let_time_pass_until "${between}050" 'the messages lie on either side of that time'
        drmq-send fresh new
        drmq-send timed new
        {
                drmq-recv fresh -e --from -1h
                drmq-recv fresh -e --from "$time"
                drmq-recv timed -g g -n 1 --from "$time"
                drmqctl groups reset g timed --to "$time" --yes >&2
                drmq-recv timed -g g -n 1
                drmqctl topics purge fresh --before "$time" --yes >&2
                drmq-recv fresh -e
        } >found || true
        stop_drmqd searched
        [ "$(xargs <found)" = 'old new new new new new' ]

        # The next run does not know when those messages were appended.
        start_drmqd_as searched
        for words in 'drmq-recv fresh -e --from' 'drmqctl groups reset g timed --yes --to' "drmq-recv --dir $data fresh -e --from"; do
                $words "$time" 2>>errors || echo failed
        done >found
        stop_drmqd searched
        [ "$(xargs <found)" = 'failed failed failed' ]
        [ "$(grep -c 'in the future' errors)" = 3 ]
}

@test "a directory with the starts of groups is read" {
        mkdir "$(drmqd_dir starts)"
        tar -C "$(drmqd_dir starts)" -xzf "$golden/starts/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir starts)/data" | grep 'ordered starts at jobs/0 3'
        drmqctl log verify "$(drmqd_dir starts)/data"
        start_drmqd_as starts
        run drmqctl -b "unix:$(drmqd_dir starts)/socket" topics describe jobs --json
        stop_drmqd starts
        jq -e '.messages == 3 and .partitions[0].pinned_state == "skipped"' <<<"$output"
}

@test "a directory remembers that a declared group is only reserved" {
        mkdir "$(drmqd_dir declared)"
        tar -C "$(drmqd_dir declared)" -xzf "$golden/declared/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir declared)/data" | grep 'reserve billing at jobs/0'
        drmqctl log verify "$(drmqd_dir declared)/data"
        start_drmqd_as declared
        run drmq-recv -b "unix:$(drmqd_dir declared)/socket" jobs -g billing --single -e -f %v
        stop_drmqd declared
        [ "$output" = abc ]
}

@test "a directory remembers the roles of groups" {
        local DRMQ_BROKERS data

        data=$(drmqd_dir roles)/data
        mkdir "$(drmqd_dir roles)"
        tar -C "$(drmqd_dir roles)" -xzf "$golden/roles/stopped.tar.gz"
        run -0 drmqctl log dump "$data"
        [[ $output == *'billing at sent/0 is declared by a sender'*'new at renamed/0 takes over'*'has a worker'* ]]
        drmqctl log verify "$data"
        as_of "$data" start_drmqd_as roles
        export DRMQ_BROKERS=unix:${data%data}socket
        deciders=$(for topic in sent renamed; do drmqctl jobs show "$topic" 0:0 --json; done | jq -r .group)
        drmqctl topics delete dlq.old.renamed --yes
        run drmqctl topics list
        stop_drmqd roles
        [[ $deciders == $'mail\nnew' && $output != *dlq.* ]]
}

@test "a directory remembers the guessed groups" {
        local DRMQ_BROKERS data

        data=$(drmqd_dir guesses)/data
        mkdir "$(drmqd_dir guesses)"
        tar -C "$(drmqd_dir guesses)" -xzf "$golden/guesses/stopped.tar.gz"
        drmqctl log verify "$data"
        as_of "$data" start_drmqd_as guesses
        export DRMQ_BROKERS=unix:${data%data}socket
        guesses=$(for topic in awaited corrected; do drmqctl topics describe "$topic" --json; done | jq -r .guessed_group)
        run drmq-recv awaited -g workers -e
        stop_drmqd guesses
        [[ $guesses == $'workers\nbilling' && $output == a ]]
}

@test "a directory remembers what a share consumer has received again" {
        local data

        data=$(drmqd_dir repeats)/data
        mkdir "$(drmqd_dir repeats)"
        tar -C "$(drmqd_dir repeats)" -xzf "$golden/repeats/killed.tar.gz"
        drmqctl log dump "$data" | grep '2 received again'
        as_of "$data" start_drmqd_as repeats
        run drmqctl -b "unix:${data%data}socket" groups describe jobs --json
        stop_drmqd repeats
        jq -e '.redelivered == 2' <<<"$output"
}

@test "a directory remembers which group decides results" {
        local socket

        socket=unix:$(drmqd_dir deciders)/socket
        mkdir "$(drmqd_dir deciders)"
        tar -C "$(drmqd_dir deciders)" -xzf "$golden/deciders/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir deciders)/data" | grep 'decides results'
        drmqctl log verify "$(drmqd_dir deciders)/data"
        start_drmqd_as deciders
        timeout 30 drmq-recv -b "$socket" jobs -g late -n 1 --exec cat
        stop_drmqd deciders
        grep 'because group billing decides' "$(drmqd_dir deciders)/log"
}

@test "a directory remembers that a result was too large" {
        dir=$(drmqd_dir large)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/large-results/stopped.tar.gz"
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as large
        run_timeout drmqctl -b "unix:$dir/socket" jobs wait jobs 0
        stop_drmqd large
        expect 1
        says 'is done, but its result was too large'
}

@test "a topic keeps its shared ids, and a job that was cancelled in its last attempt" {
        dir=$(drmqd_dir sharing)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/shared-ids/stopped.tar.gz"
        [ "$(drmqctl log dump "$dir/data" | grep -c 'becomes no dead letter')" = 1 ]
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as sharing
        drmq-send -b "unix:$dir/socket" jobs --id a second
        job=$(drmqctl -b "unix:$dir/socket" jobs show jobs a --json)
        stop_drmqd sharing
        jq -e '.job == "0:0" and .state == "cancelled"' <<<"$job"
}

@test "the stored ends of a cancelled and an expired job free their ids" {
        dir=$(drmqd_dir abandoned)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/abandoned-ids/stopped.tar.gz"
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as abandoned
        for id in cancelled expired 'done'; do drmq-send -b "unix:$dir/socket" jobs --id $id $id; done
        stored=$(timeout 60 drmq-recv -b "unix:$dir/socket" jobs -g g -e | xargs)
        stop_drmqd abandoned
        [ "$stored" = "cancelled expired" ]
}

@test "a topic that was full is still full" {
        mkdir "$(drmqd_dir full)"
        tar -C "$(drmqd_dir full)" -xzf "$golden/topic-size/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir full)/data" | grep 'max.partition.bytes 1024'
        drmqctl log verify "$(drmqd_dir full)/data"
        start_drmqd_as full
        run drmq-send -b "unix:$(drmqd_dir full)/socket" jobs late
        stop_drmqd full
        [[ $output == *'Topic jobs is full'* ]]
}

@test "a directory remembers the ids and retries of jobs" {
        mkdir "$(drmqd_dir job-ids)"
        tar -C "$(drmqd_dir job-ids)" -xzf "$golden/job-ids/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir job-ids)/data" | grep '0 goes on at 1 for group billing'
        drmqctl log verify "$(drmqd_dir job-ids)/data"
        start_drmqd_as job-ids
        run_timeout drmqctl -b "unix:$(drmqd_dir job-ids)/socket" jobs show jobs retried --json
        stop_drmqd job-ids
        jq -e '.job == "0:1" and .state == "done" and .task == "charge" and .worker != null' <<<"$output"
}

@test "a directory remembers the id of a dead letter that a newer job has taken" {
        mkdir "$(drmqd_dir job-rules)"
        tar -C "$(drmqd_dir job-rules)" -xzf "$golden/job-rules/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir job-rules)/data" | grep 'earlier jobs keep their ids'
        drmqctl log verify "$(drmqd_dir job-rules)/data"
        start_drmqd_as job-rules
        run_timeout drmqctl -b "unix:$(drmqd_dir job-rules)/socket" dlq retry g jobs --json
        stop_drmqd job-rules
        jq -e '.result == "id-in-use"' <<<"$output"
}

@test "a directory remembers which job has replaced another" {
        mkdir "$(drmqd_dir replacements)"
        tar -C "$(drmqd_dir replacements)" -xzf "$golden/replacements/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir replacements)/data" | grep 'jobs that replace'
        drmqctl log verify "$(drmqd_dir replacements)/data"
        start_drmqd_as replacements
        run_timeout drmqctl -b "unix:$(drmqd_dir replacements)/socket" jobs show jobs 0:0 --json
        stop_drmqd replacements
        jq -e '.job == "0:1"' <<<"$output"
}

@test "a directory keeps its history of runs and the texts of its ids" {
        mkdir "$(drmqd_dir history)"
        tar -C "$(drmqd_dir history)" -xzf "$golden/history/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir history)/data" | grep 'reports of runs'
        drmqctl log verify "$(drmqd_dir history)/data"
        start_drmqd_as history
        run_timeout drmqctl -b "unix:$(drmqd_dir history)/socket" jobs show jobs 0:0 --json
        stop_drmqd history
        jq -e '.id == "invoice-4711"' <<<"$output"
}

@test "a directory keeps its snoozes and the settings of a queue" {
        local dir

        dir=$(drmqd_dir snoozes)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/snoozes/stopped.tar.gz"
        run -0 drmqctl log dump "$dir/data"
        [[ $output == *'g/jobs: fair 2'*'g/jobs apply to partition'*snoozed* ]]
        drmqctl log verify "$dir/data"
        as_of "$dir/data" start_drmqd_as snoozes
        job=$(drmqctl -b "unix:$dir/socket" jobs show jobs 0:0 --group g --json) || true
        run_timeout drmqctl -b "unix:$dir/socket" groups why g jobs 1 --json
        stop_drmqd snoozes
        jq -e '.snoozes == 1 and .attempts == 0 and .state == "delayed"' <<<"$job"
        [[ $output == *"the queue's rate limit of 1/d"* ]]
}

@test "a directory in the middle of a split is read, and the split continues" {
        local dir socket

        dir=$(drmqd_dir split) socket=unix:$(drmqd_dir split)/socket
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/splits/stopped.tar.gz"
        run drmqctl log dump "$dir/data" --shard 0
        [[ $output == *'keep twin with'*'plan to split 1 partition(s) of shard 1'*'are on their new shard'*'has ended'* ]]
        run drmqctl log dump "$dir/data" --shard 1
        [[ $output == *'split 2 partition(s) off to shard 3'* ]]
        start_drmqd_as split
        is_placed() { drmqctl -b "$socket" topics describe twin --json | jq -e '.partitions[0].shard == 3'; }
        wait_until is_placed
        run_timeout drmq-recv -b "$socket" first second -e
        stop_drmqd split
        diff <(seq 200) <(sort -n <<<"$output")
}

@test "a restore across a split, with objects that its shards share, is read" {
        local dir

        dir=$(drmqd_dir shared)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/cold-shared/stopped.tar.gz"
        run drmqctl log dump "$dir/data"
        [[ $output == *'is on shard 2'*'leave 1 partition(s) to shard 2'* ]]
        run drmqctl log dump "$dir/older"
        [[ $output == *'link cold object'* ]]
        start_drmqd_as shared --set "cold.url=file://$dir/bucket"
        run_timeout drmq-recv -b "unix:$dir/socket" stays moves -e
        stop_drmqd shared
        diff <(seq 200) <(sort -n <<<"$output")
        drmq-snapshot create --dir "$dir/older" --to older.tar --bucket "file://$dir/bucket"
}

@test "the parked messages of a key are read and salvaged" {
        local node

        mkdir "$(drmqd_dir parked)" "$(drmqd_dir salvaged-parked)"
        tar -C "$(drmqd_dir parked)" -xzf "$golden/parked/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir parked)/data" --shard 1
        [[ $output == *'1 run(s) from 0 admitted by key'*'retired: expired'* ]]
        drmqctl log salvage "$(drmqd_dir parked)/data" --to "$(drmqd_dir salvaged-parked)/data"
        for node in parked salvaged-parked; do
                start_drmqd_as $node
                timeout 60 drmq-recv -b "unix:$BATS_FILE_TMPDIR/$node/socket" jobs -g workers -n 99 >received
                stop_drmqd $node
                diff <(seq 2 100) received
        done
}

@test "priorities and a limit per key are read, salvaged, and restored from a backup" {
        local node

        mkdir "$(drmqd_dir urgent)" "$(drmqd_dir salvaged-urgent)" "$(drmqd_dir restored-urgent)"
        tar -C "$(drmqd_dir urgent)" -xzf "$golden/priorities/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir urgent)/data" --shard 1
        [[ $output == *'enable priorities'*'admitted by key'*'skipped: expired'* ]]
        drmqctl log salvage "$(drmqd_dir urgent)/data" --to "$(drmqd_dir salvaged-urgent)/data"
        for node in urgent salvaged-urgent restored-urgent; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                if [ $node = urgent ]; then
                        drmq-snapshot create --to urgent.tar.zst
                        drmq-snapshot restore urgent.tar.zst --data-dir "$(drmqd_dir restored-urgent)/data"
                fi
                timeout 60 drmq-recv jobs -g workers --no-commit -n 4 | sort >by-key
                timeout 60 drmq-recv jobs -g other -n 6 >by-priority
                stop_drmqd $node
                [ "$(xargs <by-key)" = "a1 b1 c1 d2" ]
                [ "$(xargs <by-priority)" = "d1 d2 c1 a1 a2 b1" ]
        done
}

@test "a directory whose log is ahead of the clock is read, and its delayed message waits" {
        mkdir "$(drmqd_dir ahead)"
        tar -C "$(drmqd_dir ahead)" -xzf "$golden/clock/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir ahead)/data" --shard 1 | grep 'ms ahead of the clock'
        drmqctl log verify "$(drmqd_dir ahead)/data"
        start_drmqd_as ahead
        socket=unix:$(drmqd_dir ahead)/socket
        drmq-send -b "$socket" timed last
        run drmq-recv -b "$socket" timed -g workers -n 4
        stop_drmqd ahead
        [ "${lines[*]}" = "before ahead after last" ]
        grep 'The log of shard 1 is .* ahead of the clock' "$(drmqd_dir ahead)/log"
}

@test "a directory with an error text and a de-duplication window is read" {
        local data socket
        data=$(drmqd_dir failures)/data
        socket=unix:$(drmqd_dir failures)/socket
        mkdir "$(drmqd_dir failures)"
        tar -C "$(drmqd_dir failures)" -xzf "$golden/failures/stopped.tar.gz"
        drmqctl log dump "$data" --shard 1 | grep 'remember 500 ids'
        drmqctl log dump "$data" --shard 1 | grep 'error texts for the next operation: 1, of 13 bytes'
        grep -raq --include="checkpoint*" 'no such user' "$data"
        drmqctl log verify "$data"
        start_drmqd_as failures
        run drmqctl -b "$socket" metrics
        stop_drmqd failures
        [[ $output == *'drmq_failure_texts_bytes{shard="1"} 141'* ]]
        [[ $output == *'drmq_dedup_ids_limit{shard="1"} 500'* ]]
}

@test "a log with a deletion after the end of a lease is read" {
        mkdir "$(drmqd_dir late)"
        tar -C "$(drmqd_dir late)" -xzf "$golden/late-delete/killed.tar.gz"
        drmqctl log dump "$(drmqd_dir late)/data" --shard 1 | grep -w deleted
        start_drmqd_as late
        run drmq-recv -b "unix:$(drmqd_dir late)/socket" jobs -g sqs -n 1
        stop_drmqd late
        [ "$output" = kept ]
}

@test "a log with the compaction of one partition, and with a purge that forgets texts, is read" {
        local dir

        dir=$(drmqd_dir erasure)
        mkdir "$dir"
        tar -C "$dir" -xzf "$golden/erasure/killed.tar.gz"
        drmqctl log dump "$dir/data" >dump
        grep 'compact the keys of' dump
        grep 'forget the ids and error texts' dump
        drmqctl log verify "$dir/data"

        as_of "$dir/data" start_drmqd_as erasure
        export DRMQ_BROKERS=unix:$dir/socket
        is_erased() { ! grep -rq 'purged-id\|first-error' "$dir/data"; }
        drmqctl clean --wait
        is_erased
        drmqctl jobs history jobs --since 36500d --json | jq -se 'length == 2 and any(.id == "kept-id") and all(.id != "purged-id")'
        [ "$(drmq-recv hot -e)" = 2 ]
        stop_drmqd erasure
}

@test "a directory with a receive and its returned surplus is read" {
        mkdir "$(drmqd_dir receives)"
        tar -C "$(drmqd_dir receives)" -xzf "$golden/receives/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir receives)/data"
        [[ $output == *'receives up to 1 message(s) of workers'* && $output == *'returns 0 unused'* ]]
        drmqctl log verify "$(drmqd_dir receives)/data"
        start_drmqd_as receives
        run drmqctl -b "unix:$(drmqd_dir receives)/socket" groups why workers jobs 0 --partition 0 --json
        stop_drmqd receives
        jq -e '.state == "waiting"' <<<"$output"
}

@test "a directory with many deleted ranges and the last uses of groups is read" {
        mkdir "$(drmqd_dir old)"
        tar -C "$(drmqd_dir old)" -xzf "$golden/old-queue/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir old)/data" --shard 1
        [[ $output == *'with their marks'*'track the use of groups'*'expire gone at'* ]]
        drmqctl log verify "$(drmqd_dir old)/data"
        start_drmqd_as old
        run drmqctl -b "unix:$(drmqd_dir old)/socket" topics describe jobs --json
        stop_drmqd old
        jq -e '.messages == 1100' <<<"$output"
}

@test "a directory with the progress of a running job is read" {
        mkdir "$(drmqd_dir progress)"
        tar -C "$(drmqd_dir progress)" -xzf "$golden/progress/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir progress)/data" --shard 1 | grep '0 reports progress, delivery 1'
        grep -q 'half done' "$(drmqd_dir progress)"/data/shard-1/checkpoint-*
        drmqctl log verify "$(drmqd_dir progress)/data"
        start_drmqd_as progress
        stop_drmqd progress
        run ! grep -i 'corrupt' "$(drmqd_dir progress)/log"
}

@test "a directory with a started and a declined job is read" {
        mkdir "$(drmqd_dir attempts)"
        tar -C "$(drmqd_dir attempts)" -xzf "$golden/attempts/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir attempts)/data" --shard 1
        for text in 'confirms starts from attempt 1' '0 starts, delivery 1' declined 'no breaker' 'alternate retries'; do
                [[ $output == *"$text"* ]]
        done
        drmqctl log verify "$(drmqd_dir attempts)/data"
        start_drmqd_as attempts
        run drmqctl -b "unix:$(drmqd_dir attempts)/socket" groups why workers jobs 1 --json
        stop_drmqd attempts
        jq -e '.failures == 0' <<<"$output"
}

@test "a directory with Kafka configs, message limits and a compaction lag is read" {
        local data
        data=$(drmqd_dir tuned)/data
        mkdir "$(drmqd_dir tuned)"
        tar -C "$(drmqd_dir tuned)" -xzf "$golden/topic-configs/stopped.tar.gz"
        drmqctl log dump "$data" --shard 0 | grep -q 'Kafka configs of tuned'
        drmqctl log dump "$data" --shard 1 | grep -q 'may be compacted below offset 1'
        start_drmqd_as tuned
        run drmqctl -b "unix:$(drmqd_dir tuned)/socket" topics describe prices --json
        stop_drmqd tuned
        jq -e '[.min_compaction_lag_ms, .max_message_bytes, .timestamps] == [1000, 1024, "append"]' <<<"$output"
        grep -raq --include="checkpoint*" segment.ms=60000 "$data"
}

@test "a directory with a SCRAM credential from a Kafka client is read" {
        mkdir "$(drmqd_dir credentials)"
        tar -C "$(drmqd_dir credentials)" -xzf "$golden/access/credentials.tar.gz"
        start_drmqd_as credentials
        run drmqctl -b "$(cat "$(drmqd_dir credentials)/address")" --user ann --password-file <(echo golden) whoami
        stop_drmqd credentials
        [[ $status -eq 0 && $output == *ann* ]]
}

@test "a directory with cancelled, advanced and retried jobs is read, and salvaged" {
        mkdir "$(drmqd_dir jobs)" "$(drmqd_dir saved)"
        tar -C "$(drmqd_dir jobs)" -xzf "$golden/jobs/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir jobs)/data" --shard 1 >entries
        for text in '2 is cancelled' '3 is due now' '0 is no longer a dead letter' '5 is a retried dead letter'; do
                grep -q "$text" entries
        done
        drmqctl log salvage "$(drmqd_dir jobs)/data" --to "$(drmqd_dir saved)/data"
        for node in jobs saved; do
                start_drmqd_as $node
                export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
                state=$(drmqctl groups why send mail 2 --json | jq -r .state)
                letters=$(drmqctl jobs list send mail --state dead)
                own=$(timeout 30 drmq-recv mail -g send -n 3 | sort | xargs)
                other=$(timeout 30 drmq-recv mail -g other -n 3 | xargs)
                stop_drmqd $node
                [ "$state/$letters/$own/$other" = "cancelled//early plain retried/retried deleted plain" ]
        done
}

@test "a directory with a job that has moved is read, and salvaged" {
        mkdir "$(drmqd_dir moved)" "$(drmqd_dir kept)"
        tar -C "$(drmqd_dir moved)" -xzf "$golden/jobs-moved/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir moved)/data" --shard 1 | grep '0 has moved for group send'
        drmqctl log salvage "$(drmqd_dir moved)/data" --to "$(drmqd_dir kept)/data"
        for node in moved kept; do
                start_drmqd_as $node
                state=$(drmqctl -b "unix:$(drmqd_dir $node)/socket" groups why send mail 0 --json | jq -r .state)
                stop_drmqd $node
                [ "$state" = moved ]
        done
}

@test "a directory with a schedule that was replaced is read" {
        mkdir "$(drmqd_dir owners)"
        tar -C "$(drmqd_dir owners)" -xzf "$golden/owners/killed.tar.gz"
        drmqctl log dump "$(drmqd_dir owners)/data" | grep 'replace schedule'
        start_drmqd_as owners
        run drmqctl -b "unix:$(drmqd_dir owners)/socket" schedules list --json
        stop_drmqd owners
        jq -e '[.state, .cron, .value, .owner] == ["paused", "@daily", "new", "ann"]' <<<"$output"
}

@test "schedules without overlap are read from a log and from a checkpoint" {
        for how in killed stopped; do
                mkdir "$(drmqd_dir alone-$how)"
                tar -C "$(drmqd_dir alone-$how)" -xzf "$golden/no-overlap/$how.tar.gz"
                drmqctl log dump "$(drmqd_dir alone-$how)/data" | grep ': 2 skipped'
                start_drmqd_as alone-$how
                run drmqctl -b "unix:$(drmqd_dir alone-$how)/socket" schedules list --json
                stop_drmqd alone-$how
                jq -se 'map([.no_overlap, .fired, .skipped >= 2]) == [[true, 0, false], [true, 1, true]]' <<<"$output"
        done
}

@test "the report on an outbox is read from a log and from a checkpoint" {
        for how in killed stopped; do
                dir=$(drmqd_dir outbox-$how)
                mkdir "$dir"
                tar -C "$dir" -xzf "$golden/outbox-reports/$how.tar.gz"
                drmqctl log dump "$dir/data" | grep 'reports on database shop'
                as_of "$dir/data" start_drmqd_as outbox-$how
                run drmqctl -b "unix:$dir/socket" status
                stop_drmqd outbox-$how
                [[ $output == *'7 waiting and 2 held rows'* ]]
        done
}

@test "a directory with schedules is read" {
        local data socket
        data=$(drmqd_dir schedules)/data
        socket=unix:$(drmqd_dir schedules)/socket
        mkdir "$(drmqd_dir schedules)"
        tar -C "$(drmqd_dir schedules)" -xzf "$golden/schedules/stopped.tar.gz"
        drmqctl log dump "$data" >dump
        for text in 'nightly for jobs/0: 0 3 \* \* \* Europe/Berlin' {pause,resume,remove,forget}' schedule' '2 fired, 0 missed'; do
                grep -q "$text" dump
        done
        drmqctl log verify "$data"
        start_drmqd_as schedules
        run drmqctl -b "$socket" schedules list --json
        stop_drmqd schedules
        jq -se 'map([.name, .state, .value]) == [["nightly", "active", "build"], ["often", "paused", "v"]] and .[1].fired == 2' <<<"$output"
}

@test "a standby's directory keeps the source's retries, ids and append times" {
        local name socket
        mkdir "$(drmqd_dir standby)" "$(drmqd_dir salvaged-standby)"
        tar -C "$(drmqd_dir standby)" -xzf "$golden/standby/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir standby)/data" >dump
        grep -q 'mirrored idempotency key of jobs/0' dump
        grep -q 'the source had jobs/0 below offset 1 at' dump
        drmqctl log verify "$(drmqd_dir standby)/data"
        drmqctl log salvage "$(drmqd_dir standby)/data" --to "$(drmqd_dir salvaged-standby)/data"
        for name in standby salvaged-standby; do
                socket=unix:$(drmqd_dir "$name")/socket
                start_drmqd_as "$name"
                drmqctl -b "$socket" groups why workers jobs 0 >"$name.why" || true
                drmqctl -b "$socket" topics describe jobs --json >topic || true
                stop_drmqd "$name"
                jq '.partitions[0].last_append' topic | diff - "$golden/standby/appended"
        done
        grep -q 'no luck' standby.why
}

@test "a directory with mirrors is read, and salvaged" {
        local name socket
        mkdir "$(drmqd_dir mirrors)" "$(drmqd_dir salvaged-mirrors)"
        tar -C "$(drmqd_dir mirrors)" -xzf "$golden/mirrors/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir mirrors)/data" >dump
        for text in 'mirror moved of far:9092, epoch 1: promoted' 'copy/0 accepts only its mirror' 'moved/0 accepts no mirror' \
                'copy/0 starts at 100' 'offset of reader at copy/0 103' 'group workers at copy/0 103'; do
                grep -q "$text" dump
        done
        drmqctl log verify "$(drmqd_dir mirrors)/data"
        drmqctl log salvage "$(drmqd_dir mirrors)/data" --to "$(drmqd_dir salvaged-mirrors)/data"
        for name in mirrors salvaged-mirrors; do
                socket=unix:$(drmqd_dir "$name")/socket
                start_drmqd_as "$name"
                {
                        drmqctl -b "$socket" mirrors list | cut -f1,3
                        drmq-send -b "$socket" copy x 2>&1 | grep -o 'mirrors promote copy'
                        drmq-send -b "$socket" moved d
                        drmq-recv -b "$socket" moved -e -f '%o %v\n'
                        timeout 30 drmq-recv -b "$socket" copy -g workers -n 1
                } >found || true
                stop_drmqd "$name"
                diff found <(printf '%s\n' $'copy\tmirroring' $'moved\tpromoted' 'mirrors promote copy' '100 a' '103 b' '105 c' '106 d' b)
        done
}
