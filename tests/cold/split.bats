#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Cold data across a split of its shard. tests/unit/broker/test-tiering.c has the order of the steps.
# shellcheck disable=SC2154 # cold.bash and bats set the variables

load cold

setup_file() { bucket_start; }
teardown_file() { store_stop; }

data_of() { echo "$(drmqd_dir "$1$BATS_TEST_NUMBER")/data"; }
start_node() { # NAME [OPTION]...
        nodes+=("$1$BATS_TEST_NUMBER")
        start_drmqd_as "${nodes[-1]}" "${cold[@]}" --set log.clean_within=4s "${@:2}"
        DRMQ_BROKERS=unix:$(drmqd_dir "${nodes[-1]}")/socket
        export DRMQ_BROKERS
}
restore() { # NAME ARGUMENT...
        mkdir -p "$(data_of "$1")"
        run_timeout drmq-snapshot restore --json --data-dir "$(data_of "$1")" "${@:2}"
}
split_off() {
        drmqctl shards split 1 "$@"
        wait_until grep -q 'split of shard .* is complete' "$(drmqd_dir "${nodes[-1]}")/log"
}

setup() {
        use_prefix "prefix$BATS_TEST_NUMBER"
        cd "$BATS_TEST_TMPDIR" || return
        # With segments of this size, the topics count as small, and share their objects.
        start_node original --set log.segment_size=512M
        drmqctl topics create moves stays secret --local-retention 1d
        drmqctl topics create local
        for topic in moves stays secret local; do send_lines "$topic" 1 1000; done
        flush
}
teardown() {
        for name in "${nodes[@]}"; do stop_drmqd "$name" KILL; done
        [ -z "${cluster-}" ] || cluster_teardown
}

@test "a purge after a split erases shared objects, and a backup from before finds what replaced them" {
        drmq-snapshot create --to before.tar --bucket "$url"
        shared=$(bucket_objects)
        [ "$(wc -l <<<"$shared")" -eq 1 ]
        old=$(cluster_id)
        split_off moves secret
        holds moves 1 1000
        drmqctl topics purge secret --yes
        flush
        run ! bucket_has_text secret-0
        run ! grep -Fx "$shared" <(bucket_objects)
        holds moves 1 1000
        holds stays 1 1000
        stop_drmqd "${nodes[0]}"

        restore second before.tar
        start_node second
        holds moves 1 1000
        holds stays 1 1000
        # It then uses an object of a shard that it does not have.
        drmqctl cold takeover "$old" --yes --force
        drmqctl topics purge moves --yes
        drmqctl topics purge secret --yes
        flush
        run ! bucket_has_text moves-0
        holds stays 1 1000
}

@test "the bucket restores both shards, also with an older archive or older catalogs" {
        drmq-snapshot create --to before.tar --bucket "$url"
        for key in $(bucket_keys | grep '/[01]/catalog'); do
                mkdir -p "saved/${key%/*}"
                bucket_get "$key" >"saved/$key"
        done
        split_off moves local
        send_lines moves 1001 1100
        flush
        stop_drmqd "${nodes[0]}"

        restore second --from-bucket "$url" before.tar
        expect 0
        start_node second
        holds moves 1 1100
        holds stays 1 1000
        holds local 1 1000

        for key in $(bucket_keys | grep '/[01]/catalog'); do bucket_delete "$key"; done
        for key in saved/*/*/*; do bucket_put "${key#saved/}" "$key"; done
        restore third --from-bucket "$url"
        jq -e '[.shards[].shard] == [0, 1, 2]' <<<"$output"
        start_node third
        holds moves 1 1100
        holds stays 1 1000
}

@test "a child that has published nothing is restored from its parent's catalog" {
        # A node does not create a child that it has had before.
        touch "$(data_of original)/left-2"
        drmqctl shards split 1 moves
        is_divided() { drmqctl log dump "$(data_of original)" --shard 1 | grep 'off to shard 2'; }
        wait_until is_divided
        flush
        restore second --from-bucket "$url"
        jq -e '[.shards[].shard] == [0, 1, 2] and [.missing[].topic] == ["local"]' <<<"$output"
        start_node second
        holds moves 1 1000
}

@test "the loss of a shared object is accepted by both shards" {
        key=$(bucket_objects | head -n 1)
        bucket_delete "$key"
        split_off moves
        drmqctl cold accept-loss "$key" --yes
        flush
}

@test "a flush that nobody waits for continues in both shards after a split" {
        for topic in moves stays; do send_lines "$topic" 1001 2000; done
        bucket_down
        drmqctl cold flush >/dev/null
        split_off moves
        bucket_up
        wait_until status_is '[.topics[] | select(.topic == "moves" or .topic == "stays") | .local_bytes] == [0, 0]'
        holds moves 1 2000
        holds stays 1 2000
}

@test "a backup without an emptied parent keeps the cold data of its child" {
        use_prefix emptied
        cluster_setup
        cluster_start 3 "${cold[@]}"
        drmqctl topics create moves --local-retention 1d
        drmqctl topics create goes
        drmqctl topics alter moves goes --replicas 1 --yes --wait
        send_lines moves 1 1000
        flush
        old=$(cluster_id)
        parent=$(drmqctl topics describe goes --json | jq '.partitions[0].shard')
        drmqctl topics alter moves --replicas 3 --wait
        drmqctl topics delete goes --yes
        flush
        cluster_kill "$(drmqctl shards --json | jq "select(.shard == $parent and .role == \"leader\").node")"
        drmq-snapshot create --cluster --to backup.tar --bucket "$url"
        drmq-snapshot inspect backup.tar --json | jq -e "all(.shards[]; .shard != $parent)"
        for n in $(cluster_live); do cluster_kill "$n"; done

        restore second backup.tar --bucket "$url"
        expect 0
        start_node second --set cold.delete_after=1s
        drmqctl cold takeover "$old" --yes
        flush
        sleep 2 # until an orphan would be due
        flush
        holds moves 1 1000
}
