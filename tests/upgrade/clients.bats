#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Programs written against the release keep working: its tools and its library talk to the current daemon, and the
# current build still has every name that the release had.

load upgrade

setup_file() {
        old start_drmqd_as old
        use_node old
        old fill_messages
        start_drmqd_as new
        use_node new
        old fill_messages
}

teardown_file() {
        stop_drmqd old
        stop_drmqd new
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

# Commands that only read, and that print something after fill_messages().
queries=(status leader nodes shards 'topics list' 'topics describe wide' 'offsets wide' 'groups list'
        'groups describe workers' 'groups why workers numbers 5' 'dlq list' 'config show')

# Each name includes its version. Only some linkers also define the versions as absolute symbols.
symbols() {
        nm -D --defined-only "$(dirname "$(command -v drmqd)")/../lib/libdrmq.so.0" | awk '$2 != "A" { print $3 }'
}
keys() {
        drmqctl config show --json | jq -r .key
}
metrics() {
        drmqctl metrics | metric_names
}

@test "functions, options, configuration keys and metrics are kept" {
        keeps symbols
        for tool in drmqd drmqctl drmq-send drmq-recv drmq-snapshot; do
                keeps options "$tool"
        done
        keeps keys
        keeps metrics
}

@test "libdrmq keeps its structures, constants and prototypes" {
        compare_headers "$DRMQ_RELEASE/lib/drmq.h" "$BATS_TEST_DIRNAME/../../lib/drmq.h"
}

@test "the comparison of headers finds each kind of incompatible change" {
        local header=$BATS_TEST_DIRNAME/../../lib/drmq.h change expected

        while IFS='|' read -r change expected; do
                sed "$change" "$header" >"$BATS_TEST_TMPDIR/drmq.h"
                run -1 compare_headers "$header" "$BATS_TEST_TMPDIR/drmq.h"
                [[ $output == *"$expected"* ]]
        done <<'EOF'
/^struct drmq_topic_info {/,/^};/s/^};/uint64_t added; };/|sizeof(struct drmq_topic_info) was
s/^struct drmq_node_info {/& uint64_t added;/|offsetof(struct drmq_node_info, node_id) was
s/uint64_t resident_bytes/int64_t resident_bytes/|the type of drmq_node_info.resident_bytes was
s/DRMQ_GROUP_NOT_SET,/& DRMQ_GROUP_ADDED,/|DRMQ_GROUP_BY_ADMIN was 1
s/DRMQ_SETTINGS_MAX 16/DRMQ_SETTINGS_MAX 17/|DRMQ_SETTINGS_MAX was 16
s/drmq_version(void)/drmq_version(int added)/|the type of drmq_version was
EOF
}

@test "JSON fields keep their names and types" {
        for query in "${queries[@]}" 'dlq show billing jobs'; do
                # shellcheck disable=SC2086 # several words
                keeps fields drmqctl $query
        done
        keeps fields drmq-recv special -e
}

@test "piped lists keep their columns" {
        for query in leader nodes shards 'topics list' 'offsets wide' 'groups list' 'dlq list'; do
                # shellcheck disable=SC2086 # several words
                keeps_columns $query
        done
}

status_of() {
        "$@" >/dev/null 2>&1 </dev/null && echo 0 || echo $?
}

@test "exit statuses and HTTP routes are kept" {
        keeps status_of drmqctl topics describe missing
        keeps status_of drmqctl topics create wide
        keeps status_of drmqctl --no-such-option
        keeps status_of drmq-send 'bad name' x
        keeps status_of drmq-recv numbers --from end -e --fail-if-empty
        keeps status_of drmq-recv numbers -e -b unix:/nonexistent --timeout 1s

        [ "$(curl -fsS --unix-socket "$(drmqd_dir new)/socket" http://node/health)" = ok ]
        curl -fsS --unix-socket "$(drmqd_dir new)/socket" http://node/metrics | grep -q '^drmq_'
}

# The tests from here on change the data, so they come after the comparisons.

