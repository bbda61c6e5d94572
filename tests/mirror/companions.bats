#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A queue and its companions (lib/base/companions.h) when it is deleted, purged, mirrored and restored.
# shellcheck disable=SC2154 # gateway.bash sets variables

load ../gateway/gateway
load ../lib/access

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        queue='jobs'
}
teardown() {
        local name

        stop_gateway
        [ -z "${cluster:-}" ] || cluster_teardown
        for name in d standby; do
                [ ! -e "$(drmqd_dir "$name")/pid" ] || stop_drmqd "$name" KILL
                rm -rf "$(drmqd_dir "$name")"
        done
}

post() { http POST "/consumer-groups/g/topics/$queue/$1" -d "$2" "${@:3}" && replies 200; }
receive() { post receive '{"wait_ms":30000,"lease_ms":600000}' && lease=$(jq -e '.messages[0].lease' "$reply"); }
succeed() { receive && post ack "{\"lease\":$lease,\"results\":[{\"value\":\"ok\",\"keep_ms\":600000}]${1:+,$1}}"; }
job() { echo "{\"topic\":\"$1\",\"value\":\"$2\"}"; }
holds() { [ "$(all_of "$1" 2>/dev/null | sed 's/ *$//' | sort | paste -sd ' ')" = "$2" ]; } # TOPIC VALUES
topics() { drmqctl topics list --json "$@" | jq -r .topic; }
has_topic() { topics "${@:2}" | grep -qxF "$1"; }
has_no_orphans() { [[ $(topics) != *_deleted* ]]; }
has_batch() { drmqctl batches list --json | jq -es "any($1)" >/dev/null; }
summary_is() { all_of calls -f '%h\n' | grep -F "\"queue\":\"$1\"" | grep "\"succeeded\":$2"; }
restore() { run --separate-stderr timeout --kill-after=5 120 env TMPDIR="$PWD" drmq-snapshot restore-topic --json "$@"; }

# Approves the step of the copy that is held from sending to the topic.
approve() { # COPY TOPIC
        local held=".topic == \"$1\" and (.problem // \"\" | test(\"restored copy.* topic $2 \"))"

        wait_until has_batch "$held"
        drmqctl batches approve "$1" "$(drmqctl batches list --json | jq -r "select($held).step")"
}

block() { drmqctl topics create "$1" --partitions 1 --max-partition-bytes 1K && drmq-send "$1" --compress none "$(printf '%-2000s' full)"; }
unblock() { drmqctl topics alter "$1" --max-partition-bytes 1G; }
# Acknowledges a job whose follow-ups go to these topics.
chain() { # VALUE TOPIC...
        local topic list=

        for topic in "${@:2}"; do list+=${list:+,}$(job "$topic" "$1"); done
        drmq-send "$queue" --partition "${partition:-0}" job
        succeed "\"follow_ups\":[{\"jobs\":[$list]}]"
}
start_batch() {
        post batches "{\"jobs\":[{\"value\":\"a\"},{\"value\":\"b\"}],\"then\":$(job calls 'then'),\"on_failure\":$(job calls failure)}" \
                -H "Idempotency-Key: $SRANDOM"
}
half_batch() { start_batch && succeed && wait_until has_batch ".topic == \"$queue\" and .state == \"running\""; }

# Leaves a follow-up that waits for the full topic "next", and a half-finished batch.
begin() {
        start_drmqd
        start_gateway
        drmqctl topics create jobs calls --partitions 1
        block next
        chain one next
        half_batch
}

# Each companion, and whether it is listed, readable by the queue's worker, mirrored, restored, exported and left by a deletion.
declare -gA expected=(
        [DEAD_LETTERS]='^dlq\.g\.QUEUE$ yes yes yes yes yes yes'
        [RESULTS]='^drmq-results\.QUEUE$ no yes yes yes yes no'
        [STEPS]='^drmq-steps\.QUEUE$ no no yes yes yes no'
        [ORPHANS]='^drmq-steps\._deleted[0-9]+\.QUEUE$ no no no no no yes'
)
answer() { if "$@" >/dev/null 2>&1; then echo yes; else echo no; fi; }
matches() { topics "${@:2}" | grep -qE "$1"; }
is_limited() { drmqctl topics describe "$1" --json | jq -es 'any(.max_partition_bytes > 0)'; }
is_listed() { drmqctl topics list --table | grep -qF "$1 "; }

