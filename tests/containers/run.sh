#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# run.sh SUITE... - runs each suite with its own network, mounts and processes, so that nothing outlives it. It needs the
# image from build-image.sh and the programs from fetch-tools.sh in build/containers.
set -euo pipefail
cd "$(dirname "$0")/../.."

export DRMQ_CONTAINERS=$PWD/build/containers
export PATH=$PATH:/usr/sbin:$PWD/build/tools
status=0
for suite; do
        timeout 600 unshare --net --mount --pid --fork --kill-child --mount-proc bats --tap "$suite" </dev/null || status=1
done
exit "$status"
