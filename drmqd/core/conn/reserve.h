/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps one user from exhausting a limit that all users share. The last quarter of a limit is its reserve, and a
 * user must leave as much of that free as it holds. A user alone therefore stops at seven eighths.
 *
 * Stored objects have no owner, so the node estimates what a user holds: the growth that followed its requests, up to
 * the amount that they asked for. The estimate is kept in memory, and only while the reserve is in use.
 * Administrators and clients without a name of their own can use the whole limit.
 */

#include "drmqd/core/conn/request.h"

enum reserve {
        RESERVE_PARTITIONS,
        RESERVE_POSITIONS,
        RESERVE_GROUPS,
        RESERVE_MEMBERS,
        RESERVE_OFFSET_METADATA,
        RESERVE_GROUP_SETTINGS,
        RESERVE_ORDERED_GROUPS,
        RESERVE_SUBSCRIPTIONS,
        RESERVE_ASSIGNMENTS,
        RESERVE_CLASSIC_GROUPS,
        RESERVE_CLASSIC_BYTES,
        RESERVE_DELAYED,
        RESERVE_PRODUCERS,
        RESERVE_TRANSACTION_IDS,
        RESERVE_PENDING_OFFSETS,
        RESERVE_PENDING_BYTES,
        RESERVE_OPEN_PARTITIONS,
        RESERVE_ABORTED,
        RESERVE_JOB_MARKS,
        RESERVE_JOB_IDS,
        RESERVE_JOB_CALLS,
        RESERVE_WATCHERS,
        RESERVE_POLLS,
        RESERVE_STEPS,
        _RESERVE_MAX,
};

static inline uint64_t reserve_start(uint64_t limit) {
        return limit - limit / 4;
}

void reserves_init(struct broker *b);
void reserves_done(struct broker *b);
/* Copies the estimates for a trial. The copy needs reserves_clear() even after an error. Return: 0; -ENOMEM. */
int reserves_copy(const struct broker *b, struct map *ret);
void reserves_clear(struct map *holdings);

/* Whether the client may add @n to the @used units of a limit. The caller enforces @limit itself for exempt
 * clients. @c may be NULL. @shard is 0 for a limit of the node or the cluster. */
bool reserve_allows(struct conn *c,
                    enum reserve kind,
                    uint64_t shard,
                    uint64_t used,
                    uint64_t n,
                    uint64_t limit);
/* Identifies the share that the client uses, for work that outlasts its request. Returns 0 if it is exempt. */
uint64_t reserve_user(struct conn *c);
/* The same for a user or a certificate that has no connection. @name is empty for other clients. */
uint64_t reserve_user_named(const struct broker *b, const char *name);
/* The share of all work whose user the node does not know. */
#define RESERVE_UNKNOWN_USER UINT64_MAX
bool reserve_allows_user(struct broker *b,
                         uint64_t user_id,
                         enum reserve kind,
                         uint64_t shard,
                         uint64_t used,
                         uint64_t n,
                         uint64_t limit);
/* Whether some user's last request was beyond its share, within the last minute. */
bool reserve_has_rejected(const struct broker *b, enum reserve kind, uint64_t shard);
void reserve_reject(struct request *r, enum reserve kind);
/* Combines the two. If it returns false, the request has ended. */
bool reserve_admit(struct request *r,
                   enum reserve kind,
                   uint64_t shard,
                   uint64_t used,
                   uint64_t n,
                   uint64_t limit);
/* Like budget_charge() on the memory for long polls. */
int reserve_charge_poll(struct broker *b, struct conn *c, size_t n_bytes);
