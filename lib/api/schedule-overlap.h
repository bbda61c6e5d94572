/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Schedules without overlap, for the tools and drmq-gateway. libdrmq does not export this function. */

#include "base/text/job-result.h"
#include "drmq.h"

/* The fields that struct drmq_schedule_info has no room for. */
struct schedule_overlap {
        bool no_overlap;
        uint64_t n_skipped;
        char unfinished_job[32]; /* for which it skips: PARTITION:OFFSET, or empty */
        char last_state[16];     /* of the last job, or empty */
        char last_job[32];       /* its PARTITION:OFFSET, or empty */
};

/* Like drmq_schedules_list(), with a second array of the same length and lifetime. */
int client_schedules_list(drmq_client *c,
                          const char *name,
                          const struct drmq_schedule_info **ret,
                          const struct schedule_overlap **ret_overlaps,
                          size_t *ret_n);

/* The header that sets no_overlap in a definition. */
static inline struct drmq_header schedule_overlap_header(bool no_overlap) {
        return (struct drmq_header){ SCHEDULE_HEADER_NO_OVERLAP,
                                     no_overlap ? "yes" : "no",
                                     no_overlap ? 3 : 2 };
}
