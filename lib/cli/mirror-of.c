/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/mirror-of.h"

#include <errno.h>

#include "base/logging.h"
#include "base/macro.h"

int mirror_of(drmq_client *c, const char *topic, const struct drmq_mirror **ret) {
        const struct drmq_mirror *all;
        size_t n;
        const int r = drmq_mirrors_list(c, &all, &n);

        *ret = NULL;
        if (r < 0)
                return r == -EPERM ? 0 : r;
        for (size_t i = 0; i < n; i++)
                if (streq(all[i].topic, topic) && !streq(all[i].state, "promoted"))
                        *ret = all + i;
        return 0;
}

void mirror_warn_of_schedules(drmq_client *c, const char *const *topics, size_t n_topics) {
        const struct drmq_schedule_info *all;
        size_t n;

        if (drmq_schedules_list(c, /* name= */ NULL, &all, &n) < 0)
                return;
        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; all[i].state != DRMQ_SCHEDULE_PAUSED && k < n_topics; k++)
                        if (streq(all[i].schedule.topic, topics[k]))
                                log_warning(
                                        "A schedule of topic %s now fires here. If it also fires in the source, the topic cannot be switched back. Run there: drmqctl schedules pause %s",
                                        topics[k],
                                        all[i].schedule.name);
}
