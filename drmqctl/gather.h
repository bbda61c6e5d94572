/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cluster as a whole. The node that is asked knows who leads what, and how its own replicas are;
 * how far the members of a shard lag is known to its leader alone, so those nodes are asked too, as
 * far as they answer soon. What the first node says of a shard that it has a replica of counts: one
 * that hears no leader says so, whoever else would name one.
 */

#include "base/macro.h"
#include "drmq.h"

struct gathered_node {
        uint64_t node_id;
        uint64_t incarnation; /* the current one; 0 if the node is expected */
        char *address, *state;
        bool is_up;
        bool is_data_only, is_metadata_only, has_rack;
};

struct gathered_shard {
        const struct drmq_shard_view *view; /* of the first node; never NULL */
        const struct drmq_shard_view
                *leader;         /* of the one that leads it; NULL: it was not reached */
        uint64_t leader_node_id; /* 0: none */
        uint64_t term;
};

struct gathering {
        uint64_t node_id; /* who was asked first */
        struct gathered_node *nodes;
        size_t n_nodes;
        struct gathered_shard *shards;
        size_t n_shards;
        bool has_silent;    /* one that is up did not answer: the others have less time */
        bool is_first_only; /* there is no quorum, by the first node: the others were not asked */
        drmq_client **clients; /* of nodes, one each at most: hold what shards points to */
        size_t n_clients;
};

/* @c: makes calls on it, and @ret borrows what the last one gave: ask it nothing until
 * gathering_free(). @only_shard: the others are left out, and how they are does not matter; NULL:
 * all. Return: 0; negative errno, logged. */
int gathering_new(drmq_client *c, const uint64_t *only_shard, struct gathering **ret);
struct gathering *gathering_free(struct gathering *g);
DEFINE_CLEANUP(struct gathering *, gathering_free)

/* NULL: there is none of that id. */
const struct gathered_node *gathering_node(const struct gathering *g, uint64_t node_id);
