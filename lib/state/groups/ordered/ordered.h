/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Ordered groups: consumer groups whose members own whole partitions. This is their replicated
 * state, a part of shard 0. Their offsets are ordinary positions on the partitions' shards.
 *
 * A partition has a target, the member that should have it, and an owner, the member that has it.
 * Targets are logged, so the state does not depend on who computed them. Owners follow by the rules
 * here: a partition whose target changes is revoked, and is granted to the target when its owner has
 * released it or has left. Each operation that changes a group raises the group's generation.
 * Operations are validated when they are applied; one that no longer fits has no effect.
 *
 * A classic group is one whose members compute the assignment themselves, by Kafka's classic
 * protocol. Its coordinator replaces it as a whole after each rebalance, and no other operation
 * affects it. Details are bytes that only the Kafka front end reads.
 *
 *  I1  A partition is stored only while it has an owner. The target is the owner unless the
 *      partition is revoked, and a revocation is never taken back.
 *  I2  A group exists only while it has members. A new group starts above every generation that a
 *      removed group reached, so the generations of one name never repeat.
 *
 * In an ENTRY_ADMIN, ADMIN_ORDERED is followed by a kind (u8, enum ordered_op), the group's name, a
 * member's name, and
 *     join      session timeout in ms, number of topics, their names in ascending order
 *     leave     generation; no effect if the member has joined again since
 *     release   generation; releases the member's partitions that were revoked up to it
 *     target    number of partitions, their ids; an empty member name means no target
 *     details   the member's details, which a join clears
 *     replace   generation, and a blob: the group's details, number of members, and for each: the
 *               member as in a checkpoint, number of partitions, their ids; the member name is empty
 *
 * Checkpoint section: generation floor, number of groups, and for each: name, generation, details,
 * number of members, for each (name, join generation, the rest of a join, details), number of
 * partitions, for each
 * (id, owner, target, grant generation, revocation generation). Owner and target are indexes into the
 * members, from 1; 0 means no target.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "base/time.h"

#define ORDERED_GROUPS_MAX 4096u
#define ORDERED_MEMBERS_MAX 1024u /* in one group */
#define ORDERED_TOPICS_MAX 1024u  /* of one member */
/* Pairs of member and topic, in all groups together. */
#define ORDERED_SUBSCRIPTIONS_MAX 100000u
#define ORDERED_SESSION_MS_MIN 1000u
#define ORDERED_SESSION_MS_DEFAULT 10000u
#define ORDERED_SESSION_MS_MAX (12u * 60 * 60 * 1000)

struct state;

enum ordered_op {
        ORDERED_OP_JOIN = 1,
        ORDERED_OP_LEAVE = 2,
        ORDERED_OP_RELEASE = 3,
        ORDERED_OP_TARGET = 4,
        ORDERED_OP_DETAILS = 5,
        ORDERED_OP_REPLACE = 6,
};

struct ordered_details {
        uint8_t *data; /* NULL: there are none */
        size_t size;
};

struct ordered_member {
        struct map_node by_name;
        char *name;
        uint64_t joined; /* the generation of its latest join */
        uint32_t session_ms;
        char **topics; /* ascending */
        size_t n_topics;
        struct ordered_details details;
        struct map owned; /* struct ordered_partition.of_owner */
        size_t n_revoked; /* of those */
        size_t n_targeted;
        uint32_t index; /* scratch: see ordered_number_members() */

        /* The coordinator's notes, which are not replicated. */
        usec_t expel_usec;           /* 0: not set yet */
        uint64_t release_generation; /* unless 0, what was revoked up to it is released ... */
        usec_t release_usec;         /* ... at this time */
        usec_t revoke_usec;          /* unless 0, a Kafka member must have released all by then */
        uint64_t match_stamp;        /* see kafka/subscription.h */
        bool is_expelled;            /* its removal is on its way to the log */
};

struct ordered_partition {
        struct map_node by_id, of_owner;
        uint64_t id;
        struct ordered_member *owner, *target; /* I1; target may be NULL */
        uint64_t granted, revoked;             /* generations; revoked is 0 if it is not */

        /* The coordinator's note: a Kafka member has not heard of the grant, or has stopped reading. */
        bool is_unused;
};

struct ordered_group {
        struct map_node by_name;
        char *name;
        uint64_t generation;
        struct ordered_details details; /* only a classic group has any */
        struct map members;
        struct map partitions;

        /* The coordinator's notes. */
        struct list outdated; /* ordered_groups.outdated */
        uint64_t topics_hash; /* of the subscribed partitions when targets were last computed */
        uint64_t round;       /* in which they were computed */
};

struct ordered_groups {
        struct map by_name;
        uint64_t generation_floor; /* I2 */
        size_t n_subscriptions, n_partitions;
        struct list outdated; /* groups whose members changed since targets were computed */
};

void ordered_init(struct ordered_groups *gs);
void ordered_done(struct ordered_groups *gs);

struct ordered_group *ordered_group(const struct ordered_groups *gs, const char *name);
/* @g may be NULL in these four. */
struct ordered_member *ordered_member(const struct ordered_group *g, const char *name);
struct ordered_partition *ordered_partition(const struct ordered_group *g, uint64_t id);
bool ordered_is_subscribed(const struct ordered_group *g, const char *topic);
/* Whether @member owns the partition, and has neither lost it nor joined again since @generation.
 * A generation of 0 checks only the owner. In a classic group, every member of the current
 * generation counts as an owner. */
bool ordered_owns(const struct ordered_group *g,
                  const char *member,
                  uint64_t generation,
                  uint64_t partition_id);
static inline bool ordered_is_classic(const struct ordered_group *g) {
        return g && g->details.data;
}
/* Sets each member's index to its place in the order of names, from 0. */
void ordered_number_members(const struct ordered_group *g);
/* Names the limit that a join would exceed, for a message; NULL if there is room. */
const char *ordered_exceeded_limit(const struct ordered_groups *gs,
                                   const char *group,
                                   const char *member,
                                   size_t n_topics);

/* Operations of an ENTRY_ADMIN. @topics must be ascending, without repeats. */
void ordered_write_join(struct byte_writer *w,
                        const char *group,
                        const char *member,
                        uint32_t session_ms,
                        char *const *topics,
                        size_t n_topics);
/* Writes a leave or a release with its generation, or the head of a target operation with the number
 * of ids that the caller appends. */
void ordered_write_op(struct byte_writer *w,
                      enum ordered_op op,
                      const char *group,
                      const char *member,
                      uint64_t number);
/* Writes a member as in a checkpoint. Only the fields that are stored need to be set. */
void ordered_write_member(struct byte_writer *w, const struct ordered_member *m);
/* Writes the operations that remove the Kafka members of @g. Return: as byte_writer_result(). */
int ordered_write_removal(struct byte_writer *w, const struct ordered_group *g);

/* For state.c. Return: 0; -EBADMSG; -ENOMEM. */
bool ordered_is_used(const struct state *s);
void ordered_encode(const struct state *s, struct byte_writer *w);
int ordered_decode(struct state *s, struct byte_reader *b);
