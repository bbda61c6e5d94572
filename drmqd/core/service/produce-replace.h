/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The leader's side of jobs that replace others (state/groups/jobs/replacements.h). Their ids are handled like those that last
 * until their jobs have finished, except that an unfinished job makes no duplicate. If that job is in another partition,
 * the response sends the client there.
 */

#include "drmqd/core/service/produce-keys.h"

/* Returns false if the request has failed. */
bool replace_admit(struct request *r, const struct shard *s, const Drmq__Proto__ProduceKey *q);
/* Sets x->replaces_other_task, and logs a warning if it is true. Call it for the request's jobs in order. */
void replace_check_task(struct produce_keys *ks,
                        struct produce_key *x,
                        const struct shard *s,
                        uint64_t partition_id,
                        struct run_text task);
/* Writes the operation for a job of @slice, and shortens the slice's delay to the job's longest wait. */
void replace_write(struct byte_writer *w,
                   const struct shard *s,
                   const struct produce_key *x,
                   struct entry_slice *slice,
                   uint64_t offset);