@test "each row of the table of companions is treated as it says" {
        rows=$(sed -n 's/^ *\[COMPANION_\([A-Z_]*\)\] = .*/\1/p' "$BATS_TEST_DIRNAME/../../lib/base/companions.c" | sort | xargs)
        [ "$rows" = "$(printf '%s\n' "${!expected[@]}" | sort | xargs)" ]

        begin
        drmqctl topics delete jobs --yes
        drmqctl topics create jobs --partitions 1 --max-partition-bytes 1M
        drmq-send jobs dead
        receive
        post nack "{\"lease\":$lease,\"reject\":true}"
        wait_until holds dlq.g.jobs dead
        drmqctl topics alter dlq.g.jobs --retention 9d
        chain two next
        TCP=$(<"$(drmqd_dir d)/address")
        add_user worker
        add_user barred
        drmqctl acl allow worker read --topic jobs --group g
        drmqctl acl allow barred read --topic '*' --group '*'
        drmqctl acl add barred deny read --topic jobs
        start_drmqd_as standby
        standby=unix:$(drmqd_dir standby)/socket
        DRMQ_BROKERS=unix:$(drmqd_dir d)/socket
        timeout 120 drmq-mirror --from "$DRMQ_BROKERS" -b "$standby" --topics jobs --groups '*' --exit
        drmq-snapshot create --to backup.tar.zst
        restore jobs backup.tar.zst --as copy
        expect 0
        drmqctl topics purge jobs --yes
        drmqctl export >exported
        drmqctl apply exported --prune --yes

        declare -A found names
        is_limited jobs
        for row in $rows; do
                pattern=${expected[$row]%% *}
                name=$(topics | grep -E "${pattern/QUEUE/jobs}")
                names[$row]=$name
                drmq-recv "$name" -e --fail-if-empty
                denied barred 'may not' drmq-recv "$name" -e
                [ "$(answer is_limited "$name")" = no ]
                found[$row]="$pattern $(answer is_listed "$name") $(answer as worker drmq-recv "$name" -e)"
                found[$row]+=" $(answer has_topic "$name" -b "$standby") $(answer matches "${pattern/QUEUE/copy}")"
                found[$row]+=" $(answer grep -F "$name]" exported)"
        done
        kafka_delete_topic jobs
        for row in $rows; do
                diff <(echo "${expected[$row]}") <(echo "${found[$row]} $(answer has_topic "${names[$row]}")")
        done
        # The steps of a mirror are deleted with it.
        kafka_delete_topic jobs "$standby"
        [ "$(topics -b "$standby")" = dlq.g.jobs ]
}

@test "every way to delete a queue sends its work for other queues" {
        by_tool() { drmqctl topics delete "$queue" --yes; }
        by_http() { http DELETE "/topics/$queue" && replies 204; }
        by_prune() { drmqctl export | sed "/^\[topic .*$queue\]/,/^\$/d" >exported && drmqctl apply exported --prune --yes; }
        by_sqs() { sqs DeleteQueue "{\"QueueUrl\":\"$url/000000000000/$queue\"}"; }
        sqs() { http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "$2" && replies 200; }
        start_drmqd
        start_gateway
        drmqctl topics create calls tool http prune --partitions 1
        sqs CreateQueue '{"QueueName":"sqs"}'
        block next
        for queue in tool http prune sqs; do
                chain "$queue" next
                half_batch
                "by_$queue"
                wait_until summary_is "$queue" 1
        done
        wait_until has_batch '.state == "stuck" and (.topic | test("^_deleted[0-9]+.tool$"))'
        holds next full
        unblock next
        wait_until has_no_orphans
        holds next 'full http prune sqs tool'
        holds calls 'failure failure failure failure'
        [ "$(topics | sort | xargs)" = 'calls next' ]
}

@test "the failure callback that a deletion causes brings no deleted topic back, but other work does" {
        begin
        drmqctl topics delete calls jobs next --yes
        wait_until has_no_orphans
        [ "$(topics)" = next ]
        holds next one

        # Here the callbacks are stored before their topic is deleted. A purge fails the last batch before its queue's deletion.
        for verb in describe 'purge --yes'; do
                drmqctl topics create jobs --partitions 1
                block calls
                half_batch
                # shellcheck disable=SC2086 # words
                drmqctl topics $verb jobs
                [ "$verb" = describe ] || wait_until has_batch '.state == "stuck"'
                drmqctl topics delete jobs --yes
                wait_until has_batch '.state == "stuck"'
                drmqctl topics delete calls --yes
                wait_until has_no_orphans
                if [ "$verb" = describe ]; then [ "$(topics)" = next ]; else holds calls failure; fi
        done
        [ "$(grep -c 'queue jobs was deleted.*dropped.*topic calls' "$(drmqd_dir d)/log")" = 2 ]
}

