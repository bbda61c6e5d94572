/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The lag of a consumer: the messages that it has not finished and that still exist. It adds what the store
 * knows of compaction and expiry to state/groups/positions/backlog.h. Nothing is read from disk, so for a consumer in the
 * middle of a pack, the lag is only limited to the number of messages in that pack.
 */

#include "drmqd/core/shard/shard.h"
#include "state/groups/jobs/job-states.h"

/* The time by which the leader expires jobs. It follows the wall clock, because the log's time may be far ahead. */
int64_t shard_expiry_ms(const struct shard *s);
struct job_counts shard_job_counts(const struct shard *s, struct group *g);
/* The lag of a consumer that reads @offset next. @p may be NULL. */
uint64_t shard_offset_lag(const struct shard *s, const struct partition *p, uint64_t offset);
