/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * FRAME_STEP_FORWARD: the leader of a step's shard appends its jobs (steps/runner.h). The request is validated like any
 * other with an idempotency key. Keys can be evicted, so it also logs a postmark (state/groups/jobs/steps.h). The key
 * recognizes a request that is still in flight, that a gateway has made, or whose messages a mirror has copied.
 */

#include "drmqd/core/conn/request.h"

/* Call it for any request with a key. Returns false if the request has ended: it repeats a piece of a step, comes from
 * an earlier leader, would overtake another step, exceeds a limit, or comes from a client and has the key of a step. */
bool step_forward_admit(struct request *r, struct shard *s, const Drmq__Proto__ProduceKey *q);
/* Like reserve_user(), but the jobs of a step use the share of its author. @q may be NULL. */
uint64_t produce_reserve_user(const struct request *r, const Drmq__Proto__ProduceKey *q);
/* Writes the postmarks for the slices of an admitted FRAME_STEP_FORWARD. */
void step_forward_write(struct byte_writer *w,
                        const Drmq__Proto__ProduceKey *q,
                        const struct entry_slice *slices,
                        unsigned n);
