/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Counts the messages of a partition that still exist, for lag and backlog. The count is only reported, and
 * never decides anything. If it cannot be exact it is too high, so 0 means that nothing is left to read.
 *
 * To leave out expired messages, each partition remembers which ranges of offsets expire when. Checkpoints store
 * this table once the shard has applied POLICY_OP_KEEP_EXPIRY. Until then, a restart loses it, so applying an entry
 * must not depend on it. A message that it reports as expired has expired.
 *
 * To report which jobs have expired, a partition also remembers which of those offsets have ended in another way.
 * Checkpoints store that set once the shard has applied POLICY_OP_KEEP_ENDS. From then on, all replicas agree on it.
 */

#include "state/groups/offsets.h"

constexpr unsigned FEATURE_LEVEL_KEEP_ENDS = 15;

#define EXPIRING_RANGES_MAX 256u
/* Of how many of the latest offsets it is known whether they ended before they expired. */
#define EXPIRING_OFFSETS_MAX (UINT64_C(1) << 20)

struct partition;
struct state;

struct expiring_range {
        uint64_t first, end;
        int64_t at_ms; /* all of its messages have expired by then */
};

/* Part of struct partition_policy. */
struct expiring {
        struct expiring_range *ranges; /* ascending */
        size_t n, n_allocated;
        struct offsets *ended; /* acknowledged, dead-lettered, cancelled or purged; may be NULL */
        uint64_t known_from;   /* @ended is incomplete below this offset */
};

void expiring_done(struct expiring *e);
/* Records that these jobs have ended in another way than by expiring. Return: 0; -ENOMEM. */
[[nodiscard]] int expiring_on_ended(struct expiring *e, uint64_t first, uint64_t last);
/* Like expiring_on_ended(), for the jobs below @end that have not expired at @now_ms. */
[[nodiscard]] int expiring_on_purge(struct expiring *e, uint64_t end, int64_t now_ms);
/* Like expiring_on_ended(), for the jobs below @end and those in @done, which may be NULL. A mirror is told that
 * they have ended, but not how. */
[[nodiscard]] int expiring_on_mirrored(struct expiring *e, uint64_t end, struct offsets *done);
/* Whether the job is known to have expired before any group ended it. It may still be running. */
bool partition_job_has_expired(const struct partition *p, uint64_t offset, int64_t now_ms);

/* Records a batch that expires. If the table is full, some batches stay counted. Return: 0; -ENOMEM. */
int expiring_add(struct expiring *e, struct expiring_range batch);

/* The checkpoint sections, which drmq-log(5) describes. */
bool expiring_is_used(const struct state *s);
void expiring_encode(const struct state *s, struct byte_writer *w);
int expiring_decode(struct state *s, struct byte_reader *b);
bool expiring_ends_are_used(const struct state *s);
void expiring_ends_encode(const struct state *s, struct byte_writer *w);
int expiring_ends_decode(struct state *s, struct byte_reader *b);

/* Returns the first offset from @offset on that is neither deleted nor expired at @now_ms. The same holds for the
 * offsets below *@ret_end. Both may be past the end of the partition. */
uint64_t
partition_live_run(const struct partition *p, uint64_t offset, int64_t now_ms, uint64_t *ret_end);
/* Returns how many offsets from @first up to, but not including, @end are neither deleted, nor expired at
 * @now_ms, nor in @done, which may be NULL. It does not know what compaction has removed. */
uint64_t partition_count_live(const struct partition *p,
                              struct offsets *done,
                              uint64_t first,
                              uint64_t end,
                              int64_t now_ms);
