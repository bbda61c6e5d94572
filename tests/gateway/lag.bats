#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # http() sets it
#
# Lag counts only messages that still exist: for each way to remove them, each kind of group and each way to ask.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

# shellcheck disable=SC2034 # for wait_until
# Creates a topic with one message, and a work queue and a committed offset that have finished it.
begin() { # TOPIC [OPTION OF topics create]...
        drmqctl topics create "$@"
        drmq-send "$1" -K : k:first
        drmq-recv "$1" -g "$1-queue" -e >/dev/null
        drmqctl groups commit "$1-offsets" "$1" 1
}

lags() { # TOPIC
        local kind

        drmqctl groups list --json | jq "select(.topic == \"$1\") | .lag"
        drmqctl metrics | awk -v topic="topic=\"$1\"" '/^drmq_(offset_)?group_lag_messages/ && index($1, topic) { print $2 }'
        http GET /consumer-groups
        jq ".groups[] | select(.topic == \"$1\") | .lag" <<<"$body"
        for kind in queue offsets; do
                drmqctl groups describe "$1-$kind" --json | jq .lag
                http GET "/consumer-groups/$1-$kind"
                jq .lag <<<"$body"
        done
}

lag_is() { # TOPIC N
        local all

        all=$(lags "$1")
        echo "Lags: ${all//$'\n'/ }"
        [ "$(grep -cx "$2" <<<"$all")" -eq 10 ]
}

@test "purged messages" {
        begin purged
        seq 10 | drmq-send purged
        lag_is purged 10
        drmqctl topics purge purged --before 8 --yes
        lag_is purged 3
        drmqctl top -n 1 --json | jq -e '[.groups[] | select(.topic == "purged") | .lag] == [3, 3]'
}

@test "messages that retention has deleted" {
        begin aged
        seq 10 | drmq-send aged
        drmqctl topics alter aged --retention 1s
        wait_until lag_is aged 0
}

@test "messages that compaction has removed" {
        begin compacted --cleanup compact
        seq 1000 | awk '{ print "k" ($1 % 5 ? $1 % 5 : "") ":" $1 }' | drmq-send compacted -K :
        drmqctl clean --wait
        lag_is compacted 5
        drmq-send compacted -K : k:newer
        lag_is compacted 6
}

@test "expired messages" {
        begin expiring
        drmq-send expiring a
        seq 10 | drmq-send expiring --ttl 100ms
        drmq-send expiring b
        drmq-send expiring --ttl 1h c
        wait_until lag_is expiring 3
        drmqctl topics describe expiring --json | jq -e '.live_messages == 4'
}
