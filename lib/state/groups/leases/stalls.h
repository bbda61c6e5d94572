/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A stalled group gets no new leases on a partition, because the outcomes of further jobs could not be stored. Its
 * running jobs can still be settled. Clients see it as paused, with the reason.
 *
 *  I1  Each reason belongs to one part of the leader, which logs its beginning and its end. That part also ends the
 *      stalls that an earlier leader has left; groups.stalled lists them.
 *  I2  Stalls and pauses are independent: resuming a group ends no stall.
 */

#include "state/groups/group.h"

/* These numbers are logged. group.stalls has a bit for each. */
enum group_stall {
        STALL_STEP_BYTES, /* these two: drmqd/core/service/steps/backlog.c */
        STALL_STEP_COUNT,
        STALL_DISK, /* these two: drmqd/core/groups/outputs.h */
        STALL_LARGE_OUTPUTS,
        _STALL_MAX,
};

static inline bool group_has_stall(const struct group *g, enum group_stall reason) {
        return g->stalls >> reason & 1;
}

/* Returns "" if the group is not stalled. */
const char *group_why_stalled(const struct group *g);
void stall_write(struct byte_writer *w, uint64_t group_id, enum group_stall reason, bool begins);

bool stalls_are_used(const struct state *s);
void stalls_encode(const struct state *s, struct byte_writer *w);
int stalls_decode(struct state *s, struct byte_reader *b);
