/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Catching up by files: what a replica needs that lacks entries which the leader's log has no more,
 * whose log is empty, or damaged. Both ends are here; the bytes go over the bulk lane (core/peer/peer.h).
 *
 * Whoever was only away is sent entries, however many. Files were no faster, and syncs of what
 * arrived in them held up everybody else's on the same disk; and
 * where the log grows nearly as fast as files are sent, they never end.
 *
 *     leader                                     replica
 *     CATCH_UP_OFFER shard, term            ->   begins, unless it is at it; says how far it is
 *                                           <-   CATCH_UP_OPEN shard, what it has
 *     rolls its log, holds checkpoint and
 *     segments open                         ->   the files, and up to where they are committed
 *                                           <-   CATCH_UP_READ file, position   (again and again)
 *     2 MiB at most, with a checksum        ->   to incoming/ in the shard's folder
 *                                           <-   CATCH_UP_CLOSE
 *                                                verifies, makes the state, installs (log/install.h)
 *     CATCH_UP_OFFER                        ->   "installed up to …": raft_snapshot_done()
 *
 * Who asks for bytes is the one who needs them: so a replica that is slow, or gone, holds nothing up.
 * The offer is repeated while Raft says that the member needs a snapshot; it is also how
 * the leader learns of the end.
 *
 * Invariants
 *  S1  Only the leader of the receiver's own term is asked. What is installed was committed when it was
 *      asked for; what the last segment has behind that is cut. So also a leader that cannot commit
 *      anything without this replica helps it, and where the replica knows of more that is committed.
 *  S2  No live message of the old files is touched before all of the new ones is verified and synced. If they do
 *      not fit, the deleted ones go first (core/repair/ship-room.h).
 *  S3  What arrives is checked before it is written: length, place and checksum of a chunk; and before
 *      it is installed: every header, entry and batch, and that all of it is dense.
 *  S4  A held file is let go SHIP_HOLD_USEC after the last read, and where it is read too slowly.
 *  S5  Memory: a chunk being received and a chunk being written at the one end, the chunks of
 *      SHIP_READS_MAX answers at the other.
 *  S6  What was received and is of no use any more goes: where a shard has a leader, and none has offered
 *      anything for a while. Nothing is received while single entries are put back (core/repair/mend.h).
 */

#include "base/macro.h"
#include "drmqd/core/conn/request.h"

struct ships;

/* A follower that has nothing is sent so many closed segments, of so many bytes, with a checkpoint,
 * though entries were there. */
#define SHIP_SEGMENTS_MIN 4u
#define SHIP_BYTES_MIN (UINT64_C(2) << 20)

/* Of a broker: before its shards start. Return: 0; -ENOMEM. */
int ships_new(struct broker *b, uint64_t bytes_per_second, struct ships **ret);
/* NULL is fine. */
struct ships *ships_free(struct ships *s);
DEFINE_CLEANUP(struct ships *, ships_free)
/* 0: no limit. From now on. */
void ships_set_rate(struct ships *s, uint64_t bytes_per_second);
/* For shard_events.may_copy and on_copied: entries for new replicas share the rate limit with files. */
bool ships_may_copy(struct ships *s);
void ships_on_copied(struct ships *s, uint64_t n_bytes);
/* The bytes of files and entries that were sent under the rate limit. */
uint64_t ships_sent_bytes(const struct ships *s);
/* Nothing new; what is under way ends. What was received stays for the next start. */
void ships_stop(struct ships *s);

/**
 * ship_is_due() - whether a follower is to be sent files, not entries
 * @prev_index: entries behind this are what it needs (struct raft_next)
 *
 * For the leader, where raft_next_append() names them. Then: raft_needs_snapshot(), and
 * ship_drive().
 *
 * Return: true also where the log does not have them any more.
 */
bool ship_is_due(const struct shard *s, uint64_t prev_index);
/* After every change in a shard's Raft: a leader offers to each member in RAFT_SNAPSHOT; who leads no
 * more stops offering. Cheap where there is nothing to do. */
void ship_drive(struct ships *ships, struct shard *s);
/* shard_install() has ended: SHARD_INSTALLED. */
void ship_on_installed(struct ships *ships, struct shard *s);
/* For shard_events.on_stalled. */
void ship_on_stalled(struct ships *ships, const struct shard *s);
/* How much space the disk lacks for the replicas that cannot catch up; 0 if there are none. */
uint64_t ships_missing_bytes(const struct ships *ships);
/* A shard is not here any more. */
void ship_forget(struct ships *ships, const struct shard *s);
/* How far a member is: for status. Return: whether it is being sent files. */
bool ship_progress(const struct ships *ships,
                   const struct shard *s,
                   uint64_t node_id,
                   uint64_t *ret_done_bytes,
                   uint64_t *ret_n_bytes);
