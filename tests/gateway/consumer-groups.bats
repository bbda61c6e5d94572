#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Ordered groups over HTTP, on three nodes and through two gateways in turn.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154 # setup() and gateway.bash set and use the variables
# shellcheck disable=SC2317 # wait_until calls the functions that tests define

load gateway
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { cluster_setup && export cluster && cluster_start 3 && start_gateway_as other && start_gateway; }
teardown_file() {
        stop_gateway
        stop_gateway other
        cluster_teardown
}

setup() {
        topic=t$BATS_TEST_NUMBER group=app.$BATS_TEST_NUMBER turn=0
        drmqctl topics create "$topic" --partitions 4
}

post() { # PATH BODY
        local gateways=(gateway other)

        url=$(cat "$BATS_FILE_TMPDIR/${gateways[turn++ % 2]}/url")
        http POST "/consumer-groups/$group/$1" -d "$2"
}
register() { post register "{\"consumer_id\":\"$1\",\"topics\":[\"$topic\"],\"session_timeout_ms\":${2:-600000}}"; }
beat() { post heartbeat "{\"consumer_id\":\"$1\"${2:+,\"generation\":$2}}"; }
commit() { post "topics/$topic/partitions/$1/commit" "{\"offset\":$2${3:+,\"consumer_id\":\"$3\"}${4:+,\"generation\":$4}}"; }
field() { jq -c "$1" "$reply"; }
owns() { beat "$1" && replies 200 "(.assignment | length) == $2" 2>/dev/null; }

@test "a partition moves once its owner acknowledges, and the former owner cannot commit" {
        local first moved

        register c1
        replies 200 '.assignment == [range(4) | {topic: "t1", partition: ., offset: 0}]'
        first=$(field .generation)
        register c2
        replies 200 '.assignment == [] and .pending == 2'
        # Neither heartbeats without a generation nor an old generation prove that c1 knows.
        owns c1 2
        owns c1 2
        beat c1 "$first"
        owns c2 0
        moved=$(drmqctl groups describe "$group" --json | jq '[.positions[] | select(.revoked)][0].partition')
        seq 3 | drmq-send "$topic" --partition "$moved"
        commit "$moved" 1 c1 "$first"
        replies 200 '.offset == 1'

        beat c1
        beat c1 "$(field .generation)"
        owns c2 2
        replies 200 ".assignment[0] == {topic: \"t1\", partition: $moved, offset: 1}"
        commit "$moved" 2 c2 "$(field .generation)"
        replies 200
        commit "$moved" 0 c1 "$first"
        problem 409 'does not own'
        commit "$moved" 0 c1
        problem 409
        http GET "/consumer-groups/$group/topics/$topic/partitions/$moved/commit"
        replies 200 '.offset == 2'
        commit "$moved" 3
        replies 200 '.offset == 3'

        post leave '{"consumer_id":"c2"}'
        replies 204
        owns c1 4
        beat c2
        problem 404 'no member c2'
}

@test "heartbeats without a generation suffice, and a silent member is expelled" {
        both() { owns c1 2 && owns c2 2; }

        register c1 4000
        register c2
        wait_until both
        wait_until owns c2 4
        beat c1
        problem 404
}

@test "the assignment follows topics that are created, extended and deleted" {
        post register "{\"consumer_id\":\"c1\",\"topics\":[\"later\",\"$topic\"]}"
        replies 200 '(.assignment | length) == 4 and .session_timeout_ms == 10000'
        post register "{\"consumer_id\":\"c1\",\"topics\":[\"later\",\"$topic\"],\"session_timeout_ms\":600000}"
        drmqctl topics create later --partitions 2
        owns c1 6
        drmqctl topics alter later --partitions 3
        owns c1 7
        drmqctl topics delete "$topic" --yes
        owns c1 3
}

@test "bad requests are problems" {
        local body

        for body in '{}' '{"consumer_id":"c1"}' '{"consumer_id":"","topics":["a"]}' '{"consumer_id":"a\nb","topics":["a"]}' \
                '{"consumer_id":"c1","topics":[1]}' '{"consumer_id":"c1","topics":["a b"]}' '{"consumer_id":"c1","topics":["a","a"]}' \
                '{"consumer_id":"c1","topics":["a"],"session_timeout_ms":1}'; do
                post register "$body"
                problem 400
        done
        post "topics/$topic/partitions/0/commit" '{"offset":0,"generation":1}'
        problem 400 'needs a consumer_id'
        commit 0 1
        problem 416 'past the end'
        commit 4 0
        problem 404 'no partition 4'
        http GET "/consumer-groups/$group/topics/$topic/partitions/0/commit"
        problem 404 'no committed offset'

        group=leased
        drmq-recv "$topic" -g "$group" -e
        register c1
        problem 409 'with leases'
}

@test "a commit past the end of an acked topic is rejected, and changes nothing" {
        drmqctl topics alter "$topic" --cleanup acked
        commit 0 0
        commit 0 5
        problem 416 'past the end'
        seq 7 | drmq-send "$topic" --partition 0
        http GET "/consumer-groups/$group/topics/$topic/partitions/0/commit"
        replies 200 '.offset == 0'
        drmq-recv "$topic" -e | cmp - <(seq 7)
}

