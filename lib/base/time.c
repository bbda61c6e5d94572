/* SPDX-License-Identifier: Apache-2.0 */

/* The clocks. Not for the core, which asks struct io. */

#include "base/time.h"

#include <time.h>

usec_t now_monotonic_usec(void) {
        struct timespec ts;
        int r;

        r = clock_gettime(CLOCK_MONOTONIC, &ts);
        assert(r == 0); /* clock_gettime(2) fails for a bad clock or address only */

        return (usec_t) ts.tv_sec * USEC_PER_SEC + (usec_t) ts.tv_nsec / 1000;
}

int64_t now_wall_ms(void) {
        struct timespec ts;
        int r;

        r = clock_gettime(CLOCK_REALTIME, &ts);
        assert(r == 0);

        return (int64_t) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}