@test "a queue that is created again at once inherits no work, and a purge loses none" {
        start_drmqd
        start_gateway
        drmqctl topics create jobs calls --partitions 1
        block next
        drmq-send jobs --compress none "$(printf '%-2000s' job)"
        drmqctl topics alter jobs --max-partition-bytes 1K
        succeed "\"follow_ups\":[{\"jobs\":[$(job jobs own),$(job next old)]}]"
        drmqctl topics delete jobs --yes
        drmqctl topics create jobs --partitions 1
        chain new next
        half_batch
        drmqctl topics purge jobs --yes
        wait_until holds calls failure
        summary_is jobs 1
        unblock next
        wait_until has_no_orphans
        wait_until holds next 'full new old'
        holds jobs ''
}

@test "steps can be dropped on purpose, and the names of orphans are reserved" {
        start_drmqd
        start_gateway
        drmqctl topics create jobs calls --partitions 1
        block next
        chain dropped next
        drmqctl topics delete jobs --yes
        drmqctl topics delete "$(topics | grep _deleted)" --yes

        drmqctl topics create jobs --partitions 1
        half_batch
        drmqctl topics delete drmq-steps.jobs jobs --yes
        [ "$(topics | sort | xargs)" = 'calls next' ]

        queue=_deleted1.jobs
        drmqctl topics create "$queue"
        run start_batch
        [[ $output == *reserved* ]]
}

@test "the steps of a deleted queue on several shards survive a change of leader" {
        cluster_setup
        cluster_start 3 --set log.segment_size=1M
        drmqctl shards add
        cluster_wait_healthy
        start_gateway
        drmqctl topics create jobs --partitions 2
        drmqctl topics create calls --partitions 1
        [ "$(drmqctl topics describe jobs --json | grep -o '"shard":[0-9]*' | sort -u | wc -l)" = 2 ]
        block next
        for partition in 0 1; do chain "p$partition" next calls; done
        half_batch
        drmqctl topics delete jobs --yes
        for shard in 1 2; do
                node=$(cluster_leader "$shard")
                cluster_kill "$node"
                cluster_wait_leader "$shard" "$node"
                cluster_node_start "$node"
        done
        wait_until summary_is jobs 1
        unblock next
        wait_until has_no_orphans
        holds next 'full p0 p1'
        holds calls 'failure p0 p1'
}

@test "the orphaned steps of the golden fixture are sent" {
        mkdir "$(drmqd_dir d)"
        tar -C "$(drmqd_dir d)" -xzf "$BATS_TEST_DIRNAME/../golden/orphans/stopped.tar.gz"
        drmqctl log dump "$(drmqd_dir d)/data" --shard 0 | grep 'rename drmq-steps.jobs to drmq-steps._deleted'
        as_of "$(drmqd_dir d)" start_drmqd
        unblock next
        wait_until has_no_orphans
        holds next 'chained full'
}

@test "a restore brings back follow-ups and batches, and a copy holds them until they are approved" {
        for name in jobs copy; do
                [ "$name" = jobs ] || teardown
                queue='jobs'
                begin
                drmq-snapshot create --to "$name.tar.zst"
                drmqctl topics delete drmq-steps.jobs jobs --yes
                unblock next
                restore jobs "$name.tar.zst" --as "$name"
                expect 0
                if [ "$name" = copy ]; then
                        says 'held until you approve'
                        wait_until has_batch '.state == "stuck"'
                        holds next full
                        approve copy next
                fi
                wait_until holds next 'full one'
                holds calls ''
                queue=$name succeed
                [ "$name" = jobs ] || approve copy calls
                wait_until holds "drmq-steps.$name" ''
                holds calls 'then'
                summary_is "$name" 2
                holds next 'full one'
        done
}

