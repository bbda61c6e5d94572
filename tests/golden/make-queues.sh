#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-queues.sh NAME BIN: like make.sh, for a FIFO queue of the SQS API with a redrive policy.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-queues.sh NAME BIN}
bin=$(realpath "${2:?usage: make-queues.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --listen "unix:$work/socket" --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
drmq-gateway -b "$DRMQ_BROKERS" --listen "unix:$work/http" >"$work/gateway" 2>&1 &
gateway=$!
trap 'kill "$pid" "$gateway" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
timeout 60 bash -c "until drmqctl leader && [ -S $work/http ]; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1

create() { curl -fsS --unix-socket "$work/http" http://localhost/ -H 'X-Amz-Target: AmazonSQS.CreateQueue' -d "$1" >/dev/null; }
create '{"QueueName": "dead.fifo", "Attributes": {"FifoQueue": "true"}}'
create '{"QueueName": "jobs.fifo", "tags": {"team": "mail"}, "Attributes": {"FifoQueue": "true", "VisibilityTimeout": "77",
        "RedrivePolicy": "{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead.fifo\", \"maxReceiveCount\": 1}"}}'
seq 3 | drmq-send jobs.fifo -k anna
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
