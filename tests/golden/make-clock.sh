#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-clock.sh NAME BIN: like make.sh, for a log that is 50 years ahead of the clock.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-clock.sh NAME BIN}
bin=$(realpath "${2:?usage: make-clock.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill "$pid"; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

start() { # [VARIABLE=VALUE]...
        env "$@" drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" \
                --set log.segment_size=1M >"$work/log" 2>&1 &
        pid=$!
        timeout 60 bash -c "until drmqctl leader; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1
}

stop() {
        kill "$pid"
        wait "$pid"
        pid=
}

start
drmq-send timed before
stop

cc -shared -fPIC -xc -o "$work/ahead.so" - <<'END'
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *t) {
        const int r = (int) syscall(SYS_clock_gettime, id, t);

        if (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)
                t->tv_sec += 50L * 365 * 86400;
        return r;
}
END
start LD_PRELOAD="$work/ahead.so"
drmq-send timed ahead
stop

start
drmq-send timed after
drmq-send timed in-2066 --at 2066-01-01T00:00:00Z
stop
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
