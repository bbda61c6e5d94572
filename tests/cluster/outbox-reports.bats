#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# How long the report on an outbox lasts, and whose report makes the cluster degraded.

load ../gateway/gateway

setup() { cluster_setup; }
teardown() {
        stop_gateway gateway KILL
        cluster_teardown
}

# The new topic is logged after the report.
report() { http POST /outbox/report -d "$1" "${@:2}" && replies 200 && drmqctl topics create "t$((++n))" --partitions 1; }
stuck_is() { drmqctl status --json | jq -e --arg is "$1" '[.problems[] | select(.code == "outbox-stuck").severity] | join("") == $is'; }
restart() { cluster_kill 1 "$1" && cluster_node_start 1 && cluster_wait_leader 0; }

@test "the alarm outlasts the leader" {
        cluster_start 3
        start_gateway
        report '{"database":"shop","waiting":7,"waiting_age_ms":90000}'
        cluster_kill "$(cluster_leader 0)"
        cluster_until 60 stuck_is degraded
}

@test "a limited user causes only a notice, which outlasts restarts and ends with a repair or with the user" {
        cluster_start 1 --set auth.anonymous=admin
        drmqctl users add app --no-password
        drmqctl acl allow app write --topic mail
        login=(-H "Authorization: Bearer $(drmqctl tokens create app)")
        start_gateway
        report '{"database":"repaired","held":1}'
        stuck_is degraded
        report '{"database":"repaired"}'
        report '{"database":"shop","held":1}' "${login[@]}"
        for signal in KILL TERM; do
                restart $signal
                cluster_until 60 stuck_is notice
        done
        drmqctl metrics | grep -Fx 'drmq_problems{code="outbox-stuck",severity="notice"} 1'
        drmqctl users remove app
        stuck_is ''
        drmqctl users add app --no-password
        stuck_is ''
}
