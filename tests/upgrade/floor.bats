#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the loaded files set the variables
#
# The rise of an older release's data to feature level 14; see drmqd/core/cluster/floor.h. test-feature-level cuts the power at
# each of its steps.

load fixtures

# The first release, and the last one below that level.
versions=(0.2.0 0.9.0)

teardown() {
        stop_gateway
        cluster_teardown
        if mountpoint -q "$dir/data"; then umount -l "$dir/data"; fi
}

# for_versions FIXTURE FUNCTION [ARGUMENT]...: calls the function in the directory of that fixture.
for_versions() {
        local version

        for version in "${versions[@]}"; do
                dir=$BATS_TEST_TMPDIR/$version
                echo "Version $version"
                unpack "$version" "$1" "$dir"
                cd "$dir/client" || return
                as_of "$dir" "${@:2}"
                teardown
                rm -r "$dir"
        done
}

status_of() { curl -sS --noproxy '*' -m 10 -o /dev/null -w '%{http_code}' "http://$1"; } # ADDRESS/PATH
is_pending() { drmqctl status --json | jq -e --arg text "$1" 'any(.problems[]; .code == "upgrade-pending" and (.text | test($text)))'; }
has_messages() { contents | cmp - <(grep '^message ' ../expected); }
kafka_reads() { timeout 60 kcat -b "$(cluster_address 1)" -C -t numbers -e -q | cmp - <(seq 2000); }

# The kinds of files, each with the version in its header, and the version of the checkpoints' state.
formats() { # DIRECTORY
        local file

        for file in "$1"/[a-z]* "$1"/shard-*/*; do
                [[ -f $file && $file != */lock ]] || continue
                echo "$(sed -E 's|.*/||; s/[0-9]{4,}//' <<<"$file") $(od -A n -t x1 -j 4 -N 6 "$file")"
                [[ $file != */checkpoint-* ]] || echo "state $(od -A n -t u1 -j 64 -N 1 "$file")"
        done | sort -u
}

use_cluster() {
        cluster=$dir
        cluster_setup
        cluster_ask
}

waits_alone() {
        local sender producer

        use_cluster
        formats "$(cluster_data 1)" >before
        cluster_node_start 1
        cluster_ask 1
        cluster_until 60 is_pending "serves no clients until its data is raised from feature level $level to 14"
        [ "$(status_of "$DRMQ_BROKERS/ready")" = 503 ]
        run -5 drmq-recv numbers -n 1 --timeout 1s
        [[ $output == *'waits for an upgrade'* ]]
        start_gateway
        http POST /topics/numbers/produce -d '{"value":"early"}'
        replies 503

        cluster_kill 1 TERM
        formats "$(cluster_data 1)" | diff before -

        cluster_node_start 1
        cluster_until 60 is_pending 'serves no clients'
        drmq-send late --timeout 120s native 3>&- &
        sender=$!
        echo kafka | timeout 120 kcat -b "$DRMQ_BROKERS" -E -P -t late 2>kcat.log 3>&- &
        producer=$!
        wait_until grep -qi 'disconnected\|closed\|transport' kcat.log
        cluster_node_start 2
        wait "$sender"
        wait "$producer"
        [ "$(all_of late | sort | xargs)" = 'kafka native' ]
        run ! is_pending .
        grep -q 'now uses feature level 14' "$cluster"/[12]/log
}

@test "a node that is upgraded alone serves no client and keeps its formats, and a majority ends that" {
        for_versions cluster waits_alone
}

has_risen() { [ "$(cat "$cluster"/[123]/log | grep -c 'feature level 14')" -gt 0 ]; }

survives_kills() {
        local i

        use_cluster
        for i in 1 2 3; do cluster_node_start "$i"; done
        cluster_until 60 has_risen
        for i in 1 2 3; do cluster_kill "$i"; done
        for i in 3 2 1; do cluster_node_start "$i"; done
        cluster_wait_healthy 60
        has_state ../expected "${parts[@]}"
}

@test "a cluster that is killed as soon as its level has risen" { for_versions cluster survives_kills; }

rejects_setting() {
        find ../data -type f -exec sha256sum {} + >sums
        run -78 timeout 20 drmqd --data-dir ../data --port 0 --set "cluster.feature_level=$level"
        [[ $output == *"cluster.feature_level is $level"*'Remove the setting'* ]]
        find ../data -type f -exec sha256sum {} + | diff sums -
}

@test "a lower cluster.feature_level is rejected before the directory is opened" { for_versions killed rejects_setting; }

# start_node would wait for a leader of every shard.
start_single() {
        cluster=$dir/cluster
        cluster_setup
        cluster_add_node 1
        ln -s "$dir/data" "$(cluster_data 1)"
        cluster_node_start 1 --set log.segment_size=1M --listen "unix:$dir/socket"
        export DRMQ_BROKERS=unix:$dir/socket
        cluster_until 60 grep -q 'is serving' "$cluster/1/log"
}

serves_reads() { # ERROR
        has_messages
        # With users and corrupt metadata, only the socket admits clients.
        if [[ $1 != corrupt || ${parts[*]} != *access* ]]; then
                kafka_reads
                start_gateway
                http GET '/topics/numbers/messages?partition=0&offset=1999&limit=1'
                replies 200 '.messages[0].value == "2000"'
        fi
        run ! drmq-send numbers --timeout 1s -z none < <(seq 2000000)
        [[ $output == *"$1"* ]]
}

# Corrupts the header of the last group of entries that has been written.
corrupt_end() { # SHARD
        local files=("$dir/data/shard-$1"/*.log)

        perl -e 'for (reverse @ARGV) { open F, "+<", $_ or die; local $/; my $at = rindex <F>, "DRGW"; next if $at < 0;
                seek F, $at + 2, 0; print F "#"; exit } die' "${files[@]}"
}

has_corrupt_metadata() {
        corrupt_end 0
        start_single
        is_pending 'rejects writes'
        serves_reads corrupt
}

@test "a single node whose metadata has a corrupt end serves its data" { for_versions stopped has_corrupt_metadata; }

has_corrupt_messages() {
        corrupt_end 1
        start_single
        grep -q 'now uses feature level 14' "$cluster/1/log"
        grep -q 'The end of the log is corrupt' "$cluster/1/log"
        drmq-recv numbers -n 2000 | cmp - <(seq 2000)
}

@test "a single node whose messages have a corrupt end rises, and serves them" { for_versions stopped has_corrupt_messages; }

has_full_disk() {
        mv ../data ../unpacked
        mkdir ../data
        mount -t tmpfs -o size=128M tmpfs ../data
        cp -a --sparse=never ../unpacked/. ../data
        run ! dd if=/dev/zero of=../data/filler bs=4k
        start_single
        serves_reads full

        rm ../data/filler
        drmq-send numbers accepted
        wait_until is_at_level "$current_level"
}

@test "a single node with a full disk serves its data, and accepts writes when there is room" {
        [ "$(id -u)" -eq 0 ] || skip 'needs root to mount'
        for_versions stopped has_full_disk
}
