#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The contract of the bucket operations against real stores. DRMQ_COLD_STORES selects them.

load stores

teardown() {
        store_stop
}

meets_contract() { # STORE
        [[ " ${DRMQ_COLD_STORES:-$1} " == *" $1 "* ]] || skip "not in DRMQ_COLD_STORES"
        if [ "$1" = minio ]; then
                store_start_tls "$BATS_TEST_TMPDIR/store"
                export DRMQ_TEST_BUCKET_CA=$STORE_CA
        else
                store_start "$1" "$BATS_TEST_TMPDIR/store"
        fi
        DRMQ_TEST_BUCKET=$STORE_URL DRMQ_TEST_BUCKET_CREDENTIALS=$STORE_CREDENTIALS "$DRMQ_BUILD/tests/unit/io/test-bucket"
}

@test "the S3 client works with MinIO, over TLS" {
        meets_contract minio
}

@test "the S3 client works with SeaweedFS" {
        meets_contract seaweedfs
}
