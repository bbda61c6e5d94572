# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs MinIO or SeaweedFS on loopback. Works in bats and in plain scripts:
#
#     store_install                       # once; the make target does it
#     store_start minio "$dir"            # or seaweedfs; exports the variables below and creates the bucket "drmq"
#     drmqd --set "cold.url=$STORE_URL/prefix" --set "cold.credentials_file=$STORE_CREDENTIALS"
#     store_kill; store_restart           # the data and the port stay the same
#     store_stop
#
# STORE_ENDPOINT is http://127.0.0.1:PORT, and STORE_URL is that with the bucket.
# DRMQ_STORES names a directory that already has bin/minio and bin/weed.

store_top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
STORE_PROGRAMS=${DRMQ_STORES:-$store_top/build/stores}
STORE_ACCESS_KEY=test-access-key
STORE_SECRET_KEY=test/secret+key

# store_install [minio|seaweedfs]... - both by default.
store_install() {
        local kind packages=() verb=create

        [ $# -gt 0 ] || set -- minio seaweedfs
        for kind in "$@"; do
                case $kind in
                minio) [ -x "$STORE_PROGRAMS/bin/minio" ] || packages+=(minio-server) ;;
                seaweedfs) [ -x "$STORE_PROGRAMS/bin/weed" ] || packages+=(seaweedfs) ;;
                *) echo "Unknown store \"$kind\": use minio or seaweedfs." >&2 && return 1 ;;
                esac
        done
        [ ${#packages[@]} -gt 0 ] || return 0
        if [ -n "${DRMQ_STORES:-}" ]; then
                echo "DRMQ_STORES is set, but $DRMQ_STORES lacks ${packages[*]}." >&2
                return 1
        fi
        if ! command -v micromamba >/dev/null; then
                echo "Installing ${packages[*]} from conda-forge needs micromamba. Install it, or set DRMQ_STORES" \
                        "to a directory that has bin/minio and bin/weed." >&2
                return 1
        fi
        [ ! -d "$STORE_PROGRAMS/conda-meta" ] || verb=install
        mkdir -p "$(dirname "$STORE_PROGRAMS")"
        micromamba "$verb" -y -q -p "$STORE_PROGRAMS" -c conda-forge "${packages[@]}"
}

# store_curl [OPTION]... URL - a signed request. The parameters of a query must be sorted and encoded.
store_curl() {
        curl --silent --show-error --fail --noproxy '*' --max-time 30 ${STORE_CA:+--cacert "$STORE_CA"} --aws-sigv4 aws:amz:us-east-1:s3 \
                --user "$STORE_ACCESS_KEY:$STORE_SECRET_KEY" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
}

# store_keys [PREFIX] - the first 1000 keys in the bucket, one per line.
store_keys() {
        local prefix=${1:-} xml

        xml=$(store_curl "$STORE_URL?list-type=2&prefix=${prefix//\//%2F}") || return
        grep -oP '<Key>\K[^<]*' <<<"$xml" || true
}

# store_start minio|seaweedfs DIRECTORY
store_start() {
        export STORE_KIND=$1 STORE_DIR=$2 STORE_PORT STORE_ENDPOINT STORE_URL STORE_CREDENTIALS=$2/credentials
        mkdir -p "$STORE_DIR/data"
        # SeaweedFS also uses the next seven ports.
        STORE_PORT=$(DRMQ_PORT_COUNTER=${DRMQ_PORT_COUNTER:-$STORE_DIR/port-counter} "$store_top/tests/lib/free-ports.pl" 8 | sed -n 1p)
        STORE_ENDPOINT=http://127.0.0.1:$STORE_PORT
        [ -z "${STORE_CA:-}" ] || STORE_ENDPOINT=https://127.0.0.1:$STORE_PORT
        STORE_URL=$STORE_ENDPOINT/drmq

        store_install "$STORE_KIND" || return
        printf '[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n' \
                "$STORE_ACCESS_KEY" "$STORE_SECRET_KEY" >"$STORE_CREDENTIALS"
        store_restart
}

# store_start_tls DIRECTORY - MinIO with a self-signed certificate, which is the file $STORE_CA.
store_start_tls() {
        export STORE_CA=$1/.minio/certs/public.crt

        mkdir -p "$1/.minio/certs"
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=store \
                -addext subjectAltName=IP:127.0.0.1 -keyout "$1/.minio/certs/private.key" -out "$STORE_CA" 2>/dev/null
        store_start minio "$1"
}

store_exec_minio() {
        exec env -i HOME="$STORE_DIR" PATH=/usr/bin:/bin MINIO_ROOT_USER=$STORE_ACCESS_KEY MINIO_ROOT_PASSWORD=$STORE_SECRET_KEY \
                MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off \
                "$STORE_PROGRAMS/bin/minio" server --quiet --address "127.0.0.1:$STORE_PORT" data
}

store_exec_seaweedfs() {
        local p=$STORE_PORT

        printf '{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
                "credentials": [{"accessKey": "%s", "secretKey": "%s"}]}]}\n' "$STORE_ACCESS_KEY" "$STORE_SECRET_KEY" >s3.json
        exec env -i HOME="$STORE_DIR" PATH=/usr/bin:/bin WEED_MASTER_VOLUME_GROWTH_COPY_1=1 \
                "$STORE_PROGRAMS/bin/weed" -logtostderr server -dir=data -ip=127.0.0.1 -ip.bind=127.0.0.1 \
                -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=100 \
                -volume.preStopSeconds=0 -volume.minFreeSpace=0 -s3 -s3.config=s3.json -s3.port.iceberg=0 \
                -s3.localSocket=s3.sock -filer.localSocket=filer.sock \
                -s3.port="$p" -s3.port.grpc=$((p + 1)) -master.port=$((p + 2)) -master.port.grpc=$((p + 3)) \
                -volume.port=$((p + 4)) -volume.port.grpc=$((p + 5)) -filer.port=$((p + 6)) -filer.port.grpc=$((p + 7))
}

