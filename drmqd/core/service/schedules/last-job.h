/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The state of the last job that a schedule has appended, as far as its shard knows it without a read.
 *
 *  I1  The deciding lease group (state/groups/jobs/roles.h) says when a job is finished.
 *  I2  If the topic has no lease group, declared or joined, committed offsets do. RESULT_GROUP_DEFAULT, or else the declared
 *      group, counts alone. Otherwise, one commit is enough, unless another group that has members has yet to reach the job.
 *  I3  A schedule of an app's code waits while the deciding group declines its last job, as if it had no_overlap. The code may no
 *      longer have the schedule. It is not removed, because the worker may also be older than the schedule.
 */

#include "drmqd/core/node/core.h"
#include "state/topics/schedules.h"

/* I3 */
bool schedule_is_declined(const struct shard *s,
                          const struct schedule *x,
                          const struct schedule_status *status);
/* Returns the offset plus 1 of the job for which the schedule waits, by no_overlap or I3. Without one, it returns 0. */
uint64_t schedule_unfinished_end(const struct broker *b,
                                 const struct shard *s,
                                 const struct schedule *x,
                                 const struct schedule_status *status);
/* Returns the state in the words of drmqctl(1), or an empty string if there is no job. */
const char *schedule_last_state(const struct broker *b,
                                const struct shard *s,
                                const struct schedule *x,
                                const struct schedule_status *status);
