/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Frees disk space on a replica that is too full to catch up. It cannot wait for the entries that
 * delete its messages, because they come after those for which it has no room, or with the leader's
 * files. It therefore asks the leader which messages are deleted, and its cleaner frees them in
 * advance. The catch-up then continues as usual, by entries or by files.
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
 *  R5  If log.sync is relaxed, a majority can lose D. If a pruned replica finds another entry in
 *      place of D, it is replaced, like a replica that has applied a lost entry.
 */

#include "drmqd/core/conn/request.h"

struct ship_room;

/* Each replica has one. Returns NULL if there is no memory. */
struct ship_room *ship_room_new(struct broker *b, uint64_t shard);
struct ship_room *ship_room_free(struct ship_room *m);

/* Call it when the log has no space for an entry from the leader. */
void ship_room_on_stalled(struct ship_room *m);
/* Call it when the disk has no space for @n_bytes of the leader's files, and with 0 when no files
 * are waiting. */
void ship_room_on_files(struct ship_room *m, uint64_t n_bytes);
/* Call it when a transfer of files begins. No gaps are requested until the next
 * ship_room_on_files(), because the transfer holds the replica's packs. */
void ship_room_on_attempt(struct ship_room *m);
/* Whether the files that did not fit would fit now. */
bool ship_room_has_come(const struct ship_room *m);
/* By how much the replica must grow before it has caught up; 0 if it does not wait for room. */
uint64_t ship_room_needed_bytes(const struct ship_room *m);
/* Returns how many more free bytes the disk of @s needs to hold @n_bytes and the log's reserve. */
uint64_t ship_room_missing_bytes(const struct shard *s, uint64_t n_bytes);

/* Responds to a replica's request, on the leader. @needs_files is true if that replica catches up
 * by files instead of entries. */
void ship_room_answer(struct ship_room *m,
                      struct request *r,
                      const Drmq__Proto__CatchUpOpenRequest *q,
                      bool needs_files);
