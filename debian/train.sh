#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# train.sh DAEMON TOOLS - runs typical loads on an instrumented daemon, which writes its profile when it stops. TOOLS is the
# directory of drmq-bench. The nodes use only Unix sockets in a temporary directory.
set -euo pipefail

daemon=${1:?usage: train.sh DAEMON TOOLS}
tools=${2:?usage: train.sh DAEMON TOOLS}
unset "${!DRMQ_@}" NOTIFY_SOCKET CREDENTIALS_DIRECTORY RUNTIME_DIRECTORY
work=$(mktemp -d)
export XDG_RUNTIME_DIR=$work
pids=()

finish() {
        if [ "$?" -ne 0 ]; then
                tail -n 5 "$work"/*.log >&2 || true
                echo "Cannot profile drmqd. To build without a profile, use PGO=no, or DEB_BUILD_OPTIONS=nopgo for packages." >&2
        fi
        kill -KILL "${pids[@]}" 2>/dev/null || true
        wait
        rm -rf "$work"
}
trap finish EXIT

start() { # NAME [OPTION]...
        "$daemon" --config /dev/null --node "$1" --data-dir "$work/$1" --listen "unix:$work/$1.sock" "${@:2}" >"$work/$1.log" 2>&1 &
        pids+=("$!")
}

# Fixed counts give each load the same weight on every machine.
train() { # NAME
        local bench=(timeout 600 "$tools/drmq-bench" --brokers "unix:$work/$1.sock" --no-progress)

        "${bench[@]}" send small --in-flight 1 --count 1000
        "${bench[@]}" send small --producers 100 --in-flight 1 --count 30000
        "${bench[@]}" send batched --count 100000
        "${bench[@]}" send batched --size 1024 --count 10000
        "${bench[@]}" recv small
        "${bench[@]}" recv batched
        "${bench[@]}" queue batched --consumers 4 --in-flight 100 --count 30000
        "${bench[@]}" latency live --rate 2000 --count 1000
        kill "${pids[@]}"
        while [ "${#pids[@]}" -gt 0 ]; do
                wait "${pids[-1]}"
                unset 'pids[-1]'
        done
} >/dev/null

start single
train single

for id in 1 2 3; do
        start "node$id" --node-id "$id" --peers "1:unix:$work/node1.sock,2:unix:$work/node2.sock,3:unix:$work/node3.sock"
done
train node1
