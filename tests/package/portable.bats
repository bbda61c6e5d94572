#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Packs the current build as the portable archive, and runs it as an ordinary user in a root directory that has only glibc and a
# shell. Then it installs the wheel and the npm package, and uses them with nothing on the PATH.

load ../lib/drmq
load ../lib/tls

source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")
clients=$source_dir/build/clients
out=$BATS_FILE_TMPDIR/out
root=$BATS_FILE_TMPDIR/root
home='/opt/my programs'

setup_file() {
        local arch program programs=()

        unshare -rm true 2>/dev/null || { lacks 'there are no user namespaces' && return; }
        arch=$(dpkg --print-architecture)
        for program in "$source_dir"/drmq*/main.c; do programs+=("$DRMQ_BUILD/bin/$(basename "${program%/*}")"); done
        PACK_LEVEL=1 "$source_dir/packaging/archive.sh" 1.2.3 "$out" "$arch" / "$DRMQ_BUILD" "${programs[@]}"
        PACK_LEVEL=0 "$source_dir/packaging/wrap.py" 1.2.3 "$out" "$arch"

        mkdir -p "$root"/{bin,dev,proc,tmp,"$home"}
        dpkg-query -L "libc6:$arch" | grep -E '/lib[^/]*/([^/]*/)?[^/]*\.so\.[0-9]+$' | xargs cp --parents -t "$root"
        cp /bin/dash "$root/bin/sh"
        tar -C "$root/$home" --strip-components=1 -xf "$out"/*.tar.gz
}

setup() {
        skip_where_it_lacks
        cd "$BATS_TEST_TMPDIR"
        # shellcheck disable=SC2016 # the inner shell expands these
        inside=(env -i PATH=/usr/bin unshare -rm sh -c 'mount --rbind /dev "$0/dev" && mount --rbind /proc "$0/proc" &&
                mount --bind -o ro "$0/opt" "$0/opt" && exec unshare --map-user=1000 --map-group=1000 --root="$0" --wd=/tmp "$@"' \
                "$root" /bin/sh -c "PATH='$home/bin'"' && exec "$@"' -)
}

teardown() {
        [ -z "${https-}" ] || { kill "$https" && stop_drmqd; }
        [ -z "${node-}" ] || { kill "$node" && wait "$node"; }
}

# start_node COMMAND...: runs a command that starts a node for development, checks its dashboard, and sets $brokers.
start_node() {
        "$@" --port 0 --http-port 0 >addresses 3>&- &
        node=$!
        patience=60 wait_until grep -q ^DRMQ_URL= addresses
        brokers=$(sed -n 's/^DRMQ_BROKERS=//p' addresses)
        curl -fsS "$(sed -n 's/^DRMQ_URL=//p' addresses)/dashboard/main.js" | cmp - "$DRMQ_BUILD/share/drmq/dashboard/main.js"
}

@test "every program starts, and every library has its license" {
        for program in "$root/$home"/bin/*; do "${inside[@]}" "${program##*/}" --version; done
        cd "$root/$home"
        [ -z "$(find . -type l -o -name 'libc.so*')" ]
        packages=$(cd lib/drmq-portable && dpkg-query -S "*/lib/$(uname -m)-linux-gnu/lib*" | grep -F "$(printf 'gnu/%s\n' lib*)" | cut -d : -f 1)
        [[ $packages == *libcurl4* ]]
        for package in $(sort -u <<<"$packages") node-react; do
                cmp "share/doc/drmq/licenses/$package.txt" "/usr/share/doc/$package/copyright"
                grep -q "^$package: apt-get source ." share/doc/drmq/licenses/README
        done
}

@test "a node serves the dashboard, stores messages and knows time zones" {
        start_node "${inside[@]}" drmqctl dev
        seq 1000 | "${inside[@]}" drmq-send -b "$brokers" numbers
        "${inside[@]}" drmq-recv -b "$brokers" numbers -e | diff - <(seq 1000)
        "${inside[@]}" drmqctl -b "$brokers" schedules add nightly numbers --cron '0 3 * * *' --zone Europe/Berlin
}

@test "the programs and libcurl trust the certificates of a system that keeps them where Fedora does" {
        tls_setup
        start_drmqd "${tls_options[@]}"
        openssl s_server -accept 127.0.0.1:0 -cert "$tls/node.pem" -key "$tls/node.key" -www >https.log 2>&1 3>&- &
        https=$!
        wait_until grep -q ^ACCEPT https.log
        printf '[default]\naws_access_key_id=a\naws_secret_access_key=b\n' | install -m 600 /dev/stdin "$root/tmp/keys"
        leader=("${inside[@]}" drmqctl -b "tls://$(tls_address)" leader)
        list=("${inside[@]}" drmq-snapshot list s3://bucket --endpoint "https://$(sed -n 's/^ACCEPT //p' https.log)" --credentials-file keys)

        run ! "${leader[@]}"
        [[ $output == *certificate* ]]
        run ! "${list[@]}"
        [[ $output == *certificate* ]]

        install -D "$tls/ca.pem" "$root/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
        "${leader[@]}"
        # The server is not a bucket, but its response arrives.
        run ! "${list[@]}"
        [[ $output == *'did not respond as an S3 service'* ]]
}

@test "drmq-mirror reads a keystore that needs OpenSSL's legacy module" {
        tls_setup
        openssl pkcs12 -export -legacy -in "$tls/node.pem" -inkey "$tls/node.key" -passout pass:secret -out "$root/tmp/old.p12"
        printf '%s\n' security.protocol=SSL ssl.keystore.{location=old.p12,password=secret} >"$root/tmp/properties"
        start_node "${inside[@]}" drmqctl dev
        # The source is the node's port without TLS, so the error after loading the keystore is that of the connection.
        run ! "${inside[@]}" drmq-mirror -b "$brokers" --from "$brokers" -F properties --topics '*' --check --timeout 1s
        [[ $output == *"$brokers"* && $output != *old.p12* ]]
}

@test "with the wheel, the pytest fixture and drmq-server need nothing on the PATH" {
        "$clients/venv/bin/pip" install --quiet --no-index --no-compile --disable-pip-version-check --target site \
                "$out"/*.whl "$clients"/drmq-*.whl
        cat >test_it.py <<'END'
def test_it(drmq_node):
    queue = drmq_node.queue("numbers")
    with queue.worker(lambda job: job.data * 2):
        assert queue.send(21, keep_result="1min").result(timeout=60) == 42
END
        bare=(env -i PATH=/nonexistent PYTHONPATH="$PWD/site" TMPDIR="$BATS_FILE_TMPDIR")
        "${bare[@]}" "$clients/venv/bin/python" -m pytest -q test_it.py 3>&-
        start_node "${bare[@]}" site/bin/drmq-server
        "${bare[@]}" site/bin/drmqctl -b "$brokers" leader
}

@test "with the npm package, startNode() and drmq-server need nothing on the PATH" {
        npm install --silent --offline --ignore-scripts --no-audit --no-update-notifier --cache cache --prefix . \
                "$out"/*.tgz "$clients"/drmq-*.tgz
        bare=(env -i PATH=/nonexistent TMPDIR="$BATS_FILE_TMPDIR")
        "${bare[@]}" "$(node -p process.execPath)" --input-type=module 3>&- <<'END'
import { startNode } from "drmq/testing";
const [node, stop] = [await startNode(), new AbortController()];
await node.queue("numbers").send(21);
await node.queue("numbers").work(() => stop.abort(), { signal: stop.signal });
await node.close();
END
        start_node "${bare[@]}" node_modules/.bin/drmq-server

        mv "node_modules/drmq-server/$(uname -m)" another-processor
        run -1 node_modules/.bin/drmq-server
        [[ $output == *'no programs for this system'*DRMQ_TEST_SERVER* ]]
}
