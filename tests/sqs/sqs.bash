# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers for the suites that run real SQS clients, which install.sh installs.

load ../gateway/gateway

sqs_build=$(realpath "$BATS_TEST_DIRNAME/../../build")
venv=$sqs_build/sqs-venv/bin

# Call this in setup(), once $url is set. The clients get dummy credentials and none of the user's AWS settings or proxies.
sqs_setup() {
        unset "${!AWS_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL,NO}_PROXY PYTHONDONTWRITEBYTECODE
        # If a Python client falls back to an address of AWS, its request ends at the gateway, which is no proxy.
        export https_proxy=$url no_proxy=127.0.0.1
        export AWS_ENDPOINT_URL=${url:?} AWS_ACCESS_KEY_ID=drmq AWS_SECRET_ACCESS_KEY=drmq AWS_REGION=us-east-1 \
                AWS_DEFAULT_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true AWS_CSM_ENABLED=false \
                AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null BOTO_CONFIG=/dev/null
        export PYTHONPATH=$BATS_TEST_DIRNAME PYTHONPYCACHEPREFIX=$sqs_build/sqs-venv/cache SQS_NODE_DIR=$sqs_build/sqs-node
        cd "$BATS_TEST_TMPDIR" || return
}

# Kills what in_background started. bats shows the logs if the test has failed.
sqs_teardown() {
        local file

        for file in *.pid; do
                [ -e "$file" ] || continue
                kill -KILL -- "-$(cat "$file")" 2>/dev/null || true
                tail -v -n 30 "${file%.pid}.log"
        done
}

# Version 1 of the CLI ignores AWS_ENDPOINT_URL for SQS.
sqs() { timeout --kill-after=5 120 "$venv/aws" --endpoint-url "${url:?}" sqs "$@"; }

# boto FUNCTION [ARGUMENT]...: calls a function of boto_cases.py.
boto_cases=("$venv/python" -m boto_cases)
boto() { timeout --kill-after=5 400 "${boto_cases[@]}" "$@"; }

celery_worker=("$venv/celery" -A tasks worker --concurrency 2 --loglevel WARNING)

# in_background NAME COMMAND...: runs a client in its own process group, which timeout creates. It writes to NAME.log.
in_background() {
        timeout --kill-after=5 600 "${@:2}" >"$1.log" 2>&1 </dev/null 3>&- &
        echo $! >"$1.pid"
}

is_running() { kill -0 "$(cat "$1.pid")"; }

# finish NAME: waits for that client, and returns its exit status.
finish() { wait "$(cat "$1.pid")" && rm "$1.pid"; }

# action NAME JSON [CURL OPTION]...: sends a request without an SDK, which takes a second to start. See `replies`.
action() {
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                ${AWS_SESSION_TOKEN:+-H "X-Amz-Security-Token: $AWS_SESSION_TOKEN"} -d "$2" "${@:3}"
}

queue_url() { echo "$url/000000000000/$1"; }

# create_queue NAME [ATTRIBUTES]
create_queue() {
        action CreateQueue "{\"QueueName\":\"$1\"${2:+,\"Attributes\":$2}}"
        replies 200
}

# is_drained QUEUE: whether no message is visible, in flight or delayed.
is_drained() {
        action GetQueueAttributes "{\"QueueUrl\":\"$(queue_url "$1")\",\"AttributeNames\":[\"All\"]}"
        replies 200 '.Attributes | [.["ApproximateNumberOfMessages" + ("", "NotVisible", "Delayed")]] == ["0", "0", "0"]' 2>/dev/null
}
