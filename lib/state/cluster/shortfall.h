/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the shards whose topics asked for more replicas or racks than the cluster can give them. A replica that
 * only has to move is not missing, so a shortfall lasts until somebody changes the nodes or the topics.
 */

#include "state/state.h"

#define SHORTFALL_TEXT_MAX 128u

struct shortfall {
        uint64_t shard;
        unsigned n_wanted;
        unsigned n_missing_replicas;
        unsigned n_missing_racks; /* 0 unless the shard is rack-aware */
};

/* Zero-initialize it, and set the first one or two fields. */
struct shortfall_search {
        const struct state *metadata;
        uint64_t
                without_node_id; /* look only at this node's shards, as if it had been removed; 0: none */

        uint64_t next_shard;
        bool knows_used;
        bool is_used[SHARD_NUMBER_MAX + 1]; /* the shard holds a partition */
};

/* Whether the shard holds a partition. The first call visits every partition, so test this last. */
bool shortfall_is_used(struct shortfall_search *search, uint64_t shard);
/* Returns false if there is no further shortfall. Shards without partitions have none. */
bool shortfall_next(struct shortfall_search *search, struct shortfall *ret);
/* "shard 2 has 2 of the 3 replicas that its topics require". Returns @dest. */
char *shortfall_format(const struct shortfall *s, char dest[static SHORTFALL_TEXT_MAX]);

/* Returns the number of topics that a cluster of one node cannot give their replicas. */
size_t shortfall_count_replicated_topics(const struct state *metadata);
