#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The contract of the bucket operations against real stores. DRMQ_COLD_STORES selects them.

load stores

teardown() {
        store_stop
}

meets_contract() { # STORE
        unset DRMQ_TEST_BUCKET_CA
        case $1 in
        file)
                "$DRMQ_BUILD/tests/unit/io/test-bucket"
                return
                ;;
        minio)
                store_start_tls "$BATS_TEST_TMPDIR/$1"
                export DRMQ_TEST_BUCKET_CA=$STORE_CA
                ;;
        *) store_start "$1" "$BATS_TEST_TMPDIR/$1" ;;
        esac
        DRMQ_TEST_BUCKET=$STORE_URL DRMQ_TEST_BUCKET_CREDENTIALS=$STORE_CREDENTIALS "$DRMQ_BUILD/tests/unit/io/test-bucket"
        store_stop
}

@test "the client works with each store in DRMQ_COLD_STORES, and with MinIO over TLS" {
        for store in ${DRMQ_COLD_STORES:-minio seaweedfs}; do
                meets_contract "$store"
        done
}
