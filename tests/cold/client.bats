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
        store_start "$1" "$BATS_TEST_TMPDIR/store"
        DRMQ_TEST_BUCKET=$STORE_URL DRMQ_TEST_BUCKET_CREDENTIALS=$STORE_CREDENTIALS "$DRMQ_BUILD/tests/unit/io/test-bucket"
}

@test "the S3 client works with MinIO" {
        meets_contract minio
}

@test "the S3 client works with SeaweedFS" {
        meets_contract seaweedfs
}
