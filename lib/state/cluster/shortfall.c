/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/shortfall.h"

#include <inttypes.h>
#include <stdio.h>

struct racks {
        const char *names[SHARD_REPLICAS_MAX];
        unsigned n;
};

static void racks_add(struct racks *r, const char *name) {
        for (unsigned i = 0; i < r->n; i++)
                if (streq(r->names[i], name))
                        return;
        if (name[0] && r->n < SHARD_REPLICAS_MAX)
                r->names[r->n++] = name;
}

static bool stays(const struct cluster_node *n, uint64_t without_node_id) {
        return n && n->id != without_node_id &&
               (n->state == NODE_ACTIVE || n->state == NODE_DRAINING);
}

/* Counts the replicas that stay, and fills the places of the others with the best nodes that are left. */
static struct shortfall
measure(const struct cluster *c, const struct cluster_shard *s, uint64_t without_node_id) {
        const unsigned n_wanted = s->class.n_replicas;
        unsigned n_nodes = 0, n_racks_max;
        struct racks racks = {};

        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct cluster_node *n = cluster_node(c, s->nodes[i]);

                if (stays(n, without_node_id)) {
                        n_nodes++;
                        racks_add(&racks, n->labels.rack);
                }
        }
        n_racks_max = MIN(n_wanted, racks.n + n_wanted - MIN(n_nodes, n_wanted));
        if (n_nodes < n_wanted)
                MAP_FOREACH(&c->nodes, i) {
                        const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                        if (n->state == NODE_ACTIVE && n->incarnation != 0 &&
                            n->id != without_node_id && !cluster_shard_has(s, n->id) &&
                            node_labels_have_role(&n->labels, NODE_ROLE_DATA)) {
                                n_nodes++;
                                racks_add(&racks, n->labels.rack);
                        }
                }
        return (struct shortfall){
                .shard = s->number,
                .n_wanted = n_wanted,
                .n_missing_replicas = n_wanted - MIN(n_nodes, n_wanted),
                .n_missing_racks = s->class.is_rack_aware && n_wanted > 1
                                           ? n_wanted - MIN(racks.n, n_racks_max)
                                           : 0,
        };
}

bool shortfall_is_used(struct shortfall_search *search, uint64_t shard) {
        if (!search->knows_used)
                MAP_FOREACH(&search->metadata->topic_partitions, i) {
                        const uint64_t number =
                                CONTAINER_OF(i, struct topic_partition, by_id)->shard;

                        if (number <= SHARD_NUMBER_MAX)
                                search->is_used[number] = true;
                }
        search->knows_used = true;
        return search->is_used[shard];
}

bool shortfall_next(struct shortfall_search *search, struct shortfall *ret) {
        const struct cluster *c = &search->metadata->cluster;

        for (struct map_node *n = map_find_ge(&c->shards, &search->next_shard); n;
             n = map_next(n)) {
                const struct cluster_shard *s = CONTAINER_OF(n, struct cluster_shard, by_number);

                search->next_shard = s->number + 1;
                if (shard_class_is_default(s->class) ||
                    (search->without_node_id > 0 && !cluster_shard_has(s, search->without_node_id)))
                        continue;
                *ret = measure(c, s, search->without_node_id);
                if (ret->n_missing_replicas + ret->n_missing_racks > 0 &&
                    shortfall_is_used(search, s->number))
                        return true;
        }
        return false;
}

char *shortfall_format(const struct shortfall *s, char dest[static SHORTFALL_TEXT_MAX]) {
        const bool lacks_replicas = s->n_missing_replicas > 0;

        (void) snprintf(dest,
                        SHORTFALL_TEXT_MAX,
                        "shard %" PRIu64 " has %u of the %u %s that its topics require",
                        s->shard,
                        s->n_wanted - (lacks_replicas ? s->n_missing_replicas : s->n_missing_racks),
                        s->n_wanted,
                        lacks_replicas ? "replicas" : "racks");
        return dest;
}

size_t shortfall_count_replicated_topics(const struct state *metadata) {
        size_t n = 0;

        MAP_FOREACH(&metadata->topics, i) {
                const struct topic *t = CONTAINER_OF(i, struct topic, by_name);
                const struct cluster_shard *s =
                        t->n_partitions > 0
                                ? cluster_shard(&metadata->cluster, t->partitions[0]->shard)
                                : NULL;

                n += s && s->class.n_replicas > 1;
        }
        return n;
}
