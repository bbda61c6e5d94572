/* SPDX-License-Identifier: Apache-2.0 */

/* Loaded with LD_PRELOAD, this sets a process's wall clock back by $EARLIER_SECONDS. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the names in time.h are reserved */
__attribute__((visibility("default"))) int clock_gettime(clockid_t id, struct timespec *t) {
        const char *seconds = getenv("EARLIER_SECONDS");
        const int r = (int) syscall(SYS_clock_gettime, id, t);

        if (r == 0 && seconds && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
                t->tv_sec -= strtol(seconds, NULL, 10);
        return r;
}
