/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Order and concurrency per key, for a group whose limits have a `per_key` of N.
 *
 * Applying an entry does not open batches, so the state does not know a message's key. The leader reads the
 * "unread" messages and logs a hash of each key, which "admits" them. Only admitted messages are leased.
 *
 * A key has N places. Its leased messages take theirs first. The remaining places go to its other admitted
 * messages, by highest priority and then by lowest offset, and the rest is "blocked". A message therefore
 * keeps its place during a back-off. If it expires meanwhile, or its dead letter cannot be written, the leader
 * "retires" it. A message without a key is never blocked. Two keys with the same hash share their places.
 * In a prompt FIFO queue, a message also has a place if it precedes all leased ones of its key (I7 of queues.h).
 *
 * Only the front of a long queue is kept message by message. The rest is "parked" (state/groups/dispatch/parked.h), which changes
 * nothing but the memory that it takes, so the leader can read past it to the messages of other keys.
 *
 * A fair group has keys even without a limit, and leases in the order of state/groups/dispatch/turns.h, which includes its retries.
 * Its messages that need no place are parked behind the first KEY_FAIR_QUEUED new ones of their key, and are not blocked.
 * I3 holds for it only with a limit, and its checkpoint also stores the order of the turns.
 * After a GROUP_OP_COUNT_RUNNING, it counts the leased messages of each key, of all levels, until it forgets its keys.
 *
 *  I1  An unfinished offset below the group's next offset is either unread or admitted, unless its own delay
 *      has not passed. Then it is neither, except in an exact FIFO queue (I5 of queues.h).
 *  I2  An admitted offset is "leasable" if and only if it has a place, and is ready or in a waiting run that
 *      is ready. Retries are left out, because they have an order of their own (state/groups/dispatch/retry-order.h).
 *  I3  Nothing is leased while an unread message is leased. That happens only after the limit is turned on.
 *  I4  The admitted offsets and their hashes determine everything else, so a checkpoint stores only those.
 *  I5  A parked message is admitted and blocked. Its key has queued messages of its level, all with lower offsets.
 *
 * GROUP_OP_ADMIT: group id, resets, first offset, number of offsets, and a hash (8 bytes) for each. Offsets
 * that are not unread are ignored. GROUP_OP_ADMIT_RUNS has pairs of a count and a hash instead, and starts parking.
 *
 * Checkpoint section: the number of groups that have a limit, and for each: its id, the limit, the admitted
 * offsets as runs from its first offset (state/groups/offsets.h), and the hash (8 bytes) of each. In an exact FIFO
 * queue, 2^32 is added to the limit, and in a prompt one also 2^33.
 */

#include "state/groups/group.h"

#define GROUP_OP_COUNT_RUNNING 197
#define KEY_HASH_NONE UINT64_C(0)
/* A key queues this many messages of a level, in addition to its limit. All replicas must agree on it. */
#define KEY_QUEUED_EXTRA 64u
/* A fair group uses this number instead, so that it has room for more keys. */
#define KEY_FAIR_QUEUED 8u
/* The leader admits at most this many unfinished messages of each priority level of a group. A chunk of parked
 * messages counts as one. */
#define GROUP_ADMITTED_MAX 65536u
/* Once a shard has SHARD_ADMITTED_MAX admitted messages, that limit falls to GROUP_ADMITTED_MIN. */
#define SHARD_ADMITTED_MAX (UINT64_C(1) << 19)
#define GROUP_ADMITTED_MIN 256u
/* Each failed or leased message adds room for the queue of its key, so that waiting keys do not block the others. This ends
 * when the shard has SHARD_WAITING_KEYS_MAX admitted messages. */
#define WAITING_KEY_ROOM (KEY_QUEUED_EXTRA + 3u)
#define SHARD_WAITING_KEYS_MAX (UINT64_C(1) << 22)

/* Returns the hash of a message's key, or KEY_HASH_NONE if @key is NULL. All leaders must agree on it, so it
 * can never change. */
uint64_t group_key_hash(const uint8_t *key, size_t size);
void group_write_admit(struct byte_writer *w,
                       const struct group *g,
                       uint64_t first,
                       const uint64_t *hashes,
                       size_t n);
/* These two need feature level 9. */
void group_write_admit_runs(struct byte_writer *w,
                            const struct group *g,
                            uint64_t first,
                            const uint64_t *hashes,
                            size_t n);
/* The messages of a waiting run cannot run again. Dying ones give up their keys, and with @has_expired, others expire. */
void group_write_retire(struct byte_writer *w,
                        const struct group *g,
                        uint64_t first,
                        uint64_t last,
                        bool has_expired);
