/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The delay index: the batches of a partition that are not due yet, stored once for all of its groups.
 *
 * A batch enters the index when it is applied, and its offsets become "pending". A group moves past
 * pending offsets without leasing them and stores nothing about them. When a batch falls due, it leaves
 * the index, and each group that has moved past it adds the offsets to its ready sets, bitmaps from which
 * it leases them. A shard uses the index only after a GROUP_OP_INDEX_DELAYS, which needs feature level 6.
 * Earlier batches are deferred by each group on its own, as struct waiting.
 *
 *  I1  `pending` holds exactly the offsets of the batches in `heap`. None is below the first offset.
 *  I2  A pending offset is in no lease, no waiting run and no ready set.
 *  I3  An index exists only while it has a batch.
 *
 * Checkpoint section: the number of indexes, and for each: partition id, the number of batches, and for
 * each in heap order: first offset, number of offsets, due time in ms. Then, for every group by id, its
 * ready set of level 0 as runs from its first offset (state/groups/offsets.h).
 */

#include "base/bytes.h"
#include "state/groups/offsets.h"

struct group;
struct groups;
struct partition;
struct state;
struct waiting;

/* Delayed or snoozed messages of a partition that have fallen due. It is not stored, because
 * retention by age pauses after a start for as long as it would keep them. */
struct due_note {
        uint64_t first;  /* the lowest of their offsets */
        int64_t time_ms; /* the append time at which the last one fell due; 0: there are none */
};

struct delays {
        bool is_enabled;
        struct map indexes; /* by partition id */
        uint64_t n_pending;
        int64_t due_ms; /* no batch is due earlier; INT64_MAX if there is none */
        /* A partition without groups whose pending messages the last entry removed, or 0. */
        uint64_t trimmed_id;
};

void delays_init(struct delays *d);
void delays_done(struct delays *d);

/* Returns the pending offsets of a partition, or NULL if there are none. */
struct offsets *delays_pending(const struct delays *d, uint64_t partition_id);
/* Returns when a pending offset is due, or 0 if it is not pending. Scans the partition's index. */
int64_t delays_due_ms(const struct delays *d, uint64_t partition_id, uint64_t offset);
/* Returns how many pending messages the group has moved past. */
uint64_t group_n_pending(struct group *g);

/* For retention by age, which keeps delayed and snoozed messages until after they are due. */

/* Returns the first offset below @end whose delay or snooze has not ended, or else @end. Cancelled
 * jobs do not count. */
uint64_t delays_first_waiting(const struct groups *gs, const struct partition *p, uint64_t end);
/* Returns an offset below which nothing has fallen due since the append time @cutoff_ms, or
 * UINT64_MAX. A message shares its note with later ones, and can count for as long as they do. It
 * also discards the older note once that is before @cutoff_ms. */
uint64_t delays_first_due_since(struct partition *p, int64_t cutoff_ms);
/* Call it before a run becomes ready. */
void delays_on_ready(const struct group *g, const struct waiting *w);
/* Call it before retention raises a first offset to @offset. It sets delays.trimmed_id. */
void delays_on_retention(struct groups *gs, const struct partition *p, uint64_t offset);

/* For group*.c and state.c. Those with a result return 0 or -ENOMEM. */
int delays_add(struct delays *d, struct partition *p, uint64_t first, uint32_t n, int64_t due_ms);
/* Replaces the index of @p, which has no groups, by that of the same partition in another state. */
int delays_copy(struct delays *d, struct partition *p, const struct delays *from);
/* Removes the offsets of a partition that are lower than @below. */
int delays_trim(struct delays *d, uint64_t partition_id, uint64_t below);
/* Removes the whole batches from @first up to @end, which no group has moved past. Scans the index. */
int delays_drop(struct delays *d, uint64_t partition_id, uint64_t first, uint64_t end);
/* Removes the offsets that are in the partition's dead ranges, such as cancelled jobs. */
int delays_drop_dead(struct delays *d, const struct partition *p);
/* Removes the batches whose offsets are all in @cancelled. Scans the index. */
int delays_drop_cancelled(struct delays *d, uint64_t partition_id, struct offsets *cancelled);
/* Removes one pending offset, which the caller then puts elsewhere in each group. Scans the index. */
int delays_take(struct delays *d, uint64_t partition_id, uint64_t offset, int64_t *ret_due_ms);
/* Hands the batches that are due to the groups. After a long pause, some are left for the next entry: it
 * stops at @n_max pairs of batch and group. */
int delays_release(struct groups *gs, int64_t time_ms, uint64_t n_max);

bool delays_are_used(const struct state *s);
void delays_encode(const struct state *s, struct byte_writer *w);
int delays_decode(struct state *s, struct byte_reader *b);
/* Whether I2, and I1 of state/groups/group.h, hold for a group. */
bool group_is_complete(struct group *g);
