# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Sourced by each make-*.sh, whose arguments are NAME and BIN. It creates the fixture's directory $out and the temporary
# directory $work, and puts the tools of BIN on the PATH.
set -euo pipefail

bin=$(realpath "${2:?usage: ${0##*/} NAME BIN}")
here=$(realpath "$(dirname "$0")")
out=$here/$1
mkdir "$out"
work=$(mktemp -d)
pids=() # what stop() ends
trap 'kill -KILL "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }

start_with() { # [OPTION]...
        drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M "$@" \
                >"$work/log" 2>&1 &
        pids+=($!)
        await 'drmqctl leader'
}
start() { start_with --; }

stop() { # SIGNAL
        local pid

        kill "-$1" "${pids[@]}"
        for pid in "${pids[@]}"; do
                wait "$pid" || [ "$1" = KILL ]
        done
        pids=()
}

# save SIGNAL NAME [DIRECTORY]... stops everything, and writes "data" and the directories to NAME.tar.gz.
save() {
        stop "$1"
        tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data "${@:3}" | gzip -n9 >"$out/$2.tar.gz"
}