void group_write_count_running(struct byte_writer *w, const struct group *g);
struct operation;
int group_apply_count_running(struct state *s, struct operation *op);

/* The following functions accept a group without a limit. */

bool group_keys_count_running(const struct group *g);
/* Returns the number of running messages of the key whose turn it is, or 0 if they are not counted. */
uint64_t group_keys_next_load(const struct group *g, unsigned level);
/* Returns the unread offsets of a level, or NULL if the group has no limit. */
struct offsets *group_keys_unread(const struct group *g, unsigned level);
/* Returns how many unread messages of a level the leader should admit now, from the lowest offset on. */
uint64_t group_keys_n_wanted(const struct group *g, unsigned level);
/* Whether blocked messages take all the room for admitted ones, so that unread messages have to wait. */
bool group_keys_are_stalled(const struct group *g);
uint64_t group_keys_n_blocked(const struct group *g);
uint64_t group_keys_n_leasable(const struct group *g);
/* Whether an unleased message in the range has one of its key's places. */
bool group_keys_are_held(const struct group *g, uint64_t first, uint64_t last);
/* Whether the limit keeps an unleased message from being leased. If so, *@ret_blocker is the unfinished message
 * that it waits for. The time is proportional to the number of admitted messages. */
bool group_keys_find_blocker(const struct group *g, uint64_t offset, uint64_t *ret_blocker);

/* ---- For group*.c. If a function without a result runs out of memory, group_keys_update() fails. ---- */

/* Follows a change of the group's limit. Call it before leasing. Returns 0 or -ENOMEM. */
int group_keys_update(struct group *g);
/* Forgets all keys. group_keys_update() starts again. */
void group_keys_free(struct group *g);
/* Call it before returning all leases of a member. Their order affects the turns, but is in no checkpoint. */
void member_sort_leases(struct member *m);
/* I3 */
bool group_keys_have_unread_leases(const struct group *g);
/* Whether the limit allows a lease of this unleased message. */
bool group_keys_have_place(const struct group *g, uint64_t offset);
bool group_keys_are_fair(const struct group *g);
/* Whether a fair group may add this message to a run of new messages of @level. See turns_allow(). */
bool group_keys_allow(const struct group *g, unsigned level, uint64_t offset, unsigned n_advance);
/* Finds the first run of leasable offsets of a level, or the message whose turn it is. Returns false if there is none. */
bool group_keys_next_run(const struct group *g,
                         unsigned level,
                         uint64_t *ret_first,
                         uint64_t *ret_last);
/* Reports that leasable offsets have been leased. Returns 0 or -ENOMEM. */
int group_keys_on_leased(struct group *g, uint64_t first, uint64_t last);
/* Finds the first unleased message with the key of @offset. Returns false if there is none, if it is not ready,
 * or if a leased message lies between them. */
bool group_keys_next_of_key(const struct group *g, uint64_t offset, uint64_t *ret);
/* Whether a message of an exact FIFO queue is leased although an earlier one of its key has been returned, and
 * perhaps leased to another member. */
bool group_keys_is_out_of_turn(const struct group *g, uint64_t offset);
/* Each of these reports a change to the unfinished offsets in a range, after it has been made. */
void group_keys_on_taken(struct group *g, uint64_t offset); /* leased, with or without a place */
void group_keys_on_due(struct group *g, uint64_t first, uint64_t last);
void group_keys_on_returned(struct group *g, const struct waiting *w);
void group_keys_on_finished(struct group *g, uint64_t first, uint64_t last);

bool group_keys_are_used(const struct state *s);
void group_keys_encode(const struct state *s, struct byte_writer *w);
int group_keys_decode(struct state *s, struct byte_reader *b);
/* The section of parked messages, which the one above leaves out. drmq-log(5) describes it. */
bool group_parked_are_used(const struct state *s);
void group_parked_encode(const struct state *s, struct byte_writer *w);
int group_parked_decode(struct state *s, struct byte_reader *b);
/* The section of fair groups, which both of those leave out. */
bool group_turns_are_used(const struct state *s);
void group_turns_encode(const struct state *s, struct byte_writer *w);
int group_turns_decode(struct state *s, struct byte_reader *b);
/* The section that lists the groups that count their running messages. */
bool group_running_is_used(const struct state *s);
void group_running_encode(const struct state *s, struct byte_writer *w);
int group_running_decode(struct state *s, struct byte_reader *b);
/* Whether I2 of turns.h holds. Call it after all sections have been decoded. */
bool group_turns_are_valid(const struct group *g);
