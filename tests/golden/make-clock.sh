#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-clock.sh NAME BIN: like make.sh, for a log that is 50 years ahead of the clock.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send timed before
stop TERM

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
LD_PRELOAD="$work/ahead.so" start
drmq-send timed ahead
stop TERM

start
drmq-send timed after
drmq-send timed in-2066 --at 2066-01-01T00:00:00Z
save TERM stopped
