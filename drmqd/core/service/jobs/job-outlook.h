/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What a shard's state says about the end of a job, before any result or dead letter is read. */

#include "drmqd/core/service/jobs/job-terms.h"

struct job_outlook {
        /* The job's state, unless a result or a dead letter is found. */
        Drmq__Proto__ResultState state;
        bool is_wanted;        /* a group that can decide the job has not finished it */
        bool may_have_message; /* a result or a dead letter may exist */
};

/* @decider is the result of job_deciding_group(), and @now_ms that of shard_expiry_ms(). */
struct job_outlook job_outlook(struct shard *s,
                               const struct partition *p,
                               struct group *decider,
                               uint64_t offset,
                               const struct job_terms *terms,
                               int64_t now_ms);
/* Returns how many groups of the partition have finished the job. */
unsigned job_count_finishers(struct shard *s, const struct partition *p, uint64_t offset);