# The probe is too large to be stored with the metadata, so it needs all parts of the store.
store_is_ready() {
        store_curl --request PUT "$STORE_URL" || true
        store_curl --upload-file "$STORE_DIR/probe" "$STORE_URL/probe" &&
                store_curl "$STORE_URL/probe" | cmp - "$STORE_DIR/probe" &&
                store_curl --request DELETE "$STORE_URL/probe"
}

# Starts the store on its existing data, and waits until it accepts objects.
store_restart() {
        local deadline=$((SECONDS + 90 * ${DRMQ_TIME_FACTOR:-1}))

        head -c 200000 /dev/urandom >"$STORE_DIR/probe"
        (cd "$STORE_DIR" && "store_exec_$STORE_KIND") >>"$STORE_DIR/log" 2>&1 </dev/null 3>&- &
        echo $! >"$STORE_DIR/pid"
        disown

        until store_is_ready >/dev/null 2>&1; do
                if ! kill -0 "$(cat "$STORE_DIR/pid")" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
                        echo "$STORE_KIND did not start:" >&2
                        tail -n 30 "$STORE_DIR/log" >&2
                        store_kill
                        return $((SECONDS >= deadline ? 124 : 1))
                fi
                timeout 0.2 tail --pid="$(cat "$STORE_DIR/pid")" -f /dev/null || true
        done
}

# store_signal STOP|CONT - makes the store hang, or continue.
store_signal() {
        kill "-$1" "$(cat "$STORE_DIR/pid")"
}

store_kill() {
        local pid

        [ -e "${STORE_DIR:-}/pid" ] || return 0
        pid=$(cat "$STORE_DIR/pid")
        rm "$STORE_DIR/pid"
        kill -KILL "$pid" 2>/dev/null || return 0
        timeout 30 tail -s 0.02 --pid="$pid" -f /dev/null
        # SeaweedFS has no option to put these sockets elsewhere.
        rm -f "/tmp/seaweedfs-"{"s3-grpc-$((STORE_PORT + 1))","master-grpc-$((STORE_PORT + 3))"}.sock \
                "/tmp/seaweedfs-"{"volume-grpc-$((STORE_PORT + 5))","filer-grpc-$((STORE_PORT + 7))"}.sock
}

# Ends the store and removes its data.
store_stop() {
        store_kill
        [ -z "${STORE_DIR:-}" ] || rm -rf "$STORE_DIR/data"
}
