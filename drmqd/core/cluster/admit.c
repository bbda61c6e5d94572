/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/admit.h"

#include "raft/membership.h"

static_assert(ADMIT_NODES_MAX + 2 * RAFT_VOTERS_MAX <= RAFT_MEMBERS_MAX,
              "shard 0 has room for all nodes and for the former incarnations of its voters");

uint64_t admit_provisional_id(uint64_t incarnation) {
        return (uint64_t) NODE_ID_MAX + 1 + incarnation % NODE_ID_MAX;
}

uint64_t admit_find_incarnation(const struct cluster *c, uint64_t incarnation) {
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->incarnation == incarnation)
                        return n->id;
        }
        return 0;
}

uint64_t admit_next_id(const struct cluster *c) {
        uint64_t id = 1;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (c->nodes.n_nodes >= CLUSTER_NODES_MAX && n->state == NODE_REMOVED)
                        return n->id;
                id += n->id == id;
        }
        return id;
}
