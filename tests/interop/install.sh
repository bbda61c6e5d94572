#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Puts the programs that compile.sh does not need in build/interop: MirrorMaker, connectors, a schema registry, Keycloak,
# the API server of Kubernetes, the Python and Go clients, and Django.
set -euo pipefail
cd "$(dirname "$0")/../.."

tests/lib/fetch-jars.sh tests/interop/jars/mirror.pom.xml build/interop/mirror
tests/lib/fetch-jars.sh tests/interop/jars/old-kafka.pom.xml build/interop/old-kafka
tests/lib/fetch-jars.sh tests/interop/jars/oldest-kafka.pom.xml build/interop/oldest-kafka
tests/lib/fetch-jars.sh tests/interop/jars/debezium.pom.xml build/interop/plugins/debezium
tests/lib/fetch-jars.sh tests/interop/jars/file.pom.xml build/interop/file
tests/lib/fetch-jars.sh tests/interop/jars/registry.pom.xml build/interop/registry
tar -xf build/interop/registry/*.tar.gz -C build/interop/registry
tests/lib/fetch-jars.sh tests/interop/jars/keycloak.pom.xml build/interop/keycloak
tests/containers/fetch-tools.sh build/containers

make_venv() { # NAME
        local requirements=tests/interop/$1/requirements.txt out=build/interop/$1

        ! cmp -s "$requirements" "$out/requirements.txt" || return 0
        python3 -m venv --clear "$out"
        "$out/bin/pip" install --quiet --disable-pip-version-check -r "$requirements"
        cp "$requirements" "$out/"
}
make_venv python
make_venv django

go build -C tests/interop/go -o "$PWD/build/interop/bin/" ./...
