/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The priorities of a partition's messages, stored once for all of its groups. A batch has one level, from 0
 * to PRIORITY_LEVELS - 1, and a higher byte in its slice counts as the highest level. A shard looks at that
 * byte only after a GROUP_OP_INDEX_PRIORITIES, which needs feature level 8.
 *
 *  I1  An offset is in at most one set, and none is below the partition's first offset.
 *  I2  A partition has a struct priorities only while one of its sets has an offset.
 *  I3  The level of an offset does not change while a group has not finished it.
 *
 * Checkpoint section: the number of partitions that have priorities, and for each its id and, for levels 1 to
 * 3, the offsets as runs from its first offset (state/groups/offsets.h).
 */

#include "state/groups/offsets.h"

#define PRIORITY_LEVELS 4u
/* Levels are kept for this many of the latest offsets, and for every offset that a group has not finished. */
#define PRIORITY_HISTORY_MESSAGES (UINT64_C(1) << 24)

struct partition;
struct state;

/* Returns the level of a message. */
unsigned priority_of(const struct partition *p, uint64_t offset);
/* Adds each offset from @first to @last to the set of its level. Returns 0 or -ENOMEM. */
int priorities_sort(const struct partition *p,
                    uint64_t first,
                    uint64_t last,
                    struct offsets sets[static PRIORITY_LEVELS]);
/* Counts the messages from @first on that have @level (above 0) and are not in @except, which may be NULL. */
uint64_t
priorities_count(const struct partition *p, unsigned level, uint64_t first, struct offsets *except);
/* Whether every offset of @set has that level. */
bool priorities_match(const struct partition *p, unsigned level, struct offsets *set);

void group_write_index_priorities(struct byte_writer *w);

/* For state.c and group.c. Those with a result return 0 or -ENOMEM. */

/* Notes the level of the partition's last batch, which begins at @first. */
int priorities_on_batch(struct state *s, struct partition *p, uint64_t first, uint8_t priority);
/* Forgets the levels of the offsets that are lower than @below. */
int priorities_trim(struct partition *p, uint64_t below);
void priorities_free(struct partition *p);

bool priorities_are_used(const struct state *s);
void priorities_encode(const struct state *s, struct byte_writer *w);
int priorities_decode(struct state *s, struct byte_reader *b);
