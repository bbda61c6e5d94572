/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The sums for each group and topic over the partitions that this node leads. A node can have millions of groups and
 * offsets, so they are gathered over several events, in two passes. The first chooses the pairs of group and topic that
 * get series of their own: those with members, and then the most recently used. The second adds up the values.
 *
 *  I1  An idle group (groups/idle.h) adds nothing to the values that raise alerts.
 *  I2  If the node gains or loses the leadership of a shard meanwhile, the gathering starts over, a few times at most.
 */

#include "base/heap.h"
#include "base/worker-set.h"
#include "drmqd/core/conn/request.h"

/* For lease groups, and again for the groups that commit offsets. */
#define METRICS_GROUPS_MAX 1000u

enum group_value {
        VALUE_LAG,
        VALUE_MEMBERS,
        VALUE_LEASES,
        VALUE_WAITING,
        VALUE_DELAYED,
        VALUE_RETRYING,
        VALUE_PRIORITIZED,
        VALUE_KEY_BLOCKED,
        VALUE_KEYS_FULL,
        VALUE_REDELIVERED,
        VALUE_DEAD,
        VALUE_LOST,
        VALUE_THROTTLED,
        VALUE_DUE, /* from here on, for every kind of group */
        VALUE_OLDEST_DUE,
        _GROUP_VALUE_MAX,
};

struct group_series {
        struct map_node by_names;
        struct heap_node by_rank;
        char *group, *topic; /* in the same allocation */
        uint64_t values[_GROUP_VALUE_MAX];
        struct worker_set workers;
        bool has_due;  /* the values from VALUE_DUE on are reported */
        bool has_rest; /* the others are */
};

struct series_table {
        struct map by_names;
        struct heap by_rank;
        struct group_series others; /* the sum of the pairs without a series */
};

struct group_sums {
        /* If both tables have a pair, the first has its due messages. */
        struct series_table leases, offsets;
        uint64_t n_ordered_groups, n_ordered_members, n_ordered_partitions, n_revoked;
};

typedef void group_sums_fn(struct request *r, const struct group_sums *sums);

/* Calls @respond once the sums are complete, which may be at once, or fails the request. All callers pass the same
 * function. */
void group_sums_await(struct request *r, group_sums_fn *respond);
/* Drops the requests that wait. */
void group_sums_cancel(struct broker *b);

/* Gathers in one go, however long that takes. Returns NULL without memory. */
struct group_sums *group_sums_new(struct broker *b);
struct group_sums *group_sums_free(struct group_sums *sums);
DEFINE_CLEANUP(struct group_sums *, group_sums_free)
