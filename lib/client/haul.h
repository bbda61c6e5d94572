/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The messages that the responses to a receive have brought, from one shard or several (client/leaser.h). */

#include "client/receipts.h"
#include "client/topic-cache.h"

struct haul_item {
        struct consumer_message message;
        struct receipt receipt;
        uint32_t attempt;
        bool has_crashed, awaits_start, is_last_attempt;
        /* 0 for a message. Otherwise the offset has none that can be delivered, and this settles its lease. */
        enum settle_kind fate;
        uint32_t rank,
                turn; /* its place within its partition and priority, and that of the partition */
};

/* Zero-initialize it. */
struct haul {
        struct haul_item *items;
        size_t n, n_allocated;
        size_t n_messages; /* the items without a fate */
        struct haul_batch *batches;
};

void haul_done(struct haul *h);

struct haul_source {
        const char *topic;                /* borrowed until haul_done() */
        const struct topic_place *places; /* of the request, by id */
        size_t n_places;
        uint32_t n_max; /* messages that the request has asked for */
};

/* Adds an item for each offset that a response delivers. Returns 0, -EPROTO or -ENOMEM. */
int haul_add(struct haul *h,
             const struct haul_source *source,
             const Drmq__Proto__GroupFetchResponse *m,
             struct slice table,
             struct slice body);
/* Puts the messages first, from the highest priority down. Within a priority, the partitions alternate in an order
 * that depends on @seed, and each keeps its own order. The other items follow, grouped by their fates. */
void haul_sort(struct haul *h, uint64_t seed);
