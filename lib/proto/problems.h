/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Problems in responses, and the checks of a shard's replicas. */

#include "base/problems.h"
#include "base/time.h"
#include "proto/message.h"

/* Both are checked against the limits of state/cluster/cluster.h, which a client cannot include. */
#define PROBLEM_LAG_USEC_MAX (5 * USEC_PER_SEC)
#define CENSUS_METADATA_VOTERS_MAX 5u

/* Returns a message for mem_free() that borrows from @l, or NULL. */
Drmq__Proto__ProblemList *problems_encode(const struct problem_list *l);
void problems_decode(const Drmq__Proto__ProblemList *m, struct problem_list *l);

/* What the checks need to know about a node. */
struct census_node {
        uint64_t id;
        uint64_t incarnation; /* 0 if it has not joined */
        const char *state;
        bool is_up, has_rack, has_metadata_role, has_data_role;
        bool is_unreachable; /* for the client that runs the checks */
        bool has_hears;      /* its links are known */
        const uint64_t *hears;
        size_t n_hears;
};

struct census {
        struct census_node *nodes;
        size_t n;
};

const struct census_node *census_find(const struct census *c, uint64_t id);
void problems_of_nodes(struct problem_list *l, const struct census *c);
/* Whether the node has joined, and has not been removed. */
bool census_is_member(const struct census_node *n);
/* Whether @n is known to have no link to the other node. */
bool census_lacks_link(const struct census_node *n, uint64_t other_id);
/* Whether the node is up, or some node has a link to it. */
bool census_is_alive(const struct census *c, const struct census_node *n);
/* Finds pairs of running nodes without a link. */
void problems_of_links(struct problem_list *l, const struct census *c);
/* Lag is checked only if @view is the leader's. */
void problems_of_members(struct problem_list *l,
                         const struct census *c,
                         const Drmq__Proto__ShardView *view);
/* Returns whether a leader is in the middle of a step that normally takes one round trip: hearing from the
 * voters after its election, or committing a membership change. */
bool shard_view_is_settling(const Drmq__Proto__ShardView *view);
