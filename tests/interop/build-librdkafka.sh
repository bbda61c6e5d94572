#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# build-librdkafka.sh DIR — builds librdkafka 2.16 into DIR/lib and DIR/include, unless it is there already.
# Debian's version has neither the KIP-848 consumer nor the share consumer. The source comes from Confluent's npm package.
set -euo pipefail

package=@confluentinc/kafka-javascript@1.11.1

mkdir -p "${1:?usage: build-librdkafka.sh DIR}"
dir=$(realpath "$1")
[ ! -e "$dir/lib/librdkafka.so" ] || exit 0

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

echo "Building librdkafka in $dir" >&2
tar -xzf "$(npm pack --silent --ignore-scripts "$package")" package/deps/librdkafka
cd package/deps/librdkafka
chmod +x lds-gen.py
if ! { bash configure --no-download --disable-curl --disable-gssapi --disable-optimization --disable-debug-symbols &&
        make -j"$(nproc)" -C src librdkafka.so.1; } >"$work/log" 2>&1; then
        tail -n 40 "$work/log" >&2
        exit 1
fi

install -D -m 644 -t "$dir/include/librdkafka" src/rdkafka.h
install -D -t "$dir/lib" src/librdkafka.so.1
ln -s librdkafka.so.1 "$dir/lib/librdkafka.so"
