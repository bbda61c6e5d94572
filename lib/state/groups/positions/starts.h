/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Where the groups of a topic with cleanup=acked began to read. A group has not finished the messages before its
 * *start*, and does not wait for them either. They stay until another group has finished them.
 *
 *  I1  Only starts above the first offset of their partition are stored.
 *  I2  A start is logged just before the join or the commit that creates its group. If the group exists by then,
 *      it has no effect, except that the start of a committed offset can move down.
 *
 * The checkpoint section has a count, and the fields of GROUP_OP_START for each start.
 */

#include "state/state.h"

enum start_flag {
        START_BY_MEMBER = 1 << 0, /* of an ordered group, so a commit without a member is a reset */
        START_IS_COPY = 1 << 1,   /* from a checkpoint, a salvage or a mirror: I2 does not apply */
};

struct group_start {
        struct map_node by_key; /* state.starts, by partition id and group */
        uint64_t partition_id, offset;
        char *group;
        bool is_by_member;
};

void starts_init(struct map *starts);
void starts_done(struct map *starts);
/* Returns NULL if the group has skipped nothing. */
struct group_start *start_find(const struct state *s, uint64_t partition_id, const char *group);
/* If every group of the partition has skipped messages, returns the lowest start. Otherwise NULL. */
const struct group_start *start_lowest(const struct state *s, const struct partition *p);
/* Whether logging this start would have an effect now. */
bool start_is_change(const struct state *s,
                     uint64_t partition_id,
                     const char *group,
                     uint64_t offset,
                     unsigned flags);
void start_write(struct byte_writer *w,
                 uint64_t partition_id,
                 const char *group,
                 uint64_t offset,
                 unsigned flags);

/* ---- For the rest of lib/state ---- */

void start_forget(struct state *s, uint64_t partition_id, const char *group);
/* Restores I1. */
void starts_trim(struct state *s, uint64_t partition_id, uint64_t first_offset);
bool starts_are_used(const struct state *s);
void starts_encode(const struct state *s, struct byte_writer *w);
int starts_decode(struct state *s, struct byte_reader *b);
