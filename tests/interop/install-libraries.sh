#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Puts what orms.bats and peers.bats need in build/interop.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PIP_DISABLE_PIP_VERSION_CHECK=1

# Celery's driver for Redis.
[ -d build/interop/redis ] || build/clients/venv/bin/python -m pip install --quiet --target build/interop/redis redis==6.4.0

# Prisma's scripts would download engines, which its client does not need.
if ! cmp -s tests/interop/orms/package-lock.json build/interop/orms/installed; then
        mkdir -p build/interop/orms
        cp tests/interop/orms/{package.json,package-lock.json,.npmrc} build/interop/orms
        env -C build/interop/orms npm ci --silent --ignore-scripts
        cp tests/interop/orms/package-lock.json build/interop/orms/installed
fi
