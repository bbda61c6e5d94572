/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The settings of a lease group as they hold on one data shard. Shard 0 stores them by group name
 * (state/groups/settings/group-config.h), and the shard's leader logs a copy with the shard's share of the limits
 * (drmqd/core/groups/settings.h).
 *
 * All partitions of a group on a shard form a pool, which has one token bucket and one count of leases. A
 * partition without work therefore leaves its share to the others. Groups that have no settings have no pool.
 * A topic with settings of its own has a second pool, whose name is its scope (base/queue-scope.h). A data shard knows
 * no topics, so GROUP_OP_BIND adds each partition to that pool. A lease needs room in both pools.
 *
 *  I1  A group of a pool with a rate or a concurrency is served only from the pool's queue, the least recently
 *      served first. It is in the queue or hungry, never both. If both of its pools have such a limit, it is in
 *      the queue of the whole group, which passes it over while its topic has no room.
 *  I2  The bucket holds at most one token and GROUP_BURST_MS of the rate, however the clock moves.
 *  I3  Nothing is leased while the pool has as many leased messages as its concurrency, or as its slots
 *      (state/groups/settings/group-slots.h).
 *  I4  A pool that has slots of the rate has only their part of the bucket, which holds at least one token.
 *
 * GROUP_OP_LIMITS holds the group's name and the fields of struct group_rules in order. If all are 0, it
 * removes the pool. The checkpoint section holds the number of pools, and for each: the same, the credit, the
 * time of the last refill (8 bytes) and the number of turns. Then follow, for each group of any pool by id, its
 * turn and whether it is queued (u8). The field fair and the members of a topic's pool have an operation and a section
 * of their own, which drmq-log(5) describes.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "base/time.h"

/* Each tick is a sync, so a rate causes at most ten in a second. */
#define GROUP_TICK_MS INT64_C(100)
/* Longer than a tick, so that a late one loses no tokens. */
#define GROUP_BURST_MS UINT64_C(150)
/* With these bounds, the arithmetic of the bucket cannot overflow. */
#define GROUP_RATE_MAX 10000000u
#define GROUP_PERIOD_MS_MAX (24u * 60 * 60 * 1000)
#define GROUP_WEIGHT_MAX (1u << 24)

struct group;
struct groups;
struct state;

enum group_breaker : uint32_t {
        BREAKER_ON = 1,
        BREAKER_OFF = 2,
};

enum group_fair : uint32_t {
        FAIR_ON = 1,
        FAIR_OFF = 2,
};

/* A field that is 0 is not set. */
struct group_rules {
        /* These replace what members ask for when they join. */
        uint32_t lease_ms, tries, backoff_min_ms, backoff_max_ms;
        enum group_breaker breaker;
        uint32_t per_key;
        uint32_t concurrency;     /* of the whole group if the pool has slots, else of this shard */
        uint32_t rate, period_ms; /* of the whole group */
        uint32_t weight, total_weight; /* this shard has weight / total_weight of the rate */
        enum group_fair fair;
};

/* The limit that slots are a part of. */
enum slot_kind {
        SLOT_CONCURRENCY,
        SLOT_RATE,
        _SLOT_KIND_MAX,
};

struct pool_slots {
        bool is_on; /* since a GROUP_OP_SLOTS, for as long as the pool has the limit */
        uint32_t n;
        uint64_t version; /* of the shard's grant */
};

/* The leader's notes for drmqd/core/groups/slots.c, which are in no checkpoint. */
struct pool_notes {
        usec_t start_usec, awaited_usec, yield_usec[_SLOT_KIND_MAX], reset_usec[_SLOT_KIND_MAX];
        /* The tokens spent: in all, when the pool last had no slot of each kind, and at sampled_usec. */
        uint64_t n_spent, n_spent_before_turn[_SLOT_KIND_MAX], n_spent_sampled;
        usec_t sampled_usec;
        usec_t idle_usec;  /* when it will count as idle; 0: it has work */
        uint32_t n_needed; /* slots of the rate, by the last sample */
        bool has_share;
};

struct group_pool {
        struct map_node by_name;
        struct list busy; /* pools.busy: the queue is not empty */
        char *name;
        struct group_rules rules;
        struct list places; /* by the id of their group */
        struct map queue;   /* by turn, then by id */
        uint64_t n_turns;
        uint64_t n_leased;
        uint64_t credit; /* a token costs period_ms * total_weight, or * the slots of the rate */
        int64_t refilled_ms;
        int64_t full_ms; /* when the slots of the rate that it has given up are full again */
        struct pool_slots slots[_SLOT_KIND_MAX];
        struct pool_notes notes;
};

/* Part of struct groups. */
struct group_pools {
        struct map by_name;
        struct map named; /* all groups, by name and id */
        struct list busy;
        int64_t due_ms;      /* when a queued group needs a tick; INT64_MAX: none does */
        uint64_t n_changes;  /* of pools, pauses and the set of groups; in no checkpoint */
        bool has_had_pauses; /* in no checkpoint */
};

enum pool_kind {
        POOL_OF_GROUP,
        POOL_OF_TOPIC,
        _POOL_KIND_MAX,
};

/* A group's membership in a pool. */
struct pool_place {
        struct list in_pool;
        struct group *group;
        struct group_pool *pool; /* NULL: it has none of this kind */
        uint64_t n_counted;      /* its part of pool.n_leased */
};

