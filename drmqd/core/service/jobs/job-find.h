/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The leader's side of the identity of jobs (state/groups/jobs/job-ids.h). */

#include "batch/batch.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/service/jobs/id-guard.h"

/* The key of an id that @user sends, or looks for. */
struct job_key job_key_of(const char *user, const void *id, size_t size);

/* ---- Retries ---- */

/* The claim of a retry of the job that died at @offset for @group. */
struct id_claim
job_retry_claim(const struct shard *s, uint64_t partition_id, uint64_t offset, const char *group);
/* Whether an earlier one of the claims, for another job, will take the id of claim @i. */
bool job_retry_has_rival(const struct id_claim *claims, size_t i);

/* A dead job, and its retry in a proposal. */
struct job_retry {
        uint64_t partition_id, offset, new_offset;
        const char *group;
        uint64_t result_group; /* as in job_terms */
};

/* Writes the link between them, if the cluster has links. Return: 0; -ENOMEM. */
int job_link(struct broker *b,
             struct shard *s,
             struct proposal *p,
             struct byte_writer *w,
             struct job_retry retry);
/* Rejects a redrive to @partition_id if one of its ids is in use. Returns false if the request has failed, or was
 * deferred to @handler. */
bool job_redrive_admit(struct request *r,
                       struct shard *s,
                       const Drmq__Proto__ProduceRequest *q,
                       uint64_t partition_id,
                       void (*handler)(struct request *r));
/* Writes the links of a redrive, whose request has been accepted as the first slices of @p. Return: 0; -ENOMEM. */
int job_link_redriven(const struct request *request,
                      struct shard *s,
                      struct proposal *p,
                      struct byte_writer *w,
                      const Drmq__Proto__ProduceRequest *q,
                      unsigned n_slices);
