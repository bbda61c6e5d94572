/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/suspended.h"

#include "base/logging.h"

#define NAMED_MAX 20u

void warn_of_suspended_schedules(drmq_client *c, const char *owner) {
        const struct drmq_schedule_info *all;
        size_t n, n_found = 0;

        /* The change itself has not failed, and the cluster's health reports them too. */
        if (drmq_schedules_list(c, /* name= */ NULL, &all, &n) < 0)
                return;
        for (const struct drmq_schedule_info *i = all; i < all + n; i++)
                if ((owner ? streq(i->owner, owner) : i->state == DRMQ_SCHEDULE_SUSPENDED) &&
                    n_found++ < NAMED_MAX)
                        log_warning(
                                "Schedule %s of %s %s suspended. To keep it running: drmqctl schedules take-over %s",
                                i->schedule.name,
                                i->owner,
                                owner ? "will be" : "is",
                                i->schedule.name);
        if (n_found > NAMED_MAX)
                log_warning("This applies to %zu more; see drmqctl schedules list",
                            n_found - NAMED_MAX);
}
