#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dead letters of an ordered group, and a redrive that cannot send all of them.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "a redrive reports what it skips, and its limit counts only what it sends" {
        local letters=/consumer-groups/g/topics/t/dead-letters

        drmq-send t first
        drmq-recv t -g g --ordered -e
        http GET $letters
        replies 200 '.total == 0'

        drmq-send t -K : keyless k:a k:b
        jobs_fail drmq-recv t -g g --ordered -e --exec 'exit 100'
        drmqctl topics alter t --cleanup compact
        http POST $letters/redrive
        problem 409 'compacted.*key. You can append.*all_groups'
        http POST $letters/redrive -d '{"limit":1,"all_groups":true}'
        replies 200 '.redriven == 1 and .skipped == 1 and .remaining == 2'
        replies 200 '.skipped_letters[0] | .partition == 0 and .offset == 0 and (.detail | test("requires a key"))'
        http GET $letters
        replies 200 '.total == 2 and [.dead_letters[].value] == ["keyless", "b"]'
        http POST $letters/redrive -d '{"all_groups":true}'
        replies 200 '.redriven == 1 and .skipped == 1 and .remaining == 1'

        http DELETE /topics/t
        problem 409 'Group g has 1 dead letter of topic t.*dead_letters=true'
        http DELETE '/topics/t?dead_letters=yes'
        problem 400
        http DELETE '/topics/t?dead_letters=true'
        replies 204
        prints_nothing drmqctl topics list --json
}
