/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The order in which a fair group leases the leasable messages of one priority level (state/groups/dispatch/group-keys.h).
 *
 * The new messages of a key form a "lane", and its due retries form another, so that neither starves the other. Messages
 * without a key count as one key. The first lane leases one message and moves to the back, where new lanes also begin.
 * A member with a large window needs long runs of offsets, so a lane may take a few turns in advance, and skip them later.
 *
 * Once running messages are counted, the first lane is the one whose key has the fewest. The order above breaks ties.
 *
 *  I1  No lane is empty. New messages are in the order of their offsets, and others in the order of their arrival.
 *  I2  The first lane has taken no turn in advance.
 *  I3  Messages that were returned without a failure have had their turn. They share a lane, which precedes all others.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "state/id-table.h"

#define TURNS_ADVANCE_MAX 8u

enum turn_kind : uint8_t {
        TURN_NEW,
        TURN_RETRY,
        TURN_RETURNED,
        _TURN_KIND_MAX,
};

/* Part of a message. */
struct turn {
        struct list link;
        struct turn_lane *lane; /* NULL unless the message is leasable */
        uint64_t offset, hash;
};

struct turn_lane {
        struct id_item by_hash;
        struct list link;
        struct list messages;
        struct map_node by_load;
        uint64_t n_running; /* of its key; 0 unless they are counted */
        uint64_t sequence;  /* increases along turns.order */
        uint32_t n_messages;
        enum turn_kind kind;
        uint8_t n_advance;
};

struct turns {
        struct id_table lanes[_TURN_KIND_MAX];
        struct list order;              /* without the lane of I3 */
        const struct id_table *running; /* borrowed; NULL unless running messages are counted */
        struct map by_load;             /* if they are: the same lanes, by n_running and sequence */
        uint64_t sequence;
};

void turns_init(struct turns *t);
void turns_done(struct turns *t);

/* Returns 0 or -ENOMEM. */
int turns_add(struct turns *t, struct turn *x, enum turn_kind kind);
void turns_remove(struct turns *t, struct turn *x);
/* Charges a turn for a message that is being leased. Call it before turns_remove(). */
void turns_charge(struct turns *t, const struct turn *x);

/* Adds 1 or -1 to the number of running messages of a key. Returns 0 or -ENOMEM. */
int running_add(struct id_table *running, uint64_t hash, int change);
/* Starts to order the lanes by @running. From then on, call turns_update_key() after each running_add(). */
void turns_count_running(struct turns *t, const struct id_table *running);
void turns_update_key(struct turns *t, uint64_t hash);

/* Whether I2 holds. */
bool turns_are_valid(const struct turns *t);
/* Returns the message that is leased next, or NULL. */
const struct turn *turns_first(const struct turns *t);
/* Whether a message is new, and has its turn now or with at most @n_advance turns in advance. */
bool turns_allow(const struct turns *t, const struct turn *x, unsigned n_advance);
/* Returns the last new message of a key that has at least @n of them, or NULL. */
struct turn *turns_last_new(const struct turns *t, uint64_t hash, uint32_t n);

void turns_encode(const struct turns *t, struct byte_writer *w);
/* Restores the order of the messages that have been added. @find may return NULL. Returns 0 or -EBADMSG. */
int turns_decode(struct turns *t,
                 struct byte_reader *b,
                 struct turn *(*find)(void *userdata, uint64_t offset),
                 void *userdata);
