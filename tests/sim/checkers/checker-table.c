/* SPDX-License-Identifier: Apache-2.0 */

/* Every checker, and the runs that fail if it has checked almost nothing (--every-check). */

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/checkers/check.h"

static const struct sim_checker checkers[] = {
        /* check-jobs.h */
        { "priority", "job-restarts", false },
        { "per-key", "job-restarts", false },
        { "state", "job-restarts", false },
        { "rate", "job-restarts", false },
        { "concurrency", "job-restarts", false },
        { "cancelled", "job-restarts", false },
        { "id", "job-restarts", false },
        { "retried", "job-restarts", false },
        { "reason", "job-restarts", false },
        { "premature", "job-restarts", false },
        { "dropped", "job-restarts", false },
        /* run.c */
        { "leak", "crashes", true },
};
static_assert(ELEMENTSOF(checkers) <= SIM_CHECKERS_MAX, "a verdict has a tally for each");

const struct sim_checker *sim_checker_at(size_t i) {
        return i < ELEMENTSOF(checkers) ? checkers + i : NULL;
}

size_t sim_checker_index(const char *name) {
        for (size_t i = 0; i < ELEMENTSOF(checkers); i++)
                if (streq(checkers[i].name, name))
                        return i;
        fprintf(stderr, "The checker %s is missing from %s\n", name, __FILE__);
        abort();
}
