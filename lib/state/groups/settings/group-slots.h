/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Divides the limits of a lease group among its shards. A *slot* of the concurrency is the right to have one message
 * leased. A slot of the rate is an equal part of the token bucket, with that part of its refill. Shard 0 stores a
 * *grant* for each limit and shard: the number of slots that the shard may be using. The shard logs how many of them
 * it does use (struct pool_slots), with the version of the grant. drmqd/core/groups/slots.h moves the slots.
 *
 *  I1  A grant covers the shard's slots and its leases. It grows beyond those only while all grants fit the limit.
 *  I2  A shard's slots rise only with a newer version of its grant. A shard that has applied a version can therefore
 *      return the slots that it does not use, even if its leader has been replaced.
 *  I3  A request changes a grant only if the grant still has the version that the shard has seen.
 *  I4  A split voids the versions that the parent has not applied yet. Its grant covers the child's leases until the
 *      child is placed and gets a copy of it. The parent sends no request in between. Slots of the rate cover
 *      no leases, so they simply stay with the parent.
 *  I5  A slot of the rate arrives no fuller than it would be if it had not moved. Shards tell each other how long it
 *      takes to fill, not when it is full, so their clocks need not agree.
 *
 * A grant is the group config drmq.slots.SHARD or drmq.tokens.SHARD (state/groups/settings/group-stored.h). The grants are
 * removed with their limit. drmq-log(5) specifies the operations.
 */

#include "base/bytes.h"
#include "state/groups/settings/group-limits.h"

struct group_config;
struct state;

struct slot_grant {
        uint64_t shard;
        uint64_t version; /* 0: the shard has not written it */
        uint64_t turn;    /* slots that cannot be divided evenly go to the lowest turns */
        uint32_t n_slots;
        bool is_short; /* jobs wait for a slot there */
        /* I5: the time until the granted slots are full, and when the returned ones are, by the clock of shard 0. */
        uint32_t wait_ms;
        int64_t full_ms;
};

enum slot_flag {
        SLOTS_SHORT = 1 << 0,
        SLOTS_YIELD = 1 << 1, /* the shard takes the last turn */
        SLOTS_RESET = 1 << 2, /* the other shards must report again that they are short */
        _SLOTS_FLAGS_ALL = (1 << 3) - 1,
};

struct slot_request {
        const char *group;
        enum slot_kind kind;
        uint64_t shard, version, new_version;
        uint32_t n_used, n_wanted;
        uint32_t wait_ms; /* until the slots that the shard has given up are full */
        unsigned flags;   /* enum slot_flag */
};

/* Returns rules that have only the limits of the whole group. */
struct group_rules slots_limits(const struct state *metadata, const char *group);
/* Returns the number of grants, or -ENOMEM. The caller frees *@ret, which has room for one more. */
int slots_list(const struct state *metadata,
               const char *group,
               enum slot_kind kind,
               struct slot_grant **ret);
/* Whether the config is a grant of the shard. */
bool slots_config_is_of(const struct group_config *c, uint64_t shard);
void slots_write_request(struct byte_writer *w, const struct slot_request *q);

/* ---- For the rest of lib/state ---- */

/* Call it after the config @key of the group has changed. */
void slots_on_config(struct state *s, const char *group, const char *key);
/* I4. Return: 0; -ENOMEM. */
int slots_on_split(struct state *s, uint64_t parent, uint64_t child);
