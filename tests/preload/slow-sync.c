/* SPDX-License-Identifier: Apache-2.0 */

/*
 * A disk that has become slow, for a real daemon: loaded before its libraries (LD_PRELOAD), it lets each sync of a file
 * take as many milliseconds longer as the file that $SLOW_SYNC names says; none where there is no such file.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

static void wait_as_told(void) {
        const char *path = getenv("SLOW_SYNC");
        FILE *f = path ? fopen(path, "re") : NULL;
        struct timespec t = {};
        unsigned ms;

        if (!f)
                return;
        if (fscanf(f, "%u", &ms) == 1)
                t = (struct timespec){ .tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L };
        (void) fclose(f);
        (void) prctl(PR_SET_TIMERSLACK, 1); /* the default would add 5% to a millisecond */
        while (nanosleep(&t, &t) < 0)
                ;
}

__attribute__((visibility("default"))) int fdatasync(int fd) {
        int (*next)(int) = (int (*)(int)) dlsym(RTLD_NEXT, "fdatasync");

        wait_as_told();
        return next(fd);
}

__attribute__((visibility("default"))) int fsync(int fd) {
        int (*next)(int) = (int (*)(int)) dlsym(RTLD_NEXT, "fsync");

        wait_as_told();
        return next(fd);
}
