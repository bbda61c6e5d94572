/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The state of the last job that a schedule has appended, as far as its shard knows it without a read.
 *
 *  I1  The deciding lease group (state/groups/jobs/roles.h) says when a job is finished.
 *  I2  If the topic has no lease group, declared or joined, committed offsets do. RESULT_GROUP_DEFAULT, or else the declared
 *      group, counts alone. Otherwise, one commit is enough, unless another group that has members has yet to reach the job.
 */

#include "drmqd/core/node/core.h"
#include "state/topics/schedules.h"

/* With no_overlap, returns the offset of the schedule's unfinished job plus 1. Otherwise, or without one, returns 0. */
uint64_t schedule_unfinished_end(const struct broker *b,
                                 const struct shard *s,
                                 const struct schedule *x,
                                 const struct schedule_status *status);
/* Returns the state in the words of drmqctl(1), or an empty string if there is no job. */
const char *schedule_last_state(const struct broker *b,
                                const struct shard *s,
                                const struct schedule *x,
                                const struct schedule_status *status);
