/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Detects a replica whose disk has gone back in time, because a snapshot was restored or a clone took its place. Such a
 * replica has forgotten its acknowledgements, so its vote could elect a leader that lacks committed entries.
 *
 * Each replica keeps a mark for every member, in memory. The leader takes the marks from acknowledgements, and the owner
 * passes them on between the replicas.
 *
 *  I1  A mark is a committed entry that the member has had on disk. No truncation removes such an entry.
 *  I2  A mark never goes back while its member is in the membership.
 *  I3  A replica whose log is behind its own mark neither votes nor campaigns until it has caught up with a leader, even
 *      after a restart. The mark may be old, so reaching the mark is not enough.
 */

#include "raft/raft.h"

struct raft_mark {
        uint64_t term;
        uint64_t index; /* 0: there is none */
};

/* The mark of member @i. There is none for a learner, or in a group of up to two voters, where the other voter has every
 * committed entry and no leader could be elected without this one. */
struct raft_mark raft_mark_of(const struct raft *r, unsigned i);
/* Another replica reports the mark of a member. Returns true if that member is this replica, and has just turned out
 * to be rolled back. */
bool raft_on_mark(struct raft *r,
                  usec_t now_usec,
                  uint64_t node_id,
                  uint64_t incarnation,
                  struct raft_mark mark);
/* A link to this member has come up, perhaps from another copy of it. A leader counts what the member has acknowledged
 * only after it has done so again. */
void raft_on_new_link(struct raft *r, uint64_t node_id, uint64_t incarnation);
/* Whether I3 applies because of a mark that was received since the start. */
bool raft_is_rolled_back(const struct raft *r);
