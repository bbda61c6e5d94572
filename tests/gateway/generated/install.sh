#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Puts openapi-generator, and the libraries that its Go and Java clients need, in build/generated.
set -euo pipefail
cd "$(dirname "$0")/../../.."

make/deps.sh java
for name in generator libraries; do
        tests/lib/fetch-jars.sh "tests/gateway/generated/$name.pom.xml" "build/generated/$name"
done
GOMODCACHE=$PWD/build/generated/modules go mod download -C tests/gateway/generated -modcacherw
