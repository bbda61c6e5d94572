/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * When each committed offset and each lease group of a partition was last used. A commit uses an offset. A lease
 * group is used when it is created or reset, and when it leases a message. The leader logs any other use
 * (drmqd/core/groups/idle.h).
 *
 *  I1  The times count only after a USE_TRACK operation, and none is earlier than that. Replicas therefore agree on
 *      them, even if some started from a checkpoint without times.
 *  I2  USE_EXPIRE has no effect on a group that has members, or was used after the time that it names.
 *
 * GROUP_OP_USE has a kind, u8 (enum use_op), a group, a partition id and a time in ms.
 * Checkpoint section: the time of USE_TRACK. Then, for each committed offset by key and each group by id, the ms
 * from that time to its last use.
 */

#include "state/operation.h"

enum use_op {
        USE_TRACK = 0,
        USE_RENEW = 1,
        USE_EXPIRE = 2,
};

/* I1. @used_ms: that of a group or a position. Returns INT64_MAX if the shard does not track the times yet. */
static inline int64_t last_use_ms(const struct state *s, int64_t used_ms) {
        return s->groups.tracked_ms > 0 ? MAX(used_ms, s->groups.tracked_ms) : INT64_MAX;
}

void last_use_write(struct byte_writer *w,
                    enum use_op kind,
                    const char *group,
                    uint64_t partition_id,
                    int64_t time_ms);

/* For the rest of lib/state. */
operation_apply_fn last_use_apply;
bool last_uses_are_used(const struct state *s);
void last_uses_encode(const struct state *s, struct byte_writer *w);
int last_uses_decode(struct state *s, struct byte_reader *b);