@test "a restore after a deletion repeats no follow-up, and the batch can still succeed" {
        begin
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics delete jobs --yes
        wait_until holds calls failure
        restore jobs backup.tar.zst
        expect 0
        succeed
        unblock next
        wait_until has_no_orphans
        wait_until holds drmq-steps.jobs ''
        holds calls 'failure then'
        holds next 'full one'
}

@test "a batch that a purge has failed still gets its callback if it succeeds after a restore" {
        begin
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics purge jobs --yes
        wait_until holds calls failure
        restore jobs backup.tar.zst --as copy
        expect 0
        queue=copy succeed
        approve copy calls
        wait_until holds calls 'failure then'
}

@test "the deletion of a copy sends nothing to other queues" {
        begin
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics delete drmq-steps.jobs jobs --yes
        unblock next
        restore jobs backup.tar.zst --as copy
        expect 0
        drmqctl topics delete copy --yes
        wait_until has_no_orphans
        holds calls ''
        holds next full
}

@test "a copy of a step has only the rights of whoever stored the original" {
        is_held() { has_batch ".topic == \"$1\" and (.problem // \"\" | test(\"storer narrow may not write to topic $2\"))"; }

        begin
        TCP=$(<"$(drmqd_dir d)/address")
        add_user narrow
        drmqctl topics create secret
        drmq-snapshot create --to first.tar.zst
        drmqctl acl allow narrow all --topic jobs --topic drmq-steps.jobs --topic own --topic drmq-steps.own --topic 'drmq-results.*' --group '*'
        as narrow drmq-send drmq-steps.jobs -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=secret ' \
                -H drmq-step-storer=approved '{"id":"1","sends":{"secret":[{"value":"forged"}]}}'
        as narrow env TMPDIR="$PWD" drmq-snapshot restore-topic jobs first.tar.zst --as own
        drmq-snapshot create --to second.tar.zst
        for queue in jobs own; do
                restore "$queue" second.tar.zst --as "copy-of-$queue"
                expect 0
        done
        wait_until is_held copy-of-jobs secret
        wait_until is_held copy-of-own next
        holds secret ''
}

@test "a mirror with a narrow rule continues after a restart" {
        begin
        start_drmqd_as standby
        source=unix:$(drmqd_dir d)/socket
        DRMQ_BROKERS=unix:$(drmqd_dir standby)/socket
        TCP=$(<"$(drmqd_dir standby)/address")
        add_user narrow
        drmqctl acl allow narrow all --topic jobs --topic drmq-steps.jobs --topic 'drmq-results.*' --group '*'
        for _ in 1 2; do
                as narrow drmq-mirror --from "$source" --topics jobs --groups '*' --exit
        done
        drmq-recv drmq-steps.jobs -e -f '%h\n' | grep drmq-step-storer
}

@test "a restore reports the work that it cannot bring back" {
        begin
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics create drmq-steps.taken
        restore jobs backup.tar.zst --as taken
        expect 7
        says 'drmq-steps.taken was not restored'
        jq -e '.is_complete == false' <<<"$output"

        add_user owner
        drmqctl acl allow owner all --topic narrow --topic drmq-results.narrow --group '*'
        TCP=$(<"$(drmqd_dir d)/address")
        run --separate-stderr as owner env TMPDIR="$PWD" drmq-snapshot restore-topic jobs backup.tar.zst --as narrow
        expect 7
        says 'drmq-steps.narrow was not restored'
        holds narrow 'a b job'

        # The second part waits for its author's quota. The node of the restore has no such reason, and must still not send it.
        queue=unsent
        drmqctl topics create unsent --partitions 1
        drmqctl acl allow owner write --topic unsent --topic sent --topic calls
        part=$(post batches/parts "{\"jobs\":[{\"value\":\"$(printf '%09000d' 0)\"}]}" && jq .part "$reply")
        drmqctl quota set owner --produce 1/s
        post batches "{\"parts\":[$part,$part],\"on_failure\":$(job calls failure)}" -H 'Idempotency-Key: k' -u 'owner:the secret of owner'
        wait_until drmq-recv unsent -e --fail-if-empty
        drmq-snapshot create --to unsent.tar.zst
        drmqctl topics delete unsent --yes
        drmqctl quota set owner --produce 1G/s
        wait_until summary_is unsent 0
        restore unsent unsent.tar.zst --as sent
        expect 7
        says 'still being sent'
        approve sent sent
        wait_until has_batch '.topic == "sent" and .state == "running" and .total == 2'
}
