/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The terms that a sender has set for the result of a job (base/text/job-result.h). Only the job's message has them, so
 * they are read for many jobs at once, and cached in the index of results (result-index.h).
 */

#include "batch/batch.h"
#include "drmqd/core/conn/request.h"
#include "state/groups/jobs/jobs.h"

struct group;
struct shard;

struct job_terms {
        int64_t expires_at_ms; /* INT64_MAX: never; 0: the message no longer exists */
        uint64_t keep_ms;      /* 0: the sender wants no result */
        uint64_t group;        /* job_group_hash() of the group that decides it; 0: the default */
        int64_t append_ms;     /* 0: unknown */
};

/* Never 0. A reader chooses the name of its group, so the hash is a cryptographic one. */
uint64_t job_group_hash(const char *name);
/* Sets the fields that come from headers. An I/O job can call it. */
void job_terms_parse(const struct record *record, struct job_terms *ret);

/* @s is the shard of the partition. If the terms are not cached, the request is passed to @handler after a read.
 * Return: 0; -EBADMSG the message is unreadable, and *@ret has the defaults; 1 the request is deferred or has failed. */
int job_terms_get(struct request *r,
                  struct shard *s,
                  uint64_t partition_id,
                  uint64_t offset,
                  void (*handler)(struct request *r),
                  struct job_terms *ret);

bool job_is_finished(struct group *g, uint64_t offset);
/* Returns NULL for a job that has ended. */
const char *job_state_name(enum job_state state);
/* Whether the group has a worker, or a job that is running. */
bool job_group_is_present(const struct shard *s, const struct group *g);
/* Whether a deciding group does so only because it is the oldest, and has stored no result yet. */
bool job_group_is_provisional(const struct group *g);
/* Returns the group that decides a job whose terms have @group, or NULL if it does not exist. */
struct group *job_deciding_group(const struct shard *s, uint64_t partition_id, uint64_t group);
