/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics of schedules. A node reports the shards that it leads, so the sum over all nodes is the total. */
#include "drmqd/core/report/report-schedules.h"

#include "drmqd/core/node/core.h"

static const char *const state_names[_SCHEDULE_STATE_MAX] = {
        [SCHEDULE_ACTIVE] = "active",
        [SCHEDULE_PAUSED] = "paused",
        [SCHEDULE_BLOCKED] = "blocked",
        [SCHEDULE_SUSPENDED] = "suspended",
};

void report_schedules(struct exposition *e, const struct broker *b) {
        exposition_family(
                e, "drmq_schedules", "gauge", "Schedules on the shards that this node leads.");
        for (size_t i = 0; i < _SCHEDULE_STATE_MAX; i++)
                exposition_number(e,
                                  &(struct label){ "state", state_names[i] },
                                  1,
                                  b->metrics.n_schedules[i]);
        exposition_family(e,
                          "drmq_schedule_fired_total",
                          "counter",
                          "Occurrences of schedules that this node has appended.");
        exposition_number(e, NULL, 0, b->metrics.n_occurrences);
        exposition_family(e,
                          "drmq_schedule_missed_total",
                          "counter",
                          "Occurrences of schedules that this node has counted as missed.");
        exposition_number(e, NULL, 0, b->metrics.n_missed_occurrences);
        exposition_family(
                e,
                "drmq_schedule_skipped_total",
                "counter",
                "Occurrences that this node has skipped because the previous job was unfinished.");
        exposition_number(e, NULL, 0, b->metrics.n_skipped_occurrences);
}
