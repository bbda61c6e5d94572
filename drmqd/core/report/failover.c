/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/failover.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/report.h"
#include "proto/stop.h"
#include "state/cluster/shortfall.h"

size_t broker_hears(const struct broker *b, uint64_t *ret) {
        const size_t n_peers = peers_n(b->peers);
        size_t n = 0;

        for (size_t i = 0; i < n_peers; i++) {
                struct peer_status s;

                peers_status(b->peers, i, &s);
                if (s.is_up && (s.up_usec > 0 || s.is_optional))
                        ret[n++] = s.node_id;
        }
        return n;
}

int broker_census(const struct broker *b, struct census *ret) {
        const struct map *all = &broker_metadata_state(b)->cluster.nodes;
        const size_t n_peers = peers_n(b->peers);
        struct census c = {
                .nodes = (void *) new (uint8_t,
                                       (all->n_nodes + 1) * sizeof(struct census_node) +
                                               n_peers * sizeof(uint64_t)),
        };
        struct census_node *n;

        if (!c.nodes)
                return -ENOMEM;
        MAP_FOREACH(all, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                c.nodes[c.n++] = (struct census_node){
                        .id = node->id,
                        .incarnation = node->incarnation,
                        .state = node_state_name(node->state),
                        .is_up = peers_is_up(b->peers, node->id),
                        .has_rack = node->labels.rack[0],
                        .has_metadata_role =
                                node_labels_have_role(&node->labels, NODE_ROLE_METADATA),
                        .has_data_role = node_labels_have_role(&node->labels, NODE_ROLE_DATA),
                };
        }
        for (size_t i = 0; i < n_peers; i++) {
                struct peer_status s;

                peers_status(b->peers, i, &s);
                n = (struct census_node *) census_find(&c, s.node_id);
                if (n && s.has_hears) {
                        n->has_hears = true;
                        n->hears = s.hears;
                        n->n_hears = s.n_hears;
                }
        }
        n = (struct census_node *) census_find(&c, b->shard_config.node_id);
        if (n) {
                uint64_t *own = (uint64_t *) (c.nodes + c.n);

                n->has_hears = true;
                n->hears = own;
                n->n_hears = broker_hears(b, own);
        }
        *ret = c;
        return 0;
}

/* The nodes that have one role. */
struct sites {
        size_t n_nodes;
        const char *racks[STOP_REPLICAS_MIN];
        size_t n_racks; /* up to STOP_REPLICAS_MIN */
        bool has_unlabeled;
};

static struct sites find_sites(const struct cluster *c, unsigned role) {
        struct sites s = {};

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                bool is_new = n->labels.rack[0] && s.n_racks < ELEMENTSOF(s.racks);

                if (n->state == NODE_REMOVED || !node_labels_have_role(&n->labels, role))
                        continue;
                s.n_nodes++;
                s.has_unlabeled |= !n->labels.rack[0];
                for (size_t k = 0; k < s.n_racks; k++)
                        is_new = is_new && !streq(s.racks[k], n->labels.rack);
                if (is_new)
                        s.racks[s.n_racks++] = n->labels.rack;
        }
        return s;
}

static void check_sites(const struct cluster *c, unsigned role, struct problem_list *l) {
        const struct sites s = find_sites(c, role);

        if (s.n_nodes == 2 || (s.n_racks == 2 && !s.has_unlabeled))
                problem_add(
                        l,
                        PROBLEM_TWO_SITES,
                        0,
                        PROBLEM_NO_SHARD,
                        "%s",
                        s.n_nodes == 2
                                ? "two nodes need each other, so writes stop if either fails"
                                : "the replicas are in two racks, so writes can stop if one fails");
}

static void check_replica_counts(const struct state *metadata, struct problem_list *l) {
        struct shortfall_search search = { .metadata = metadata };

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && s->n_nodes < STOP_REPLICAS_MIN &&
                    shortfall_is_used(&search, s->number)) {
                        problem_add(l,
                                    PROBLEM_FEW_REPLICAS,
                                    0,
                                    PROBLEM_NO_SHARD,
                                    "some topics have fewer than three replicas");
                        return;
                }
        }
}

static void check_view(const Drmq__Proto__ShardView *view, const struct census *c, void *l) {
        problems_of_failover(l, c, view);
}

void failover_find_problems(const struct broker *b, struct problem_list *l) {
        const struct state *metadata = broker_metadata_state(b);
        size_t n_members = 0;
        struct census c = {};

        if (broker_census(b, &c) < 0 ||
            (problem_list_is_healthy(l) && shards_visit_led(b, &c, check_view, l) < 0))
                problem_list_omit(l, 1);
        problems_of_links(l, &c);
        for (size_t i = 0; i < c.n; i++)
                n_members += census_is_member(c.nodes + i);
        mem_free(c.nodes);

        if (!problem_list_is_healthy(l))
                return;
        check_sites(&metadata->cluster, NODE_ROLE_METADATA, l);
        check_sites(&metadata->cluster, NODE_ROLE_DATA, l);
        if (n_members >= STOP_REPLICAS_MIN)
                check_replica_counts(metadata, l);
}
