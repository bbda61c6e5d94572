#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Packs the current build as the portable archive, and runs it as an ordinary user in a root directory that has only glibc 2.34 and
# a shell. Then it installs the wheel and the npm package, and uses them with nothing on the PATH.

load ../lib/drmq
load toolchain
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
        cp -a "$source_dir/build/glibc/$arch/." "$root"
        cp /bin/dash "$root/bin/sh"
        cp /bin/{readlink,uname} "$root/bin" # for the npm package's commands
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
        [ -z "${bucket-}" ] || kill "$bucket"
        [ -z "${https-}" ] || { kill "$https" && stop_drmqd; }
        [ -z "${node-}" ] || { kill "$node" && wait "$node"; }
}

# start_node COMMAND...: runs a command that starts a node for development, checks its dashboard, and sets $brokers.
start_node() {
        "$@" --port 0 --http-port 0 >addresses 3>&- &
        node=$!
        wait_until grep -q ^DRMQ_URL= addresses
        brokers=$(sed -n 's/^DRMQ_BROKERS=//p' addresses)
        curl -fsS "$(sed -n 's/^DRMQ_URL=//p' addresses)/dashboard/main.js" | cmp - "$DRMQ_BUILD/share/drmq/dashboard/main.js"
}

@test "every program starts, and every library has its license" {
        [ "$("${inside[@]}" /bin/getconf GNU_LIBC_VERSION)" = 'glibc 2.34' ]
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

@test "the programs are hardened" {
        RPATH='$ORIGIN/../lib/drmq-portable' is_hardened "$root/$home"/bin/*
}

@test "a node serves the dashboard, stores compressed messages and knows time zones" {
        start_node "${inside[@]}" drmqctl dev
        for codec in none gzip snappy lz4 zstd; do
                seq -f 'message %g' 1000 | "${inside[@]}" drmq-send -b "$brokers" "$codec" --compress "$codec"
                "${inside[@]}" drmq-recv -b "$brokers" "$codec" -e | diff - <(seq -f 'message %g' 1000)
        done
        "${inside[@]}" drmqctl -b "$brokers" schedules add nightly none --cron '0 3 * * *' --zone Europe/Berlin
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

@test "libexpat reads the XML of an S3 service" {
        python3 -u - >port 3>&- <<'END' &
from http.server import BaseHTTPRequestHandler, HTTPServer
class Bucket(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(403)
        self.end_headers()
        self.wfile.write(b"<Error><Code>AccessDenied</Code><Message>salt &amp; pepper</Message></Error>")
server = HTTPServer(("127.0.0.1", 0), Bucket)
print(server.server_port)
server.serve_forever()
END
        bucket=$!
        wait_until has_lines port 1
        printf '[default]\naws_access_key_id=a\naws_secret_access_key=b\n' | install -m 600 /dev/stdin "$root/tmp/keys"
        run ! "${inside[@]}" drmq-snapshot list s3://bucket --endpoint "http://127.0.0.1:$(<port)" --credentials-file keys
        [[ $output == *'salt & pepper'* ]]
}

@test "libstdc++ unwinds the stack and gets random numbers" {
        # The archive has Debian's library, which can be too old for a program from another compiler.
        /usr/bin/g++ -x c++ -o "$root/tmp/throw" -Wl,--disable-new-dtags,-rpath,"$home/lib/drmq-portable" - <<'END'
#include <random>
#include <stdexcept>
int main() {
        std::random_device random("arc4random");
        try {
                std::string().at(1);
        } catch (const std::out_of_range &) {
                return random() == random() && random() == random();
        }
        return 1;
}
END
        "${inside[@]}" /tmp/throw
}

@test "packing fails if a program needs a function or a loader that glibc 2.34 lacks" {
        pack=("$source_dir/packaging/archive.sh" 1.2.3 out "$(dpkg --print-architecture)" / "$DRMQ_BUILD" program)
        cc -x c -o program - <<<$'#include <stdlib.h>\nint main(void) { return (int) arc4random_uniform(2); }'
        run -1 "${pack[@]}"
        [[ $output == *'program needs arc4random_uniform of GLIBC_2.36'* ]]

        # Debian 12's linker has this option only for amd64.
        if [ "$(uname -m)" = x86_64 ]; then
                cc -x c -o program -Wl,-z,pack-relative-relocs - <<<'int main(void) {}'
                run -1 "${pack[@]}"
                [[ $output == *'program needs GLIBC_ABI_DT_RELR'* ]]
        fi
        [ -z "$(ls out)" ]
}

@test "drmq-mirror reads a keystore that needs OpenSSL's legacy module" {
        tls_setup
        openssl pkcs12 -export -legacy -in "$tls/node.pem" -inkey "$tls/node.key" -passout pass:secret -out "$root/tmp/old.p12"
        printf '%s\n' security.protocol=SSL ssl.keystore.{location=old.p12,password=secret} >"$root/tmp/properties"
        start_node "${inside[@]}" drmqctl dev
        # The source is the node's port without TLS, so the error after loading the keystore is that of the connection.
        run ! "${inside[@]}" drmq-mirror -b "$brokers" --from "$brokers" -F properties --topics '*' --groups '!*' --check --timeout 1s
        [[ $output == *"$brokers"* && $output != *old.p12* ]]
}

@test "with the wheel, the pytest fixture and drmq-server need nothing on the PATH" {
        "$clients/venv/bin/pip" install --quiet --no-index --no-compile --disable-pip-version-check --target site \
                --platform "manylinux_2_34_$(uname -m)" --only-binary :all: "$out"/*.whl "$clients"/drmq-*.whl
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
        cp -r site/drmq_server "$root/tmp"
        "${inside[@]}" drmq_server/bin/drmqctl -b "$brokers" leader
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
        cp -r node_modules/drmq-server "$root/tmp"
        "${inside[@]}" drmq-server/bin/drmqctl -b "$brokers" leader

        mv "node_modules/drmq-server/$(uname -m)" another-processor
        run -1 node_modules/.bin/drmq-server
        [[ $output == *'no programs for this system'*DRMQ_TEST_SERVER* ]]
}
