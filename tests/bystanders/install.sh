#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# install.sh RELEASE: installs the Kafka and SQS clients and Django in build/bystanders, and builds the clients of that release, unless
# they are up to date. Run `make deps-clients` first.
set -euo pipefail
cd "$(dirname "$0")/../.."
release=${1:?usage: install.sh RELEASE}
out=build/bystanders
modules=build/clients/node/node_modules

make/deps.sh bystanders
tests/upgrade/build-release.sh "$release" "build/release/$release"
make/venv.sh $out/venv --no-deps -r tests/bystanders/requirements.txt

if [ ! -e "$out/node-$release/built" ]; then
        $modules/.bin/tsc --project "build/release/$release/clients/node" --noCheck --declaration false \
                --rootDir "build/release/$release/clients/node/src" --typeRoots $modules/@types --outDir "$out/node-$release"
        touch "$out/node-$release/built"
fi
