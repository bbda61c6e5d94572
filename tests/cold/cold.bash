# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# For the suites that `make check-cold` runs once for each store. DRMQ_COLD_STORE is file (the default), minio or seaweedfs.
# bucket_start exports BUCKET, a URL, and the variables by which drmq-snapshot finds the credentials.

load ../lib/drmq
load ../lib/cluster
load stores

kind=${DRMQ_COLD_STORE:-file}

bucket_start() {
        unset "${!AWS_@}"
        if [ "$kind" = file ]; then
                export STORE_DIR=$BATS_FILE_TMPDIR/store
                export BUCKET=file://$STORE_DIR/data
                mkdir -p "$STORE_DIR/data"
        else
                store_start "$kind" "$BATS_FILE_TMPDIR/store"
                export BUCKET=$STORE_URL AWS_SHARED_CREDENTIALS_FILE=$STORE_CREDENTIALS
        fi
}

bucket_down() {
        if [ "$kind" = file ]; then mv "$STORE_DIR/data" "$STORE_DIR/away"; else store_kill; fi
}

# Does nothing if the store is up.
bucket_up() {
        if [ "$kind" != file ]; then
                [ -e "$STORE_DIR/pid" ] || store_restart
        elif [ -e "$STORE_DIR/away" ]; then
                mv "$STORE_DIR/away" "$STORE_DIR/data"
        fi
}

# use_prefix NAME sets $url, and the array $cold to the options of drmqd.
use_prefix() {
        prefix=$1 url=$BUCKET/$1
        cold=(--set "cold.url=$url" --set cold.object_size=1M)
        if [ "$kind" = file ]; then
                mkdir -p "$STORE_DIR/data/$1"
        else
                cold+=(--set "cold.credentials_file=$STORE_CREDENTIALS")
        fi
}

# These take and print keys below the prefix.
bucket_keys() {
        if [ "$kind" = file ]; then
                find "$STORE_DIR/data/$prefix" -type f ! -name '.*' -printf '%P\n' | sort
        else
                store_keys "$prefix/" | sed "s,^$prefix/,," | sort
        fi
}
bucket_get() {
        if [ "$kind" = file ]; then cat "$STORE_DIR/data/$prefix/$1"; else store_curl "$url/$1"; fi
}
bucket_put() { # KEY FILE
        if [ "$kind" = file ]; then cp "$2" "$STORE_DIR/data/$prefix/$1"; else store_curl --upload-file "$2" "$url/$1"; fi
}
bucket_delete() {
        if [ "$kind" = file ]; then rm "$STORE_DIR/data/$prefix/$1"; else store_curl --request DELETE "$url/$1"; fi
}
bucket_objects() { bucket_keys | grep '\.pack$' || true; }
bucket_has_text() {
        local keys

        if [ "$kind" = file ]; then
                on_disk "$1" "$STORE_DIR/data/$prefix"
                return
        fi
        mapfile -t keys < <(bucket_keys)
        store_curl "${keys[@]/#/$url/}" | grep -ac -- "$1" >/dev/null
}

# lines WORD FIRST LAST prints numbered lines of about 200 bytes.
lines() { seq -f "$1-%0190.0f" "$2" "$3"; }
send_lines() { lines "$@" | drmq-send "$1" --compress none; }
# holds TOPIC FIRST LAST [OPTION]...
holds() { cmp <(all_of "$1" "${@:4}") <(lines "$1" "$2" "$3"); }

flush() { timeout 120 drmqctl cold flush --wait "$@" >/dev/null; }
status_is() { drmqctl cold status --json "${@:2}" 2>/dev/null | jq -e "$1" >/dev/null; }
# on_disk TEXT DIRECTORY...
on_disk() { grep -raq -- "$1" "${@:2}"; }
cluster_id() { drmqctl status --json "$@" | jq -r .cluster_id; }
