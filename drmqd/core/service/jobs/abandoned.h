/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A job is *abandoned* if it was cancelled or has expired before any group made an attempt. A new send can then take
 * its id (client/once.h).
 *
 * A queue soon deletes such a job, together with its mark of cancellation and its expiry. The leader therefore logs
 * an *end*: a key (state/topics/keys.h) whose hash is derived from the job's position, and whose fingerprint is the
 * time from which the job cannot start. Checkpoints, splits, backups and mirrors carry it like any other key.
 * A queue also logs an end for every other cancellation, so that the job is still reported as cancelled after a restart.
 *
 *  I1  A job counts as abandoned only on evidence. If its end has been evicted, its id stays taken.
 *  I2  Ends have an owner of their own among the keys of requests, so they evict no id.
 */

#include "base/bytes.h"

#define FEATURE_LEVEL_ABANDONED_IDS 15u

struct broker;
struct shard;
struct topic_partition;

bool abandoned_ids_are_enabled(const struct broker *b);
/* Whether the partition's messages are known to be jobs, and not a stream that nobody ever finishes. */
bool partition_is_queue(const struct shard *s, const struct topic_partition *tp);

/* Writes the end of a job that has an id and an expiry time. Call it for the entry that appends the
 * job. */
void job_end_write_expiry(struct byte_writer *w,
                          const struct broker *b,
                          const struct shard *s,
                          uint64_t partition_id,
                          uint64_t offset,
                          int64_t expires_at_ms);
/* Writes the end of a cancelled job. Call it for the entry that cancels the job. */
void job_end_write_cancel(struct byte_writer *w,
                          const struct broker *b,
                          const struct shard *s,
                          uint64_t partition_id,
                          uint64_t offset);

/* Whether the job's end shows that it was cancelled, or that it has expired. These are for a job
 * whose message is deleted. A job that was running at that time may still have finished. */
bool job_end_is_cancel(const struct shard *s, const struct topic_partition *tp, uint64_t offset);
bool job_end_is_expiry(const struct shard *s, const struct topic_partition *tp, uint64_t offset);

/* For these two, @offset is the job's first offset, before any retry. */
bool job_was_replaced(const struct shard *s, uint64_t partition_id, uint64_t offset);
bool job_is_abandoned(const struct shard *s, const struct topic_partition *tp, uint64_t offset);
