#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the loaded files set them
#
# Provokes every problem of lib/base/problems.c in real nodes, and looks for it on every surface.

load ../gateway/gateway
load ../lib/tls
load ../lib/transactions

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        # A mock of systemd, which collects the status lines of all nodes.
        perl -MIO::Socket::UNIX -e '
                my $s = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => "notify") or die;
                $| = 1;
                print "$_\n" while defined $s->recv($_, 4096)' >notified 3>&- &
        listener=$! viewer=
        wait_until test -S notify
        export NOTIFY_SOCKET=$PWD/notify
        login=()
}

teardown() {
        kill "$listener" ${viewer:+"$viewer"} ${own_gateway:+"$own_gateway"} 2>/dev/null || true
        end_transaction KILL || true
        stop_gateway gateway KILL
        cluster_teardown
}

# Prints "CODE SEVERITY" for each row of the table.
table() { sed -n 's/.*\] = { "\(.*\)", SEVERITY_\([A-Z]*\),.*/\1 \L\2/p' "$BATS_TEST_DIRNAME/../../lib/base/problems.c"; }
severity_of() { table | sed -n "s/^$1 //p"; }
is_notice() { if [ "$(severity_of "$1")" = notice ]; then echo true; else echo false; fi; }
page() { curl -sS --noproxy '*' -m 10 -w ' %{http_code}' "${login[@]}" "http://$(cluster_address "$1")$2" | tr '\n' ' '; }
page_has() { page "$1" "$2" | grep -E -- "$3" >/dev/null; }
is_ready() { page_has "$1" /ready ' 200$'; }

# lists CODE TEXT: checks the JSON on stdin.
lists() {
        jq -en --arg code "$1" --arg text "$2" --arg severity "$(severity_of "$1")" 'input | .problems | debug |
                any(.code == $code and .severity == $severity and (.text | test($text)) and .action != "")'
}
status_lists() {
        local status=0 expected=1 state=$2

        drmqctl status --json >status.json || status=$?
        if grep -q '"no-leader"' status.json; then expected=5; fi
        if "$(is_notice "$1")"; then expected=0 state='^healthy$'; fi
        lists "$@" <status.json && [ "$status" = "$expected" ] && jq -e --arg text "$state" '.state | test($text)' status.json
}
top_lists() { drmqctl top -n 1 --interval 200ms --json | lists "$@"; }
route_lists() { http GET /cluster/status && replies 200 "(.status == \"healthy\") == $(is_notice "$1")" && lists "$@" <"$reply"; }
feed_lists() {
        tail -n 20 feed | jq -Rn --argjson healthy "$(is_notice "$1")" \
                '[inputs | fromjson? | select(.type == "cluster")] | last | select((.health.state == "healthy") == $healthy)' | lists "$@"
}

in_tools() { # CODE TEXT
        cluster_until 40 status_lists "$@"
        cluster_until 20 top_lists "$@"
}
in_gateway() { # CODE TEXT
        if [ -z "$viewer" ]; then
                NOTIFY_SOCKET='' start_gateway
                "$BATS_TEST_DIRNAME/../gateway/live-client.pl" "$url" '' >feed 3>&- &
                viewer=$!
        fi
        cluster_until 20 route_lists "$@"
        cluster_until 20 feed_lists "$@"
}
in_node() { # CODE TEXT [NODE [STATUS LINE]]
        cluster_until 20 page_has "${3:-1}" /health "^(ok, but .*$2.* 200|([^o].*)?$2.* 503)\$"
        cluster_until 20 page_has "${3:-1}" /metrics "drmq_problems\{code=\"$1\",severity=\"$(severity_of "$1")\"\} [1-9]"
        cluster_until 20 grep -E "^STATUS=.*${4:-$2}" notified
}
everywhere() { # CODE TEXT [NODE]
        in_tools "$1" "$2"
        in_gateway "$1" "$2"
        in_node "$@"
}

restart() { # NODE [OPTION]...
        cluster_kill "$1" TERM
        cluster_node_start "$@"
}