@test "members, revocations and offsets survive a killed leader and a restart of all nodes" {
        local first before node

        seq 3 | drmq-send "$topic" --partition 1
        register c1
        first=$(field .generation)
        commit 1 2 c1 "$first"
        replies 200
        register c2
        beat c1
        before=$body

        node=$(cluster_leader 0)
        cluster_kill "$node" KILL
        wait_until owns c1 2
        [ "$body" = "$before" ]
        owns c2 0

        for node in $(cluster_live); do cluster_kill "$node" TERM; done
        for node in 1 2 3; do cluster_node_start "$node"; done
        wait_until owns c1 2
        [ "$body" = "$before" ]
        beat c1 "$(field .generation)"
        owns c2 2
        commit "$(field '.assignment[0].partition')" 0 c1 "$first"
        problem 409
        http GET "/consumer-groups/$group/topics/$topic/partitions/1/commit"
        replies 200 '.offset == 2'
}

@test "drmq-recv --ordered keeps each key in order while the leader is killed" {
        local log=$BATS_TEST_TMPDIR/log pids=() pid

        cluster_wait_healthy
        seq 200 | awk '{ print "{\"key\":\"k" $1 % 8 "\",\"value\":\"" $1 "\"}" }' | drmq-send "$topic" --json
        for pid in 1 2; do
                timeout 100 drmq-recv "$topic" -g "$group" --ordered -e --lease 1min --commit-interval 1ms \
                        --exec "echo \$DRMQ_KEY \$(cat) >>'$log'" 3>&- &
                pids+=($!)
        done
        wait_until has_lines "$log" 10
        cluster_kill "$(cluster_leader 0)" KILL
        for pid in "${pids[@]}"; do wait "$pid"; done
        [ "$(wc -l <"$log")" = 200 ]
        awk '$2 <= last[$1] { exit 1 } { last[$1] = $2 }' "$log"
}

@test "a group with any name is described, and its lag includes partitions without a commit" {
        seq 3 | drmq-send "$topic" --partition 0
        seq 5 | drmq-send "$topic" --partition 1
        register c1
        commit 0 1
        http GET "/consumer-groups/$group"
        replies 200 '.lag == 7 and (.partitions | sort_by(.partition) | map(.lag)) == [2, 5, 0, 0] and .members[0].id == "c1"'
        http GET /consumer-groups
        replies 200 "[.groups[] | select(.group == \"$group\") | [.kind, .lag]] == [[\"ordered\", 7]]"
        http GET /consumer-groups/a%01b
        problem 400 'not valid'
}

@test "a member that has committed nothing holds back cleanup=acked" {
        has_messages() { [ "$(drmqctl topics describe "$1" --json | jq .messages)" = "$2" ]; }

        drmqctl topics alter "$topic" --cleanup acked
        register c1
        for message in a b c; do drmq-send "$topic" --partition 0 "$message"; done
        drmqctl groups commit fast "$topic" 3 --partition 0
        # The deletion from another topic of the shard shows that the leader has examined this one.
        drmqctl topics create "$topic.probe" --cleanup acked --with "$topic"
        drmq-send "$topic.probe" x
        drmqctl groups commit fast "$topic.probe" 1
        wait_until has_messages "$topic.probe" 0
        has_messages "$topic" 3

        commit 0 2 c1
        wait_until has_messages "$topic" 1
}

@test "any name of a group can be used in the path or in the query" {
        use_real_jq
        drmq-send "$topic" --partition 0 one
        for name in shop/billing /a//b/ a/settings "../topics/$topic" 'a%2Fb' 'a?b/#c &d+é' . .. '*'; do
                escaped=$(jq -rn --arg name "$name" '$name | @uri | gsub("[.]"; "%2E")')
                for form in "$escaped " "* ?_name=$escaped"; do
                        path=/consumer-groups/${form% *} query=${form#* }
                        http POST "$path/topics/$topic/partitions/0/commit$query" --path-as-is -d '{"offset":1}'
                        replies 200
                        http GET "$path/$query" --path-as-is
                        replies 200 ".group == \"$name\""
                        http DELETE "$path$query" --path-as-is
                        replies 204
                        http GET "$path$query" --path-as-is
                        problem 404
                done
        done
        for path in '/consumer-groups/*?_name=a%00b' '/consumer-groups/*?_name' '/consumer-groups/a?_name=b' "/topics/$topic%2f"; do
                http DELETE "$path"
                problem 400
        done
        http DELETE "/topics%2F$topic"
        problem 404
        drmqctl topics describe "$topic"
}

@test "the name of a user can have a slash or only dots too" {
        for path in /users/oidc:shop%2Fann '/users/*?_name=..'; do
                drmqctl users add "$(sed 's/.*[/=]//; s|%2F|/|' <<<"$path")" --no-password
                http DELETE "$path"
                replies 204
        done
}
