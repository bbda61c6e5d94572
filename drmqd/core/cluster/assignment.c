/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/assignment.h"

#include <inttypes.h>
#include <stdio.h>

#include "drmqd/core/cluster/plan.h"

/* For one assignment. Shards are added one at a time, while the request waits. */
#define NEW_SHARDS_MAX 64u

#define REJECT(problem, ...) ((void) snprintf(problem, ASSIGNMENT_PROBLEM_MAX, __VA_ARGS__), false)

struct replica_assignment assignment_make(const struct cluster *c,
                                          const struct topic *t,
                                          const uint64_t *nodes,
                                          size_t n_nodes,
                                          size_t n_partitions) {
        const struct cluster_shard *s = t ? cluster_shard(c, t->partitions[0]->shard) : NULL;
        const size_t n =
                n_partitions > 0 && n_nodes % n_partitions == 0 ? n_nodes / n_partitions : 0;
        const struct shard_class k = { .n_replicas = t ? 0 : (unsigned) n };

        return (struct replica_assignment){ s ? s->class : k, nodes, n_partitions, n };
}

static const uint64_t *nodes_of(const struct replica_assignment *a, size_t i) {
        return a->nodes + i * a->n_replicas;
}

static bool contains(const uint64_t *nodes, size_t n, uint64_t id) {
        for (size_t i = 0; i < n; i++)
                if (nodes[i] == id)
                        return true;
        return false;
}

/* @a must have no node twice. */
static bool are_same_nodes(const uint64_t *a, const uint64_t *b, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (!contains(b, n, a[i]))
                        return false;
        return true;
}

const struct cluster_shard *
assignment_shard(const struct cluster *c, const struct replica_assignment *a, size_t i) {
        const uint64_t *nodes = nodes_of(a, i);
        const struct cluster_shard *found = NULL;

        MAP_FOREACH(&c->shards, n) {
                const struct cluster_shard *s = CONTAINER_OF(n, struct cluster_shard, by_number);

                if (s->number == 0 || !shard_class_equal(s->class, a->class) ||
                    s->n_nodes != a->n_replicas || !are_same_nodes(s->nodes, nodes, s->n_nodes) ||
                    plan_is_stillborn(c, s))
                        continue;
                if (s->nodes[0] == nodes[0])
                        return s;
                found = found ?: s;
        }
        return found;
}

/* How many shards may be added for @a. The planner alone places default and rack-aware shards. */
static unsigned room(const struct cluster *c, const struct replica_assignment *a) {
        return a->class.n_replicas == a->n_replicas && !a->class.is_rack_aware
                       ? MIN(class_room(c, a->class), NEW_SHARDS_MAX)
                       : 0;
}

bool assignment_nodes_are_valid(const struct cluster *c,
                                const uint64_t *nodes,
                                size_t n_nodes,
                                char *ret_problem) {
        for (size_t i = 0; i < n_nodes; i++) {
                const struct cluster_node *n = cluster_node(c, nodes[i]);

                if (!n || n->state != NODE_ACTIVE || n->incarnation == 0 ||
                    !node_labels_have_role(&n->labels, NODE_ROLE_DATA))
                        return REJECT(
                                ret_problem,
                                "Node %" PRId64
                                " is not an active data node. Choose others from drmqctl nodes, or give a replication factor instead of an assignment",
                                (int64_t) nodes[i]);
                if (contains(nodes, i, nodes[i]))
                        return REJECT(
                                ret_problem,
                                "Node %" PRIu64
                                " is named twice for one partition. Give each replica its own node",
                                nodes[i]);
        }
        return true;
}

bool assignment_is_possible(const struct cluster *c,
                            const struct replica_assignment *a,
                            char ret_problem[static ASSIGNMENT_PROBLEM_MAX]) {
        const uint64_t *missing[NEW_SHARDS_MAX];
        size_t n_missing = 0;

        if (a->n_replicas == 0 || a->n_replicas > SHARD_REPLICAS_MAX)
                return REJECT(ret_problem,
                              "Give each new partition the same number of replicas, from 1 to %u",
                              SHARD_REPLICAS_MAX);

        for (size_t i = 0; i < a->n_partitions; i++) {
                size_t k = 0;

                if (assignment_shard(c, a, i))
                        continue;
                if (!assignment_nodes_are_valid(c, nodes_of(a, i), a->n_replicas, ret_problem))
                        return false;
                while (k < n_missing && !are_same_nodes(missing[k], nodes_of(a, i), a->n_replicas))
                        k++;
                if (k < n_missing)
                        continue;
                if (n_missing >= room(c, a))
                        return REJECT(
                                ret_problem,
                                "No shard for this topic has the nodes of assignment %zu, and none can be added. Name the nodes of a shard with the topic's replica count (see drmqctl shards), or leave out the assignment",
                                i);
                missing[n_missing++] = nodes_of(a, i);
        }
        return true;
}

const uint64_t *assignment_next_nodes(const struct cluster *c, const struct replica_assignment *a) {
        char problem[ASSIGNMENT_PROBLEM_MAX];
        const uint64_t *other_leader = NULL;

        /* Missing shards come first, so that one that only has another leader does not take their room. */
        for (size_t i = 0; i < a->n_partitions; i++) {
                const struct cluster_shard *s = assignment_shard(c, a, i);

                if (!s)
                        return nodes_of(a, i);
                if (!other_leader && s->nodes[0] != nodes_of(a, i)[0] &&
                    assignment_nodes_are_valid(c, nodes_of(a, i), a->n_replicas, problem))
                        other_leader = nodes_of(a, i);
        }
        return room(c, a) > 0 ? other_leader : NULL;
}

bool assignment_plan_shard(const struct cluster *c,
                           struct shard_class k,
                           const uint64_t *nodes,
                           int64_t time_ms,
                           struct cluster_shard *ret) {
        const struct replica_assignment a = { k, nodes, 1, k.n_replicas };
        char problem[ASSIGNMENT_PROBLEM_MAX];

        if (!assignment_is_possible(c, &a, problem) || !assignment_next_nodes(c, &a))
                return false;
        *ret = (struct cluster_shard){
                .number = split_next_shard_number(c),
                .n_replicas = k.n_replicas,
                .n_nodes = k.n_replicas,
                .class = k,
        };
        memcpy(ret->nodes, nodes, k.n_replicas * sizeof(nodes[0]));
        cluster_shard_found(ret, c, time_ms);
        return ret->number <= SHARD_NUMBER_MAX;
}