@test "the released tools work against the current daemon" {
        old contents >seen
        contents | cmp - seen
        for query in "${queries[@]}" metrics 'top -n 1' 'dlq show billing jobs'; do
                # shellcheck disable=SC2086 # several words
                old drmqctl $query >out
                [ -s out ]
        done

        # As the release's manual says, its drmq-snapshot rejects the formats of a higher feature level.
        run ! old drmq-snapshot create --to backup.tar.zst
        [[ $output == *'only a newer version can verify and restore it'* ]]
        drmq-snapshot verify backup.tar.zst
        old drmqctl dlq redrive billing jobs
        [ "$(old drmq-recv jobs -g billing -n 1)" = poison ]
        old check_messages
}

@test "a program linked against the released libdrmq works with that library and with the current one" {
        for program in producer consumer; do
                cc -o "$program" "$DRMQ_RELEASE/man/examples/$program.c" -I"$DRMQ_RELEASE/lib" -L"$DRMQ_RELEASE/build/lib" -ldrmq
        done

        for library in "$DRMQ_RELEASE/build/lib" "$DRMQ_BUILD/lib"; do
                topic=linked$((++n))
                seq 1000 | LD_LIBRARY_PATH=$library ./producer "$topic"
                LD_LIBRARY_PATH=$library timeout 30 ./consumer "$topic" reader >"$topic" 3>&- &
                wait_until has_lines "$topic" 1000
                kill $!
                wait $!
                cut -d ' ' -f 2 "$topic" | cmp - <(seq 1000)
        done
}

@test "the current tools work against the released daemon" {
        use_node old
        seq 10 | drmq-send newer
        drmq-recv newer -g workers -n 10 --exec 'cat; echo' | cmp - <(seq 10)
        drmq-send awaited --keep-result 1h --delay 300ms first
        timeout 60 drmq-recv awaited -g workers -n 2 --exec cat >/dev/null 3>&- &
        [ "$(drmqctl jobs wait awaited 0 --timeout 1min)" = first ]
        [ "$(drmq-send awaited --wait-result --delay 300ms second)" = second ]
        wait $!
        for query in "${queries[@]}"; do
                # shellcheck disable=SC2086 # several words
                drmqctl $query >out
                [ -s out ]
        done
}

@test "released workers get advanced and retried jobs, and no others" {
        has_letters() { [ "$(old drmqctl dlq list own single --json | jq .messages)" = "$1" ]; }

        drmq-send single retried deleted redriven
        old drmq-recv single -g own -n 3 --exec 'exit 100'
        wait_until has_letters 3
        drmq-send single cancelled
        drmq-send single --delay 1h early
        drmqctl jobs cancel single 3
        drmqctl jobs run own single 4
        drmqctl dlq retry own single 0
        drmqctl dlq delete own single 1
        has_letters 1
        old drmqctl dlq redrive own single
        [ "$(old drmq-recv single -g own -n 3 | sort | xargs)" = "early redriven retried" ]
        [ "$(old drmq-recv single -g other -n 4 | xargs)" = "retried deleted redriven redriven" ]
        [ "$(old drmq-recv single --from 5 -n 1)" = redriven ]
}

@test "a released worker accepts deliveries that are out of offset order" {
        use_node new
        drmqctl topics create urgent --partitions 1
        seq 3000 | jq -c '{value: tostring, key: "k\(. * . % 101)", priority: (. / 50 | floor % 4)}' >input
        drmq-send urgent --json <input
        drmqctl groups alter keyed --per-key 1

        old timeout 60 drmq-recv urgent -g plain -n 3000 >received
        [ "$(head -n 1 received)" = 150 ]
        sort -n received | cmp - <(seq 3000)
        old timeout 60 drmq-recv urgent -g keyed -n 3000 | sort -n | cmp - <(seq 3000)
        prints_nothing drmq-recv urgent -g plain --peek -e
        prints_nothing drmq-recv urgent -g keyed --peek -e
        drmqctl topics delete urgent --yes
}

@test "the release's drmq-send stores a job with --until-finished once, although its response is lost" {
        use_node new
        old "$BATS_TEST_DIRNAME/../lib/lose-response.py" "$(cat "$(drmqd_dir new)/address")" payload \
                'drmq-recv lossy -g g -n 1 >ran' drmq-send lossy --id a --until-finished payload
        [ "$(cat ran)$(drmq-recv lossy -g g -e)" = payload ]
        old drmq-send lossy --id a --until-finished payload
        [ "$(drmq-recv lossy -g g -e)" = payload ]
}
