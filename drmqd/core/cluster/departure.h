/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A replica that leaves a shard may hold the only intact copy of a message. So the shard's leader first has the
 * remaining replicas verify their files (repair/scrub.h), and they repair themselves while it is still a member.
 * Nothing is stored: a new leader asks again, and the replicas continue where they were.
 *
 *  I1  A voter that is up is dropped only after each remaining voter is intact, or lacks only data that no
 *      reachable replica has. I2 and I3 are the exceptions, and each use of them is logged.
 *  I2  A remaining voter that is down is not waited for.
 *  I3  One that makes no progress for DEPARTURE_STALLED_USEC is not waited for, if a majority is intact.
 *  I4  A log entry that is corrupt on every replica does not keep a new replica from catching up.
 */

#include "base/time.h"
#include "raft/membership.h"

#define DEPARTURE_STALLED_USEC (30 * USEC_PER_SEC)

struct broker;
struct departure;
struct shard;

struct departure_status {
        usec_t progress_usec;  /* when a verification that is running last advanced; 0: none is */
        uint64_t awaited_node; /* the change has waited noticeably for this node; 0: none */
        bool is_stalled;       /* only nodes that make no progress are awaited */
        uint64_t
                unverified_node; /* a recent change went ahead although this node was down or stalled */
};

/* Call it on the leader, repeatedly, before the members of @s change to @next. It allocates *@d if necessary.
 * Returns 0 if the change may begin, and otherwise the time after which to call again. */
usec_t departure_check(struct departure **d,
                       struct broker *b,
                       struct shard *s,
                       const struct raft_membership *next);
/* I4. Call it on the leader, repeatedly, while the change waits for a learner. */
void departure_help_learners(struct broker *b, struct shard *s);
/* Both accept NULL. */
struct departure_status departure_status(const struct departure *d);
struct departure *departure_free(struct departure *d);
