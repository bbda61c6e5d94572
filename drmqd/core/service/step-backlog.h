/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The limits on a shard's unfinished steps (I8 of steps/runner.h). steps/backlog.c implements them. */

#include "drmqd/core/conn/request.h"

struct step_runner;
struct topic_partition;

/* Returns the size of the steps of @queue that wait. */
uint64_t step_runner_waiting_bytes(const struct step_runner *y, const char *queue);

/* The use of the shard's limit on unfinished steps, and that limit. */
uint64_t step_runner_used(const struct step_runner *y);
uint64_t step_runner_limit(const struct step_runner *y);
/* These two return false if they have rejected the request. @part_bytes is 0 unless the step is a part. */
bool step_runner_admit_batch(struct step_runner *y,
                             struct request *r,
                             uint64_t partition_id,
                             size_t part_bytes);
bool step_runner_admit_forward(struct step_runner *y,
                               struct request *r,
                               const struct topic_partition *tp,
                               const Drmq__Proto__ProduceKey *q);
/* An acknowledgement with a step is never rejected, but it can stall its group. */
void step_runner_charge(struct step_runner *y,
                        struct conn *c,
                        const char *queue,
                        const char *group);
