#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The node and drmq-snapshot with a service that is busy, strict or different (service.py).

load cold # The comment makes check-cold run this suite once, because it has its own store.

setup() {
        unset "${!AWS_@}"
        cd "$BATS_TEST_TMPDIR" || return
        python3 -B "$BATS_TEST_DIRNAME/service.py" >service.log 2>&1 3>&- &
        service=$!
        wait_until test -s port
        bucket=http://127.0.0.1:$(<port)/bucket
}

teardown() {
        [ -n "${service:-}" ] || return 0
        stop_drmqd
        rm -r "$(drmqd_dir d)"
        kill "$service"
}

start() { start_drmqd --set "cold.url=$bucket/cold" "$@"; }
fill() {
        drmqctl topics create events --local-retention 1d
        send_lines events 1 100
        flush
}
restore() {
        rm -rf restored
        drmq-snapshot restore --data-dir restored "$@"
}
n_backups() { drmq-snapshot list "$bucket/backups" | wc -l; }

# Runs the command once for each of its requests and each mode, and fails that request.
survives_each_fault() { # MODES COMMAND...
        local mode n n_requests

        : >fault
        : >requests
        "${@:2}"
        n_requests=$(wc -l <requests)
        [ "$n_requests" -ge 2 ]
        for mode in $1; do
                for n in $(seq "$n_requests"); do
                        echo "$mode ^$n " | tee fault
                        : >requests
                        "${@:2}"
                done
        done
        : >fault
}

@test "a check, a rotation and a restore survive a failure of each request" {
        create_topic() { drmqctl topics create "t$((++n_topics))" --local-retention 1d; }
        rotate() {
                drmq-snapshot rotate "$bucket/backups" --keep 1 --bucket "$bucket/cold"
                [ "$(n_backups)" -eq 1 ]
        }

        start
        fill
        rotate
        survives_each_fault 'busy lost' rotate
        survives_each_fault busy create_topic
        stop_drmqd
        survives_each_fault busy restore --from-bucket "$bucket/cold"
}

@test "an upload in parts survives the loss of each response" {
        create() { drmq-snapshot create --to "$bucket/large/$((++n_archives))"; }

        start_drmqd
        head -c 17M /dev/urandom | base64 -w 100000 | drmq-send noise --compress none
        survives_each_fault lost create
        grep partNumber=2 requests
        drmq-snapshot verify "$bucket/large/$n_archives"
}

@test "rotate keeps a backup that the bucket does not let it check, and the older ones" {
        start_drmqd
        drmq-snapshot rotate "$bucket/backups" --keep 1
        echo 'denied GET /bucket/backups/' >fault
        run_timeout drmq-snapshot rotate "$bucket/backups" --keep 1
        expect 1
        says 'Keeping .* could not be checked'
        [ "$(n_backups)" -eq 2 ]
}

@test "the first check needs the permission to list" {
        start
        echo 'denied list-type' >fault
        run_timeout drmqctl topics create events --local-retention 1d
        expect 1
        says AccessDenied
}

@test "a node without its credentials file is degraded until the file appears" {
        health() { curl -sS --noproxy '*' "http://$(<"$(drmqd_dir d)/address")/health"; }
        is_healthy() { [[ $(health) == ok ]]; }

        start
        fill
        stop_drmqd
        start --set "cold.credentials_file=$PWD/keys"
        send_lines events 101 200
        [[ $(health) == 'ok, but '* ]]
        run_timeout drmqctl cold status
        [[ $output$stderr == *'Cannot read the credentials file'* ]]

        printf 'aws_access_key_id = id\naws_secret_access_key = secret\n' >keys
        wait_until flush
        wait_until is_healthy
        holds events 1 200
}

# libcurl resolves every name below localhost to the loopback address by itself.
@test "any host can name the bucket" {
        start_drmqd --set "cold.url=http://bucket.localhost:$(<port)/cold" --set cold.addressing=virtual
        fill
        restore --from-bucket "$bucket/cold"
        : >requests
        AWS_S3_ADDRESSING_STYLE=virtual restore --from-bucket s3://bucket/cold --endpoint "http://localhost:$(<port)"
        grep 'GET /cold/marker' requests
        AWS_S3_ADDRESSING_STYLE=virtual drmq-snapshot drill s3://bucket/cold --endpoint "http://localhost:$(<port)"

        AWS_S3_ADDRESSING_STYLE=host run_timeout drmq-snapshot list "$bucket"
        expect 1
        says 'must be auto, path or virtual'
}

@test "cold status warns of a store without conditional writes" {
        start
        fill
        drmqctl cold status 2>warnings
        [ ! -s warnings ]
        touch unconditional
        send_lines events 101 110
        flush
        drmqctl cold status 2>warnings
        grep 'has no conditional writes' warnings
}