/* Part of struct group. */
struct group_limits {
        uint32_t per_key; /* unfinished deliveries of one key; 0: no limit */
        bool is_fair;     /* its keys take turns */
        struct pool_place places[_POOL_KIND_MAX];
        struct map_node in_named;
        struct map_node in_queue;
        struct group_pool *queued_in; /* or NULL */
        uint64_t turn;                /* pool.n_turns when it was last served */
        /* In no checkpoint: a member had room while the pool had none, and the leader's note of that. */
        bool was_denied;
        usec_t denied_until_usec;
};

enum group_throttle {
        THROTTLE_NONE,
        THROTTLE_RATE,
        THROTTLE_CONCURRENCY,
        THROTTLE_TOPIC_RATE,
        THROTTLE_TOPIC_CONCURRENCY,
};

struct group_pool *group_pool_find(const struct groups *gs, const char *name);
/* Returns the group that has this name and the lowest id from @id on, or NULL. */
struct group *group_next_named(const struct groups *gs, const char *name, uint64_t id);
/* Returns all zeroes for a group without settings. */
const struct group_rules *group_rules_of(const struct group *g);
bool group_has_breaker(const struct group *g);
/* Whether the whole group or the topic has one. */
bool group_has_concurrency(const struct group *g);
/* Returns the limit that keeps the group from leasing a message at @now_ms, whether or not it has one. */
enum group_throttle group_throttle_of(const struct group *g, int64_t now_ms);
bool group_pool_has_token(const struct group_pool *p, int64_t now_ms);
/* Like group_limits_room(), for one pool. Takes NULL. */
uint64_t group_pool_room(const struct group_pool *p, int64_t now_ms);
/* Returns how many messages the limits let the group lease at @now_ms, or UINT64_MAX if it has none. */
uint64_t group_limits_room(const struct group *g, int64_t now_ms);
/* Whether the timer clock was set back behind the last refill. The rate then gains nothing until an entry refills it. */
bool group_limits_are_ahead(const struct group *g, int64_t now_ms);
/* Whether the pool had no token left after the last entry that served it. */
bool group_pool_is_dry(const struct group_pool *p);
/* Returns the number of slots that a limit is divided into, or 0 if it is not set. */
uint32_t group_rules_n_slots(const struct group_rules *r, enum slot_kind kind);
/* Returns the time that an empty bucket takes to fill. The rules must have a rate. */
uint32_t group_rules_fill_ms(const struct group_rules *r);

/* Needs feature level 8. It also applies to partitions that the group joins later. */
void group_write_limits(struct byte_writer *w, const char *group, const struct group_rules *rules);
/* Adds the group of a partition to the pool of its topic. It has no effect unless both exist. */
void group_write_bind(struct byte_writer *w, const char *scope, uint64_t partition_id);
/* Needs feature level 11. An older version has no effect on the number, and the same one can only lower it.
 * @wait_ms: the time until new slots of the rate are full */
void group_write_slots(struct byte_writer *w,
                       const char *group,
                       enum slot_kind kind,
                       uint64_t version,
                       uint32_t n,
                       uint32_t wait_ms);
/* Returns false if the rules are truncated or out of range. */
bool group_rules_read(struct byte_reader *b, struct group_rules *ret);

/* ---- For the rest of lib/state ---- */

void group_pools_init(struct group_pools *ps);
/* Call it after the groups have been freed. */
void group_pools_done(struct group_pools *ps);
void group_limits_attach(struct group *g);
void group_limits_detach(struct group *g);
/* Call it after a change of g->pause, so that the leader reports that to shard 0. */
void group_note_pause(struct group *g);
/* Restores the settings that a join may have overwritten. */
void group_limits_impose(struct group *g);
/* Returns the tokens of @n leased messages that no member has seen. */
void group_limits_refund(struct group *g, uint64_t n);
/* Counts @n messages that were leased outside the queue, within group_limits_room(). */
void group_limits_spend(struct group *g, uint64_t n, int64_t now_ms);

/* Queues a touched group if it has a rate or a concurrency (I1). Returns false if it has neither. */
bool group_limits_defer(struct group *g);
/* Serves the queues. @serve leases up to @n_max messages to the member whose turn it is. It returns 1, or 0
 * after it has made the group hungry, or a negative errno, which this function passes on. */
int group_pools_serve(struct groups *gs,
                      int64_t time_ms,
                      int (*serve)(struct groups *gs, struct group *g, uint64_t n_max));

/* Reduces each pool to the share of one side of a split. Call it while the groups of both sides exist.
 * @goes: whether a partition goes to the child */
void group_pools_divide(struct groups *gs,
                        bool is_child,
                        bool (*goes)(const void *userdata, uint64_t partition_id),
                        const void *userdata);

/* These return 0, -EBADMSG or -ENOMEM. */
int group_limits_decode(struct state *s, struct byte_reader *b);
int group_slots_decode(struct state *s, struct byte_reader *b);
int queue_limits_decode(struct state *s, struct byte_reader *b);
bool queue_limits_are_used(const struct state *s);
void queue_limits_encode(const struct state *s, struct byte_writer *w);
bool group_slots_are_used(const struct state *s);
void group_slots_encode(const struct state *s, struct byte_writer *w);
bool group_limits_are_used(const struct state *s);
void group_limits_encode(const struct state *s, struct byte_writer *w);
