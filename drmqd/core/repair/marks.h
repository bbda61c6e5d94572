/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Carries the marks of raft/rollback.h in pings. A leader reports all marks. A follower reports its own, the receiver's,
 * and those of the voters that it has lost contact with. The first frame on a link is a ping, so a replica that was
 * rolled back learns of it before that link brings a request for its vote, or a vote.
 */

#include "drmqd/core/node/core.h"

/* The memory that a ping borrows. Zero-initialize it. */
struct ping_marks {
        Drmq__Proto__PeerMark *rows, **pointers;
        size_t n_allocated;
};

void ping_marks_done(struct ping_marks *m);
/* If an allocation fails, the ping gets no marks. */
void marks_fill_ping(const struct broker *b,
                     uint64_t to,
                     uint64_t to_incarnation,
                     struct ping_marks *m,
                     Drmq__Proto__PeerPing *ping);
void marks_on_ping(struct broker *b, uint64_t from, const Drmq__Proto__PeerPing *ping);
/* For the CONTROL lane. */
void marks_on_link(struct broker *b, const struct peer_event *e);
