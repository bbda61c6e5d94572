/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Makes room for a replica that is behind. The entries that delete its messages come after those for which it has
 * no room, or they come with the leader's files. It therefore asks the leader which messages are deleted, and its
 * cleaner frees them in advance. The catch-up then continues as usual, by entries or by files.
 *
 *     replica                                              leader
 *     CATCH_UP_OPEN wants_deletions, missing bytes    ->   cleans, if its files have that much to spare
 *       and the offsets of one pack                   <-   the deletions up to its last applied entry, D,
 *                                                          and the gaps that compaction has left at those offsets
 *
 * The entries up to D have superseded what was in those gaps (log/store/gaps.h), so it counts as deleted.
 * The replica is "pruned" from the first manifest that relies on those deletions until it has applied D.
 *
 *  R1  D is committed, so only messages that are deleted for good are removed. The log's end, the state, the term and
 *      the vote do not change. The replica therefore votes, accepts entries and counts toward a majority as before.
 *  R2  Raft elects no replica that lacks a committed entry, and a leader serves only when it has applied its whole
 *      log. So a pruned replica never leads, and Raft need not know of it.
 *  R3  The manifest that stops listing the messages also records D. A crash therefore leaves either the messages or
 *      that record.
 *  R4  The state of a pruned replica lists messages that its files lack. It serves no read, and is the source of no
 *      repair, backup or child shard. Its cleaner works only with a leader's deletions.
 *  R5  If log.sync is relaxed, a majority can lose D. A replica that meets another entry in its place is replaced, as
 *      one is that has applied a lost entry.
 */

#include "drmqd/core/conn/request.h"

struct ship_room;

/* One for each replica. Returns NULL without memory. */
struct ship_room *ship_room_new(struct broker *b, uint64_t shard);
struct ship_room *ship_room_free(struct ship_room *m);

/* The log has no room for an entry of the leader. */
void ship_room_on_stalled(struct ship_room *m);
/* The disk has no room for @n_bytes of the leader's files. 0: no files wait any more. */
void ship_room_on_files(struct ship_room *m, uint64_t n_bytes);
/* A transfer begins. It holds the replica's packs, so no gaps are requested until ship_room_on_files(). */
void ship_room_on_attempt(struct ship_room *m);
/* Whether the files that did not fit would fit now. */
bool ship_room_has_come(const struct ship_room *m);
/* By how much the replica must grow before it has caught up; 0 if it does not wait for room. */
uint64_t ship_room_needed_bytes(const struct ship_room *m);
/* How much the disk of @s lacks for @n_bytes and the reserve. */
uint64_t ship_room_missing_bytes(const struct broker *b, const struct shard *s, uint64_t n_bytes);

/* The leader's side. @needs_files: the replica that asks is not sent entries. */
void ship_room_answer(struct ship_room *m,
                      struct request *r,
                      const Drmq__Proto__CatchUpOpenRequest *q,
                      bool needs_files);
