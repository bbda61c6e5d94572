#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# real.sh [SECONDS]: runs a mixed load on three nodes and a gateway, for an hour by default. It fails if a client fails, if the
# cluster ends unhealthy, or if memory, descriptors or disk do not level off. The samples are kept in build/soak-real.tsv.
. "$(dirname "$0")/../bench/bench.bash"
duration=${1:-3600}
[[ $duration =~ ^[1-9][0-9]*$ ]] || die "The duration must be a number of seconds, not \"$duration\"."
bench_begin soak
cp "$bin/drmq-gateway" "$work/bin/"
samples=$root/build/soak-real.tsv

# Everything expires within two minutes, so a steady state is reached early.
bench_cluster 3 --set log.segment_size=4M --set log.checkpoint_size=8M --set log.clean_within=1min --set log.scrub_interval=10min \
        --set limits.dedup_age=2min --set transactions.id_expiry=2min
drmq-gateway --listen "unix:$work/gateway.sock" 2>"$work/gateway.log" &
gateway=$!
started+=("$gateway")
wait_for test -S "$work/gateway.sock"

http() { curl -sS --fail-with-body --noproxy '*' -m 60 --unix-socket "$work/gateway.sock" "http://localhost$1" "${@:2}"; }
sqs() { http / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "$2"; }

drmqctl topics create events payments --partitions 4 --retention 2min
drmqctl topics create dlq.workers.tasks outputs --retention 2min
drmqctl topics create jobs tasks --cleanup acked
drmqctl topics create profiles --cleanup compact --tombstone-retention 1min
drmqctl schedules add tick jobs --every 1s --value tick >/dev/null
queue=$(sqs CreateQueue '{"QueueName":"orders.fifo","Attributes":{"FifoQueue":"true"}}' | jq .QueueUrl)

# These clients keep their connections for the whole run.
keep() {
        "$@" >/dev/null 2>>"$work/clients.log" &
        started+=("$!")
}
keep drmq-bench send events --size 1K --rate 200/s --linger 100ms --duration "$((duration + 600))s"
keep drmq-recv events -g ordered --ordered
keep kcat -q -b "$DRMQ_BROKERS" -G analytics events payments
keep drmq-recv jobs -g workers --per-key 1
keep drmq-recv tasks -g workers --tries 2 --backoff 1s --exec 'grep good' --to outputs
disown -a

# Each round has new connections, keys, ids and names, which show whatever is never freed.
round() {
        local n=$1 receipt

        jq -nc "range(500) | {key: \"$n-\(. % 50)\", value: \"job\", dedup_id: \"$n-\(.)\", priority: (. / 125 | floor),
                delay_ms: (if . < 50 then 3000 else 0 end)}" | http /topics/jobs/produce --data-binary @-
        drmq-send tasks good good good bad
        seq -f "%g:profile $n" 1000 | drmq-send profiles -K :
        drmq-send profiles -k "guest-$n" present
        drmq-send profiles --tombstone "guest-$n"
        seq 100 | drmq-send payments --atomic
        seq 100 | timeout 60 kcat -q -P -b "$DRMQ_BROKERS" -t payments -z lz4 -X "transactional.id=payer-$n"

        sqs SendMessage "{\"QueueUrl\":$queue,\"MessageBody\":\"order\",\"MessageGroupId\":\"$n\",\"MessageDeduplicationId\":\"$n\"}"
        receipt=$(sqs ReceiveMessage "{\"QueueUrl\":$queue,\"WaitTimeSeconds\":20}" | jq -e '.Messages[0].ReceiptHandle')
        sqs DeleteMessage "{\"QueueUrl\":$queue,\"ReceiptHandle\":$receipt}"

        drmq-send "scratch-$n" message
        drmq-recv "scratch-$n" -g "scratch-$n" -n 1
        drmqctl topics delete --yes "scratch-$n"
        http /metrics
}

sample() { # NAME PID [DIRECTORY]
        local descriptors=("/proc/$2/fd"/*)

        printf '%s\t%s\t%s\t%s\n' "$SECONDS" "$1" memory_kib "$(memory "$2" RssAnon)" "$SECONDS" "$1" descriptors "${#descriptors[@]}"
        # Files disappear while du runs.
        [ -z "${3-}" ] || printf '%s\t%s\tdisk_kib\t%s\n' "$SECONDS" "$1" "$(du -sk "$3" 2>/dev/null | cut -f 1)"
}

SECONDS=0
for ((n = 1; SECONDS < duration; n++)); do
        round "$n" >/dev/null
        for pid in "${started[@]}" $(cat "$cluster"/*/pid); do
                [ -e "/proc/$pid" ] || die "Process $pid has ended: $(tail -n 5 "$work"/*.log "$cluster"/*/log)"
        done
        for node in 1 2 3; do
                sample "node$node" "$(cluster_pid "$node")" "$(cluster_data "$node")"
        done
        sample gateway "$gateway"
        read -r -t 5 _ <>"$work/pause" || true
done >"$samples"

status=0
drmqctl status || status=1
awk -f "$root/tests/soak/level.awk" "$samples" || status=1
exit "$status"
