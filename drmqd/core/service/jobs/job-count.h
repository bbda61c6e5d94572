/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Counts the unfinished jobs below an offset, for clients that wait for a queue. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/shard/shard.h"

/* Counts the jobs below @end that a new group would receive. */
uint64_t
job_count_unclaimed(const struct shard *s, const struct partition *p, uint64_t end, bool only_due);
/* Responds to a request that has a count_end. */
void job_count_respond(struct request *r, struct shard *s, const Drmq__Proto__JobFindRequest *q);
