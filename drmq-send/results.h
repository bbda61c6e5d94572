/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* --wait-result: remembers the jobs that were sent, and prints their results. */

#include "api/jobs/results.h"

/* Start with {}. */
struct results {
        struct result_range {
                char *topic;
                uint32_t partition, n;
                uint64_t offset;
        } * ranges;
        size_t n, n_allocated;
        int error;
};

void results_note(struct results *rs, const struct drmq_delivery *d);
/* Waits up to @wait_usec for each job. Returns a status of cli/exit-code.h. */
int results_print(const struct results *rs, drmq_client *c, uint64_t wait_usec);
void results_done(struct results *rs);
