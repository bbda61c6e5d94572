#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-outside-owners.sh NAME BIN: like make.sh, for the record of an outside user, and for a schedule and a
# redrive policy whose owner has its rights from a group.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"
. "$(dirname "$0")/../lib/oidc.bash"

make -s -C "$here/../.." build/oidc-provider/installed
wait_until() { await "$*"; }
BATS_FILE_TMPDIR=$work start_provider
provider=$(<"$work/provider/pid")
trap 'kill -KILL "$provider" "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT

start_with --set "oidc.issuer=$ISSUER" --set oidc.audience=drmq
drmqctl users add oidc:bob --no-password
drmqctl acl add Group:night allow all --topic ticks --topic work --topic dead --group sqs
drmqctl topics create ticks
(umask 077 && provider_sign '{"sub": "ann", "groups": ["night", "all"]}' >"$work/token")
DRMQ_TOKEN_FILE=$work/token drmqctl schedules add tick ticks --every 1h --value x
drmq-gateway -b "$DRMQ_BROKERS" --listen "unix:$work/http" >"$work/gateway" 2>&1 &
pids+=($!)
await "test -S $work/http"

create() {
        curl -fsS --unix-socket "$work/http" http://localhost/ -H 'X-Amz-Target: AmazonSQS.CreateQueue' \
                -H "Authorization: Bearer $(<"$work/token")" -d "$1" >/dev/null
}
create '{"QueueName": "dead"}'
create '{"QueueName": "work", "Attributes": {
        "RedrivePolicy": "{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\", \"maxReceiveCount\": 1}"}}'
save TERM stopped
