#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# fetch-clients.sh DIR — puts the Kafka clients that Debian lacks in DIR/jars and DIR/aiokafka, unless they are there
# already. They come from conda-forge. Its Trino package is large, but is the only one that has the Java client.
set -euo pipefail

mkdir -p "${1:?usage: fetch-clients.sh DIR}"
dir=$(realpath "$1")
[ ! -d "$dir/jars" ] || [ ! -x "$dir/aiokafka/bin/python" ] || exit 0
if ! command -v micromamba >/dev/null; then
        echo "The Java client and aiokafka are installed with micromamba, which is not on the PATH." >&2
        exit 1
fi

work=$(mktemp -d "$dir/fetch-XXXXXX")
trap 'rm -rf "$work"' EXIT
create() { CONDA_PKGS_DIRS=$work/cache micromamba create --quiet --yes --channel conda-forge --prefix "$@"; }

[ -x "$dir/aiokafka/bin/python" ] || create "$dir/aiokafka" aiokafka=0.10.0
if [ ! -d "$dir/jars" ]; then
        create "$work/trino" --no-deps trino-server=434
        mkdir "$work/jars"
        cp -L "$work"/trino/opt/trino-server/plugin/kafka/*{kafka-clients,slf4j-api,lz4-java,snappy-java,zstd-jni}*.jar "$work/jars"
        mv "$work/jars" "$dir"
fi
