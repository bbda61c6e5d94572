/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For --check: the jobs that have failed in this worker, and have not succeeded here since. */

#include "drmq.h"

struct failed_jobs {
        uint64_t n;
        struct drmq_lease *retried; /* those that may still succeed */
        size_t n_retried, n_allocated;
};

/* Replaces the job's earlier outcome. */
void failed_jobs_note(struct failed_jobs *f, const struct drmq_lease *lease, bool has_failed);
void failed_jobs_done(struct failed_jobs *f);