# overwrite SHARD TEXT: corrupts the last occurrence of the text in the log of node 1.
overwrite() {
        local files=("$(cluster_data 1)/shard-$1"/*1.log)

        perl -e 'open F, "+<", $ARGV[0] or die; local $/; my $at = rindex <F>, $ARGV[1]; die if $at < 0;
                seek F, $at + 2, 0; print F "#"' "${files[-1]}" "$2"
}

@test "every code has a case here, and a row in the runbooks" {
        top=$BATS_TEST_DIRNAME/../..
        [ "$(table | wc -l)" = "$(grep -cE '^ +PROBLEM_[A-Z_]+,' "$top/lib/base/problems.h")" ]
        diff <(table | cut -d ' ' -f 1 | sort) <(sed -nE 's/^ +(everywhere|in_tools|in_node|cluster_until 40 status_lists) ([a-z-]+) .*/\2/p' "$BATS_TEST_FILENAME" | sort -u)
        diff <(table) <(sed -nE 's/^\| .([a-z-]+). \| (notice|degraded|critical|unavailable) \|.*/\1 \2/p' "$top/docs/runbooks.md")
}

@test "each limit has a metric, a notice at 80%, and a problem with a remedy of its own" {
        cluster_start 1
        drmqctl config set limits.delayed 10
        drmqctl config set limits.failed 1
        seq 8 | drmq-send later --delay 30d
        everywhere limit-near 'shard 1 uses 80% of limits.delayed'
        page_has 1 /metrics 'drmq_limit_used\{limit="limits.delayed"\} 8 .*drmq_limit_max\{limit="limits.delayed"\} 10 '

        seq 2 | drmq-send later --delay 30d
        drmq-send jobs x
        run timeout 60 drmq-recv jobs -g broken -n 1 --backoff 1h --exec false
        wait_until status_lists limit-reached 'shard 1 has reached limits.failed'
        jq -e '[.problems[].action | scan("limits[.][a-z]+")] | sort == ["limits.delayed", "limits.failed"]' status.json
        drmqctl groups delete broken --yes
        drmqctl topics delete later --yes
        cluster_wait_healthy
}

@test "many idle groups are a notice until they expire" {
        cluster_start 1
        drmqctl topics create wide --partitions 1000
        seq 1000 | drmq-send wide --partitioner round-robin
        drmq-recv wide --single -g abandoned -e >/dev/null
        drmqctl config set groups.idle_after 1s
        everywhere idle-groups 'shard 1 keeps 1000 offsets of idle groups'
        drmqctl config set groups.expire_after 1s
        wait_until page_has 1 /metrics 'drmq_limit_used\{limit="limits.positions"\} 0 '
        drmqctl status --json | jq -e '.problems == []'
        wait_until grep -q 'Deleting idle groups such as abandoned' "$cluster/1/log"
}

@test "groups that hold jobs and that nobody serves are named in a notice" {
        cluster_start 1
        drmqctl topics create jobs --cleanup acked --group forgotten
        drmq-send jobs a b
        drmq-recv jobs -g finished -e
        drmq-recv jobs --single -g stopped -n 1
        drmqctl config set groups.join_grace 1s
        everywhere group-unserved 'shard 1 keeps jobs for a group that nobody serves'
        [ "$(drmqctl status 2>&1 | grep -o 'Group .* holds jobs of jobs')" = 'Group forgotten holds jobs of jobs' ]
        wait_until grep -q 'Group stopped holds messages of jobs/0' "$cluster/1/log"
        [ "$(grep -c 'nobody serves it' "$cluster/1/log")" = 2 ]
        drmqctl groups delete stopped --yes
        drmq-recv jobs -g forgotten -e
        wait_until eval 'drmqctl status --json | jq -e ".problems == []"'
}

@test "limits are reported until they are raised" {
        cluster_start 1
        drmqctl status --json | jq -e '.problems == [] and .replication_ok'
        drmqctl config set limits.dedup_ids 10
        drmqctl config set transactions.max_ids 1
        drmqctl config set transactions.max_aborted 1
        for i in {1..12}; do drmq-send orders --id "$i" x; done
        everywhere dedup-limit 'shard 1 forgets de-duplication ids'
        open_transaction orders
        everywhere transaction-ids-limit 'shard 1 rejects new transactional ids'
        end_transaction TERM
        everywhere transaction-aborted-limit 'shard 1 rejects new transactions'
        grep -F '"replication_ok":true' status.json
        page_has 1 /health ' 200$'

        drmqctl config set limits.partitions 1
        everywhere limit-reached 'has reached limits.partitions'
        drmq-recv orders --single -g reader -e
        drmqctl config set limits.positions 1
        wait_until status_lists limit-reached 'shard 1 has reached limits.positions'

        for key in limits.partitions limits.positions limits.dedup_ids transactions.max_ids transactions.max_aborted; do drmqctl config set "$key" 100; done
        cluster_wait_healthy
}

@test "a scheduled backup or drill that fails or does not run" {
        mkdir status
        cluster_start 1 --set "backup.status_dir=$PWD/status"
        drmqctl config set backup.interval 1d
        everywhere backup-failing 'the backup is overdue'
        drmq-snapshot rotate backups --status status/backup
        run ! drmq-snapshot drill status --status status/drill
        drmqctl config set backup.drill_interval 7d
        everywhere drill-failing 'the last drill has failed'
        drmq-snapshot drill backups --status status/drill
        cluster_wait_healthy
}

@test "a task that no worker knows" {
        queue=/consumer-groups/g/topics/work
        cluster_start 1
        drmq-send work job
        NOTIFY_SOCKET='' start_gateway
        # One less than DECLINES_REPORTED. The loop starts only curl, so that it stays quick.
        for _ in {1..27}; do
                lease=$(curl -fsS --noproxy '*' -m 40 -d '{"wait_ms":30000,"lease_ms":600000}' "$url$queue/receive")
                lease=${lease##*\"lease\":\"}
                lease=${lease%%\"*}
                curl -fsS --noproxy '*' -m 40 -o /dev/null -H 'Drmq-Decline: 1' -d "{\"lease\":\"$lease\",\"delay_ms\":1}" "$url$queue/nack"
        done
        http POST "$queue/receive" -d '{"wait_ms":30000,"lease_ms":600000}'
        replies 200 '.messages[0] | .attempt == 1 and .delivery == 28'
        job=$(jq -r '.messages[0] | "\(.partition):\(.offset)"' "$reply")
        http POST "$queue/nack" -H 'Drmq-Decline: 1' -d "$(jq -c '{lease: .messages[0].lease, delay_ms: 3600000}' "$reply")"
        in_tools task-unknown 'jobs wait for a worker that knows their task'
        in_node task-unknown 'jobs wait for a worker that knows their task'
        run -1 drmqctl status
        [[ $output == *"Job $job of work waits in group"* ]]
        drmqctl jobs cancel work "$job"
        cluster_wait_healthy
}

@test "outboxes that are stuck or silent, and the limit on their reports" {
        report() { http POST /outbox/report -d "$1" "${@:2}" && replies 200; }

        cluster_start 1 --set auth.anonymous=admin
        drmqctl users add eve --no-password
        drmqctl acl allow eve write --topic other
        token=$(drmqctl tokens create eve)
        NOTIFY_SOCKET='' start_gateway
        report '{"database":"shop","waiting":7,"waiting_age_ms":59000}'
        cluster_wait_healthy
        report '{"database":"shop","waiting":7,"waiting_age_ms":90000}'
        # Another user can neither replace that report nor displace it.
        for name in shop {1..40}; do report "{\"database\":\"$name\"}" -H "Authorization: Bearer $token"; done
        [ "$(drmqctl metrics | grep -c '^drmq_outbox_report_age_seconds')" = 33 ]
        page_has 1 /metrics 'drmq_outbox_rows\{user="[^"]*",database="shop",id="[0-9a-f]{8}",state="waiting"\} 7 '
        page_has 1 /metrics 'drmq_outbox_oldest_row_seconds\{user="[^"]*",database="shop",id="[0-9a-f]{8}",state="waiting"\} 90'
        page_has 1 /metrics 'drmq_outbox_report_age_seconds\{user="[^"]*",database="shop",id="[0-9a-f]{8}"\} '
        in_tools outbox-stuck 'outboxes have 7 waiting and 0 held rows, of which the oldest is 90 s old'
        in_node outbox-stuck 'outboxes have 7 waiting'
        (umask 077 && echo "$token" >token)
        [ "$(DRMQ_TOKEN_FILE=token drmqctl metrics | grep -o '^drmq_outbox_rows[^,]*' | sort -u)" = 'drmq_outbox_rows{user="eve"' ]
        http POST /outbox/report -d '{"database":"a\nb"}'
        replies 400
        # A migration gives the outbox a secret, and must not leave its earlier report behind.
        report '{"database":"shop","secret":"s"}'
        cluster_wait_healthy
        report '{"database":"shop","period_ms":1}'
        in_tools outbox-silent 'no forwarder reports on 1 outbox'
}

@test "a follow-up job that its queue rejects" {
        queue=/consumer-groups/g/topics/work
        cluster_start 1
        drmqctl topics create next --partitions 1 --max-message-bytes 1K
        drmq-send work job
        NOTIFY_SOCKET='' start_gateway
        http POST "$queue/receive" -d '{"wait_ms":30000}'
        http POST "$queue/ack" -d "$(jq -c '{lease: .messages[0].lease, follow_ups: [{jobs: [{topic: "next", value: ("x" * 2000)}]}]}' "$reply")"
        in_tools follow-ups-stuck 'follow-up jobs or batches cannot be sent'
        in_node follow-ups-stuck 'follow-up jobs or batches cannot be sent'
        drmqctl topics alter next --max-message-bytes 1M
        cluster_wait_healthy
}

@test "the data of an older release that cannot be raised" {
        cluster_start 1
        cluster_kill 1
        rm -r "$(cluster_data 1)"
        tar -C "$(cluster_node_dir 1)" -xf "$BATS_TEST_DIRNAME/../golden/releases/0.2.0/stopped.tar.zst" data
        overwrite 0 DRGW
        cluster_node_start 1
        everywhere upgrade-pending 'rejects writes until its data is raised from feature level 5 to 14'
}

@test "dead letters wait for the rights and the quota of the user who set the redrive policy" {
        sqs() { http POST / -H "X-Amz-Target: AmazonSQS.$1" -H "X-Amz-Security-Token: $token" -d "$2" && replies 200; }
        group_has() { drmqctl groups describe sqs --json | jq -se "any($1)"; }
        exhausted() { sqs ReceiveMessage '{"QueueUrl":"work","VisibilityTimeout":0,"MaxNumberOfMessages":10}' && group_has "$1"; }

        cluster_start 1 --set auth.anonymous=admin
        drmqctl users add ann --no-password
        drmqctl acl allow ann all --topic work --topic dead --group sqs
        token=$(drmqctl tokens create ann)
        NOTIFY_SOCKET='' start_gateway
        sqs CreateQueue '{"QueueName":"dead"}'
        sqs CreateQueue "$(jq -cn '{QueueName: "work", Attributes: {RedrivePolicy:
                ({deadLetterTargetArn: "arn:aws:sqs:us-east-1:000000000000:dead", maxReceiveCount: 1} | tojson)}}')"
        drmqctl acl revoke ann write --topic dead
        drmq-send work "$(printf '%5000s' one)"
        wait_until exhausted '.dying == 1 and (.why_dying | test("RedrivePolicy"))'
        stop_gateway
        everywhere redrive-denied 'dead letters wait'
        prints_nothing drmq-recv dead -e

        drmqctl quota set ann --produce 1
        drmqctl acl allow ann write --topic dead
        wait_until group_has '.dead == 1'
        drmq-send work two
        wait_until exhausted '.dying == 1'
        [ "$(drmq-recv dead -e | xargs)" = one ]
        drmqctl quota set ann --produce 1G
        [ "$(timeout 30 drmq-recv dead -n 2 | xargs)" = 'one two' ]
}

@test "dead letters that do not move are a notice, whatever the cause" {
        cluster_start 1 --listen "unix:$PWD/socket"
        # A mirror takes no dead letters. No other check knows this cause.
        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" socket dlq.g.work create run=0 3>&- &
        wait_until drmqctl topics describe dlq.g.work
        drmq-send work job
        run timeout 60 drmq-recv work -g g -n 1 --tries 1 --exec false
        cluster_until 90 grep -q 'The activity redrives has pending work' "$cluster/1/log"
        everywhere work-delayed 'the activity redrives on shard 1 has made no progress'
        drmqctl mirrors promote dlq.g.work
        wait_until eval 'drmqctl status --json | jq -e ".problems == []"'
}

@test "a result that another group decides" {
        cluster_start 1
        drmq-send work --keep-result 1h one
        drmq-recv work -g first -n 1 --exec cat
        drmq-recv work -g second -n 1 --exec cat
        everywhere results-dropped 'results were not stored'
}

@test "a schedule that keeps skipping" {
        cluster_start 1
        drmqctl schedules add alone alone --every 1s --no-overlap
        everywhere schedules-skipping '1 schedule keeps skipping'
}

@test "schedules, mirrors and cold storage, without any name" {
        mkdir secret-bucket
        cluster_start 1 --set "cold.url=file://$PWD/secret-bucket" --listen "unix:$PWD/socket"
        drmqctl topics create secret --local-retention 1d
        drmq-send secret hello
        drmqctl cold flush --wait
        rm secret-bucket/*/*/*.pack
        drmq-recv secret -e --idle 1s --timeout 1s || true
        everywhere cold-unreadable 'cannot read cold data'
        rm -r secret-bucket
        touch secret-bucket
        drmq-send secret again
        drmqctl cold flush
        everywhere cold-failing 'shard . cannot use the bucket'

        drmqctl schedules add secret secret --every 1s --value "$(printf '%2000s' x)"
        drmqctl topics alter secret --max-message-bytes 1K
        everywhere schedules-stuck '1 schedule cannot fire'
        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" socket secret-mirror create fail
        everywhere mirrors-failing '1 mirror is not being copied'
        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" socket secret-mirror stall=60000
        everywhere work-stalled 'the activity mirroring has made no progress'

        run -1 grep secret <(jq .problems status.json) <(page 1 /health)
        is_ready 1
}

@test "a topic whose configs disagree keeps its messages until it is repaired" {
        cluster_start 1 --listen "unix:$PWD/socket"
        drmqctl topics create control --retention 1s
        for topic in secret shortened; do
                perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" socket $topic mixed
                drmq-send $topic -k key value
        done
        restart 1
        everywhere configs-disagree 'the Kafka configs of 2 topics disagree'
        run -1 grep secret <(page 1 /health)
        run -1 drmqctl status
        [[ $output == *'drmqctl topics alter secret --cleanup VALUE --retention VALUE'* ]]
        drmq-send control later
        cluster_until 30 prints_nothing drmq-recv control -e
        [ "$(drmq-recv shortened -e)" = value ]

        run -1 drmqctl topics alter secret --cleanup compact
        [[ $output == *'give all the options'* ]]
        drmqctl topics alter secret --cleanup compact --retention default
        drmqctl topics alter shortened --cleanup compact --retention 1s
        cluster_until 30 prints_nothing drmq-recv shortened -e
        [ "$(drmq-recv secret -e)" = value ]
        drmqctl status
}

@test "a full disk is seen through another node, and leaves its node ready" {
        cluster_start 3
        cluster_ask 1
        touch full
        LD_PRELOAD=$(preload bad-disk) restart 3
        cluster_until 20 is_ready 3
        seq -f '%01000g' 3000 | drmq-send orders # a node notices when its log has to grow
        everywhere disk-full 'shard 1 has no room for new messages' 3
        jq -e '.problems[0] | .node == 3 and (.text | startswith("node 3 reports that "))' status.json
        page_has 3 /health ' 503$'
        is_ready 3
        in_tools disk-unrelieved 'node 3 stays nearly full because no other node'
}

@test "a split that has no space" {
        cluster_start 1
        drmq-send orders x
        touch full
        LD_PRELOAD=$(preload bad-disk) restart 1
        drmqctl shards split 1 orders
        everywhere split-postponed 'split of shard 1 is postponed because a disk is too full'
}

@test "a move that waits for verification" {
        cluster_start 3
        drmq-send orders x
        # A directory with the name of a checkpoint cannot be checked.
        for node in 1 2 3; do mkdir "$(cluster_data "$node")/shard-1/checkpoint-00000000000000099999"; done
        drmqctl shards alter 1 --replicas 1
        in_tools move-verifying 'shard 1 keeps a departing replica while node . verifies'
        # The balancer learns of it at its next poll.
        cluster_until 40 eval "drmqctl balance | grep 'departing replica stays until node'"
        cluster_until 40 status_lists move-blocked 'node . cannot verify or repair'
}

@test "corruption" {
        cluster_start 1
        for word in first second third; do drmq-send orders "$word"; done
        overwrite 1 second
        run -1 drmqctl scrub start --wait
        everywhere data-corrupt 'shard 1 has corrupt regions'
}

@test "a single node reports the corruption that a reader meets, and the readers fail" {
        cluster_start 1 --set log.scrub_interval=off
        for word in first second third; do drmq-send orders "$word"; done
        restart 1 --set log.scrub_interval=off # no message is left in memory
        cluster_wait_healthy
        overwrite 1 second
        drmqctl status

        run -7 timeout 60 drmq-recv orders -g workers -e --backoff 1h
        [[ $output == first$'\n'third$'\n'*'are corrupt'* ]]
        everywhere data-corrupt 'shard 1 has corrupt regions'
        wait_until grep -q 'Offsets 1 to 1 of topic orders, partition 0, are corrupt' "$cluster/1/log"
        # The job is still unfinished in the next run. With one try, it is given up during the run.
        run -7 timeout 60 drmq-recv orders -g workers -e --backoff 1h
        run -7 timeout 60 drmq-recv orders -g hasty -e --tries 1 --exec cat
        timeout 60 drmq-recv orders -g hasty -e --tries 1 --exec cat

        run -1 timeout 60 kcat -b "$(cluster_address 1)" -C -t orders -o 1 -e
        [[ $output == *'Invalid message'* ]]
}

@test "a log whose end is corrupt" {
        cluster_start 1
        for word in first second third; do drmq-send orders "$word"; done
        cluster_kill 1
        overwrite 1 DRGW
        cluster_node_start 1
        everywhere log-unwritable 'shard 1 rejects writes: the end of its log is corrupt'

        # Only a data shard is affected.
        is_ready 1
        http GET /health
        replies 503
        http GET /ready
        replies 200
}

@test "replicas that differ" {
        cluster_start 2 --set log.checkpoint_size=1M
        CLUSTER_DRMQD=$DRMQ_BUILD/planted/bin/drmqd restart 2 --set log.checkpoint_size=1M --plant forget-producers
        cluster_wait_healthy
        seq -f '%01000g' 3000 | drmq-send orders
        everywhere replicas-differ 'shard 1 differs from another replica'
}

@test "a node that is cloned, and then rolled back" {
        cluster_start 3
        cluster_copy 1
        cluster_copy 3
        run ! cluster_run_copy 3
        in_tools node-cloned 'a second copy of node 3'
        in_gateway node-cloned 'a second copy of node 3'
        # Only the nodes that the copy has reached know of it.
        witness=$(grep -l 'uses a copy' "$cluster"/[12]/log | head -n 1 | xargs dirname | xargs basename)
        in_node node-cloned 'a second copy of node 3' "$witness"

        cluster_kill 2
        drmq-send orders forgotten
        # clones.bats explains why the victim is the follower.
        cluster_until 20 eval 'cluster_leader 1 >leader'
        leader=$(<leader) victim=$((4 - leader))
        cluster_kill "$victim"
        cluster_roll_back "$victim"
        cluster_until 20 eval "! cluster_leader 1 $leader"
        cluster_node_start "$victim"
        in_node replica-rolled-back 'was rolled back' "$victim" .
}

@test "a cleaner that cannot delete files" {
        LD_PRELOAD=$(preload bad-disk) cluster_start 1 --set log.clean_within=1s
        drmq-send gone x
        seq -f '%01000g' 1000 | drmq-send kept
        drmqctl topics purge gone --yes
        drmqctl clean --wait # moves the other topic to the store
        touch undeletable
        drmqctl topics purge kept --yes
        everywhere purge-overdue 'shard 1 has kept purged messages'
}

@test "a cluster that is incomplete" {
        cluster_start 1
        cluster_add_node 2
        drmqctl node add 2 "$(cluster_address 2)"
        everywhere node-expected 'node 2 has not joined yet'
        jq -e '.replication_ok == false' status.json
}

@test "a node without a cluster answers only probes" {
        for node in 1 2 3; do cluster_add_node "$node"; done
        cluster_node_start 1 --peers "$(cluster_peers_of 1)"
        in_node not-serving 'the node is starting' 1 'Waiting for other nodes'
        page_has 1 /ready ' 503$'
        [ "$(cluster_status 1 300ms)" = 5 ]
}

@test "a node that is slow, drained and removed" {
        cluster_start 3
        cluster_ask 1
        drmqctl topics create orders --replicas 3
        drmq-send events x
        LD_PRELOAD=$(preload slow-sync) SLOW_SYNC=$PWD/slow restart 3
        cluster_wait_healthy
        for shard in $(drmqctl leader --json | jq .shard); do cluster_until 20 drmqctl transfer-leader "$shard" --to 2; done
        echo 600000 >slow
        drmq-send events x
        everywhere replica-behind 'node 3 is .* shard 1' 2
        cluster_until 40 page_has 3 /ready '^not ready: the node is slow .its disk hangs .* 503$'
        cluster_until 40 status_lists node-slow ''
        cluster_until 20 eval "drmqctl status --json | lists node-slow 'node 3 is slow .its disk hangs'"
        cluster_until 20 feed_lists node-slow 'node 3 is slow'
        cluster_until 20 page_has 3 /metrics 'drmq_node_slow\{cause="disk"\} 1'
        cluster_until 20 grep -q 'Node 3 is slow: its disk hangs' "$cluster/1/log"

        cluster_kill 3
        cluster_node_start 3
        cluster_wait_healthy
        drmqctl node drain 3
        everywhere node-draining 'node 3 is draining'
        drmqctl node remove 3 --yes
        everywhere placement-unmet 'has 2 of the 3 replicas'
        cluster_add_node 4
        drmqctl node add 4 "$(cluster_address 4)"
        everywhere voters-missing 'shard . has 2 of 3 voters'
}

@test "lost nodes, and a transaction that waits for them" {
        cluster_start 3
        drmqctl balance pause
        drmqctl topics create single --replicas 1
        node=$(drmqctl topics describe single --json | jq '.partitions[0].leader')
        cluster_ask "$node"
        cluster_kill $((node % 3 + 1))
        everywhere node-down "node $((node % 3 + 1)) is down" "$node"
        cluster_until 20 is_ready "$node"

        open_transaction single --transaction-timeout 4s
        cluster_kill $(((node + 1) % 3 + 1))
        everywhere no-leader 'shard 0 has no leader' "$node"
        page_has "$node" /ready ' 503$'
        http GET /ready
        replies 503
        everywhere transaction-overdue 'a transaction is past its timeout' "$node"
}

@test "only clients notice a node that they cannot reach" {
        cluster_start 2
        mapfile -t ports < <(cluster_ports 3)
        restart 1 --listen "127.0.0.1:${ports[0]}" --set "node.advertise=$(cluster_address 1)" --set "node.advertise_on=out:${ports[0]}=127.0.0.1:${ports[0]}"
        restart 2 --listen "127.0.0.1:${ports[1]}" --set "node.advertise=$(cluster_address 2)" --set "node.advertise_on=out:${ports[1]}=127.0.0.1:${ports[2]}"
        cluster_wait_healthy
        for shard in 0 1; do cluster_until 20 drmqctl transfer-leader "$shard" --to 1; done
        export DRMQ_BROKERS=127.0.0.1:${ports[0]}
        in_tools node-unreachable 'node 2 is unreachable'
        in_gateway node-unreachable 'node 2 is unreachable'
        run -0 drmqctl status
        [[ $output == *'Not everything was checked: node 2 is unreachable'* ]]

        cluster_until 20 drmqctl -b "$(cluster_address 1)" transfer-leader 1 --to 2
        in_tools leader-unreachable 'node 2 is unreachable'
        in_gateway leader-unreachable 'node 2 is unreachable'
}

@test "a node's own machine cannot reach another node's address for clients" {
        tls_setup
        (umask 077 && echo 'the secret of this cluster' >secret)
        secured=("${tls_options[@]}" --set "cluster.secret_file=$PWD/secret" --set "tls.ca_file=$tls/ca.pem")
        cluster_start 2 "${secured[@]}"
        restart 1 "${secured[@]}" --listen "unix:$PWD/socket"
        cluster_wait_healthy
        restart 2 "${secured[@]}" --set "tls.advertise=127.0.0.1:$(cluster_ports 1)"
        for shard in 0 1; do cluster_until 20 drmqctl transfer-leader "$shard" --to 1; done
        export DRMQ_BROKERS=unix:$PWD/socket
        cluster_until 40 status_lists address-unreachable 'node 2 does not answer'
}

@test "a node with an expired certificate is neither healthy nor ready" {
        tls_setup
        tls_certificate node DNS:localhost,IP:127.0.0.1 ca -1
        cluster_start 1
        restart 1 "${tls_options[@]}"
        everywhere tls-unavailable 'no client can connect over TLS'
        page_has 1 /ready 'has expired.* 503$'
        page_has 1 /metrics 'drmq_healthy 0'
        tls_certificate node DNS:localhost,IP:127.0.0.1
        cluster_until 20 is_ready 1
        page_has 1 /metrics 'drmq_healthy 1'

        tls_certificate node DNS:other.example.org
        everywhere certificate-invalid 'does not cover the name that clients are given'
}

@test "two nodes without a link, which make the third indispensable" {
        cluster_start 3
        cluster_ask 1
        cat "$(cluster_node_dir 2)/port" >refused
        LD_PRELOAD=$(preload bad-network) REFUSED_PORTS=$PWD/refused restart 3
        for shard in 0 1; do cluster_until 20 drmqctl transfer-leader "$shard" --to 1; done
        everywhere link-down 'nodes 2 and 3 have no link'
        everywhere node-critical 'shard 0 cannot lose node 1 .nodes 2 and 3 have no link'
        run -1 drmqctl node ok-to-stop 1
        [[ $output == *'Shard 1 would have no quorum: nodes 2 and 3 have no link'* ]]
        drmqctl node ok-to-stop 3
        page_has 3 /ready '^not ready: shard . cannot lose node 1 .* 503$'
        is_ready 2

        rm refused
        cluster_wait_healthy
        cluster_until 20 is_ready 3
}

@test "layouts that cannot lose a node or a rack" {
        cluster_start 2
        everywhere two-sites 'two nodes need each other'
        cluster_add_node 3
        drmqctl node add 3 "$(cluster_address 3)"
        cluster_node_start 3 --join "$(cluster_address 1)"
        cluster_wait_healthy
        drmqctl topics create secret --replicas 2
        drmqctl topics create safe
        everywhere few-replicas 'topics have fewer than three replicas'
        jq -e '.problems | map(.text) == ["these topics have fewer than three replicas: secret"]' status.json
        jq -e '.problems[0].action | contains("topics alter TOPIC --replicas 3")' status.json
        run -1 grep secret <(page 1 /health)
}

@test "a throttle that was left behind" {
        cluster_start 1
        drmqctl config set cluster.throttle_bytes_per_second 1M
        everywhere copy-throttled 'throttled to 1048576 bytes per second'
}

@test "a rejected certificate" {
        tls_setup
        cluster_start 1 "${tls_options[@]}"
        : >"$tls/node.pem"
        everywhere certificate-invalid 'the new TLS certificate files were rejected'
}

@test "an expiring certificate, and changed configuration files" {
        tls_setup
        tls_certificate node DNS:localhost,IP:127.0.0.1 ca 5
        : >node.conf
        cluster_start 1 "${tls_options[@]}" --config "$PWD/node.conf"
        everywhere certificate-expiring 'expires in less than two weeks'
        tls_certificate node DNS:localhost,IP:127.0.0.1
        printf '[topics]\npartitions=2\n' >node.conf
        everywhere config-changed 'topics.partitions has changed.*reload'
        drmqd --reload "$(cluster_pid 1)"
        drmqctl status --json | jq -e '.problems == []'
        printf '[topics]\npartitions=many\n' >node.conf
        in_tools config-changed 'a restart would fail'
        printf '[cluster]\njoin=127.0.0.1:1\n' >node.conf
        in_tools config-changed 'a cluster of its own'
}

@test "a rotation that is not finished" {
        echo the-first-metrics-token >token
        cluster_start 1 --set "auth.metrics_token_file=$PWD/token"
        echo the-second-metrics-token >token.incoming
        drmqd --reload "$(cluster_pid 1)"
        everywhere rotation-unfinished 'a key rotation is unfinished .metrics-token.'
        mv token.incoming token
        drmqd --reload "$(cluster_pid 1)"
        drmqctl status --json | jq -e '.problems == []'
}

@test "a key that a rotation has replaced is used again" {
        echo the-first-metrics-token >token
        cluster_start 1 --set "auth.metrics_token_file=$PWD/token"
        id=$(python3 -c 'import hmac; print(hmac.digest(b"the-first-metrics-token", b"DRMQ key id", "sha256")[7::-1].hex().upper())')
        drmqctl config set "auth.retired.$id" metrics-token
        everywhere key-retired 'from before a rotation is in use .metrics-token.'
        drmqctl config unset "auth.retired.$id"
        drmqctl status --json | jq -e '.problems == []'
}

@test "a gateway that is stopped, and an address file that cannot be written" {
        local port

        port=$(cluster_ports 1)
        cluster_start 1
        restart 1 --set "node.gateway=http://127.0.0.1:$port" --set "node.address_file=$PWD/live/addresses"
        everywhere gateway-down 'the gateway does not respond'
        NOTIFY_SOCKET='' drmq-gateway --listen "127.0.0.1:$port" 2>/dev/null 3>&- &
        own_gateway=$!
        in_tools gateway-down 'node.address_file cannot be written'
        mkdir live
        cluster_until 20 drmqctl status
        grep -x "http://127.0.0.1:$port" live/addresses
}

@test "an identity provider that cannot be reached" {
        cluster_start 1
        drmqctl config set oidc.audience drmq
        drmqctl config set oidc.issuer "http://127.0.0.1:$(cluster_ports 1)"
        everywhere issuer-unavailable 'keys cannot be fetched'
        drmqctl config unset oidc.issuer
        cluster_wait_healthy
}

@test "a deny that can match nobody" {
        cluster_start 1
        with_libdrmq python3 "$BATS_TEST_DIRNAME/../lib/bulk_access.py" deny 1 'User:oidc:*' orders
        in_tools deny-ineffective '1 deny ACL can match nobody'
}

@test "suspended logins, which admit no caller of the gateway" {
        echo 0123456789abcdef0123456789abcdef >token
        chmod 600 token
        cluster_start 1 --listen "unix:$PWD/socket" --set "auth.metrics_token_file=$PWD/token"
        export DRMQ_BROKERS=unix:$PWD/socket
        login=(-H "Authorization: Bearer $(<token)")
        drmqctl users add anna --no-password
        drmqctl users add mallory --no-password
        drmqctl users remove mallory
        drmq-send orders x
        cluster_kill 1 TERM
        rm -f "$(cluster_data 1)"/shard-0/checkpoint-*
        overwrite 0 mallory
        drmqctl log accept-loss "$(cluster_data 1)" --yes
        cluster_node_start 1
        in_tools logins-suspended 'logins are suspended'
        in_node logins-suspended 'logins are suspended'
}

@test "a gateway without a login learns of a lost quorum from the errors that it gets" {
        responds() { http GET "$1" "${@:4}" && replies "$2" "$3"; }

        (umask 077 && echo 'the secret of this cluster' >secret)
        cluster_start 2 --set "cluster.secret_file=$PWD/secret"
        drmqctl users add boss --admin --no-password
        token=$(drmqctl tokens create boss)
        drmqctl config set auth.anonymous none
        cluster_ask 1
        start_gateway --timeout 2s
        cluster_until 20 responds /health 200 '.leaders_checked == false'
        responds /ready 200 '.status == "ok"'
        cluster_kill 2
        cluster_until 20 responds /health 503 '.detail == "A shard has no leader."'
        cluster_until 20 responds /ready 503 '.detail == "Shard 0 has no leader."'

        cluster_kill 1
        responds /session 503 '.no_quorum == null' -H "Authorization: Bearer $token"
        cluster_node_start 1
        cluster_until 20 responds /session 503 .no_quorum -H "Authorization: Bearer $token"
        cluster_until 20 responds /session 503 .no_quorum
}
