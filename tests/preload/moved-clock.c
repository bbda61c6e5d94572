/* SPDX-License-Identifier: Apache-2.0 */

/* Loaded with LD_PRELOAD, this adds to the wall clock the seconds in the file $MOVED_CLOCK: an int64_t that may change. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *seconds;
static int (*next)(clockid_t id, struct timespec *t);

__attribute__((constructor)) static void map_file(void) {
        const int fd = open(getenv("MOVED_CLOCK") ?: "", O_RDONLY | O_CLOEXEC);

        if (fd < 0)
                abort();
        seconds = mmap(NULL, sizeof(*seconds), PROT_READ, MAP_SHARED, fd, 0);
        if (seconds == MAP_FAILED)
                abort();
        (void) close(fd);
        next = dlsym(RTLD_NEXT, "clock_gettime");
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the names in time.h are reserved */
__attribute__((visibility("default"))) int clock_gettime(clockid_t id, struct timespec *t) {
        const int r = next ? next(id, t) : (int) syscall(SYS_clock_gettime, id, t);

        if (r == 0 && seconds && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
                t->tv_sec += *seconds;
        return r;
}
