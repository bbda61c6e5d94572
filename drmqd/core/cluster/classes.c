/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/classes.h"

#include <stdio.h>

#include "base/text/plural.h"
#include "drmqd/core/cluster/plan.h"

static bool has_shard(const struct cluster *c, struct shard_class k) {
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (shard_class_equal(s->class, k) && cluster_shard_is_made(s))
                        return true;
        }
        return false;
}

struct capacity {
        unsigned n_nodes;
        unsigned n_racks; /* counted up to SHARD_REPLICAS_MAX */
};

static struct capacity count_capacity(const struct cluster *c, bool with_absent) {
        const char *racks[SHARD_REPLICAS_MAX];
        struct capacity has = {};

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                unsigned k = 0;

                if (!node_labels_have_role(&n->labels, NODE_ROLE_DATA) ||
                    (with_absent ? n->state != NODE_ACTIVE && n->state != NODE_DRAINING
                                 : n->state != NODE_ACTIVE || n->incarnation == 0))
                        continue;
                has.n_nodes++;
                while (k < has.n_racks && !streq(racks[k], n->labels.rack))
                        k++;
                if (n->labels.rack[0] && k == has.n_racks && k < SHARD_REPLICAS_MAX)
                        racks[has.n_racks++] = n->labels.rack;
        }
        return has;
}

bool class_is_possible(const struct cluster *c,
                       struct shard_class k,
                       char ret_problem[static CLASS_PROBLEM_MAX]) {
        /* A node that is draining or being replaced gets no new shard, but stays in the existing ones. */
        const struct capacity has = count_capacity(c, /* with_absent= */ has_shard(c, k));

        if (has.n_nodes < k.n_replicas)
                (void) snprintf(ret_problem,
                                CLASS_PROBLEM_MAX,
                                "a replication factor of %u needs as many active data nodes, but "
                                "the cluster has %u",
                                k.n_replicas,
                                has.n_nodes);
        else if (k.is_rack_aware && has.n_racks < k.n_replicas)
                (void) snprintf(
                        ret_problem,
                        CLASS_PROBLEM_MAX,
                        "a rack-aware topic with %u %s needs as many racks, but the cluster "
                        "has %u; set node.rack on the data nodes",
                        k.n_replicas,
                        plural(k.n_replicas, "replica", "replicas"),
                        has.n_racks);
        else
                return true;
        return false;
}

/* A second log on a single node would spread nothing. */
static unsigned shards_max(struct capacity has) {
        return has.n_nodes > 1 ? CLASS_SHARDS_PER_NODE * has.n_nodes : 1;
}

unsigned class_room(const struct cluster *c, struct shard_class k) {
        unsigned n = shards_max(count_capacity(c, /* with_absent= */ false));

        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                n -= n > 0 && shard_class_equal(s->class, k) && !plan_is_stillborn(c, s);
        }
        return n;
}

static unsigned count_up(const struct cluster_shard *s, const uint64_t *up, size_t n_up) {
        unsigned n = 0;

        for (size_t i = 0; i < n_up; i++)
                n += cluster_shard_has(s, up[i]);
        return n;
}

enum class_step class_next_step(const struct cluster *c,
                                struct shard_class k,
                                uint64_t n_partitions,
                                const uint64_t *up,
                                size_t n_up,
                                int64_t time_ms,
                                struct cluster_shard *ret) {
        const struct capacity has = count_capacity(c, /* with_absent= */ false);
        const unsigned n_max = shards_max(has);
        unsigned n_made = 0, n_coming = 0, n_usable = 0;

        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);
                bool is_usable;

                if (!shard_class_equal(s->class, k))
                        continue;
                is_usable = 2 * count_up(s, up, n_up) > s->n_nodes && !plan_is_stillborn(c, s);
                n_usable += is_usable;
                n_made += cluster_shard_is_made(s);
                n_coming += is_usable && !cluster_shard_is_made(s);
        }

        if (n_usable < n_partitions && n_made + n_coming < n_max && /* I1 */
            (!k.is_rack_aware || has.n_racks >= k.n_replicas) &&
            plan_class_shard(c, k, up, n_up, time_ms, ret) >= 0 &&
            count_up(ret, up, n_up) > (n_usable > 0 ? ret->n_nodes - 1 : ret->n_nodes / 2)) /* I2 */
                return CLASS_ADD;
        if (n_coming > 0)
                return CLASS_WAIT;
        return n_made > 0 ? CLASS_READY : CLASS_BLOCKED;
}
