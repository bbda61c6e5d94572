#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Installs the packages that the releases' own suites in tests/clients were written for, such as Django and TypeScript.
# Those of 0.9.0 also serve the earlier releases. libraries.bash uses them.
set -euo pipefail
cd "$(dirname "$0")/../.."

tests/upgrade/build-release.sh 5542c23f build/release/5542c23f
cd build/release/5542c23f
[ ! -e build/oidc-provider/installed ] || exit 0
env -u MAKEFLAGS make -s deps-clients build/{bullmq,example-node,example-python}/installed >/dev/null

# The release installs the provider during a test, which now has no network.
mkdir -p build/oidc-provider
cp tests/lib/oidc/{package.json,package-lock.json,.npmrc} build/oidc-provider
cd build/oidc-provider
npm ci --silent
cp package-lock.json installed
