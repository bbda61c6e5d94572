#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Puts what orms.bats, peers.bats and versions.bats need in build/interop.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PIP_DISABLE_PIP_VERSION_CHECK=1

runtimes() { # NAME PYTHON NODE
        local out=$PWD/build/interop/versions/$1 wanted

        wanted=$(echo "$@" && cat tests/interop/versions/requirements.txt)
        [ "$(cat "$out/installed" 2>/dev/null)" != "$wanted" ] || return 0
        micromamba create -y -q -p "$out" -c conda-forge "python=$2" "nodejs=$3" pip
        "$out/bin/python" -m pip install --quiet -r tests/interop/versions/requirements.txt
        echo "$wanted" >"$out/installed"
}
runtimes oldest 3.10 18.18

# Celery's driver for Redis.
[ -d build/interop/redis ] || build/clients/venv/bin/python -m pip install --quiet --target build/interop/redis redis==6.4.0

# Prisma's scripts would download engines, which its client does not need.
if ! cmp -s tests/interop/orms/package-lock.json build/interop/orms/installed; then
        mkdir -p build/interop/orms
        cp tests/interop/orms/{package.json,package-lock.json,.npmrc} build/interop/orms
        env -C build/interop/orms npm ci --silent --ignore-scripts
        cp tests/interop/orms/package-lock.json build/interop/orms/installed
fi
