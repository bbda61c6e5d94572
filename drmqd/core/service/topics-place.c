/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the ids and shards of new partitions, and checks the limits on them. */
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topics-internal.h"

uint64_t topics_charged_user(const struct request *r) {
        return !r ? 0 : r->conn ? reserve_user(r->conn) : r->charged_user_id;
}

bool topics_have_room(struct broker *b, uint64_t user_id, uint64_t n_new) {
        const struct state *metadata = broker_metadata(b)->state;

        return n_new == 0 || (metadata->topic_partitions.n_nodes + n_new <= b->partitions_max &&
                              reserve_allows_user(b,
                                                  user_id,
                                                  RESERVE_PARTITIONS,
                                                  0,
                                                  metadata->topic_partitions.n_nodes,
                                                  n_new,
                                                  b->partitions_max));
}

struct shard_class
topics_class_asked(const struct broker *b, uint32_t n_replicas, bool is_rack_aware) {
        if (n_replicas == 0)
                n_replicas = b->default_replicas;
        if (n_replicas == 0 && is_rack_aware)
                n_replicas = CLASS_RACK_AWARE_REPLICAS;
        return (struct shard_class){ n_replicas, is_rack_aware };
}

static bool has_unlabeled_node_down(const struct broker *b) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state == NODE_ACTIVE && n->incarnation != 0 && !n->labels.rack[0] &&
                    !peers_is_up(b->peers, n->id))
                        return true;
        }
        return false;
}

bool change_allows_class(struct change *c, struct shard_class k) {
        const struct broker *b = c->broker;
        char problem[CLASS_PROBLEM_MAX];
        bool is_possible;

        if (shard_class_is_default(k))
                return true;
        is_possible = class_is_possible(&broker_metadata_state(b)->cluster, k, problem);
        if (!decide_labels_are_current(b) ||
            (!is_possible && k.is_rack_aware && has_unlabeled_node_down(b)))
                c->lacks_metadata = true;
        return is_possible;
}

/* Returns 0 if class @k has no shard yet. The entry is then discarded by change_needs_shards(). */
static uint64_t change_next_shard(struct change *c, struct shard_class k) {
        uint64_t *n = c->class_partitions + class_index(k);

        if (shard_class_is_default(k) || (c->broker->trial && !plan_spread_has(c->spread, k)))
                return plan_spread_next(c->spread);
        if (*n == 0)
                *n = plan_spread_count(c->spread, k);
        (*n)++;
        return plan_spread_next_of(c->spread, k);
}

bool change_assign(struct change *c,
                   const struct topic *t,
                   const uint64_t *nodes,
                   size_t n_nodes,
                   size_t n_partitions) {
        const struct cluster *cluster = &broker_metadata_state(c->broker)->cluster;
        const struct replica_assignment a =
                assignment_make(cluster, t, nodes, n_nodes, n_partitions);

        if (n_nodes == 0)
                return true;
        if (!assignment_is_possible(cluster, &a, c->assigned.problem))
                return false;
        c->assigned.current = a;
        if (!c->assigned.next_nodes) {
                c->assigned.next_nodes = assignment_next_nodes(cluster, &a);
                c->assigned.next_class = a.class;
        }
        return true;
}

static uint64_t change_assigned_shard(struct change *c, size_t i) {
        const struct cluster_shard *s = assignment_shard(
                &broker_metadata_state(c->broker)->cluster, &c->assigned.current, i);

        c->assigned.lacks_shard |= !s || !cluster_shard_is_made(s);
        return s ? s->number : 0;
}

void change_write_partitions(struct change *c,
                             struct byte_writer *w,
                             const char *name,
                             const struct topic *with,
                             struct shard_class k,
                             uint32_t first,
                             uint32_t n_partitions,
                             uint64_t first_id) {
        const bool is_new = first == 0, is_assigned = c->assigned.current.nodes;

        if (!is_assigned && plan_spread_is_single(c->spread) && shard_class_is_default(k)) {
                change_write_op(c, w, is_new ? ADMIN_TOPIC_CREATE : ADMIN_TOPIC_EXTEND, name);
                byte_writer_uleb(w, n_partitions);
                byte_writer_uleb(w, first_id);
                return;
        }
        change_write_op(c, w, is_new ? ADMIN_TOPIC_CREATE_ON : ADMIN_TOPIC_EXTEND_ON, name);
        byte_writer_uleb(w, n_partitions);
        byte_writer_uleb(w, first_id);
        byte_writer_uleb(w, n_partitions - first);
        plan_spread_begin_topic(c->spread);
        for (uint32_t i = first; i < n_partitions; i++)
                byte_writer_uleb(w,
                                 is_assigned ? change_assigned_shard(c, i - first)
                                 : with      ? plan_shard_with(with, i)
                                             : change_next_shard(c, k));
        c->assigned.current.nodes = NULL;
}

uint64_t topics_next_known_id(const struct shard *s) {
        const struct map_node *p = map_last(&s->state->partitions),
                              *q = map_last(&s->state->positions);
        uint64_t next_id = 0;

        if (p)
                next_id = CONTAINER_OF(p, struct partition, by_id)->id + 1;
        if (q)
                next_id = MAX(next_id, CONTAINER_OF(q, struct position, by_key)->partition_id + 1);
        return next_id;
}

uint64_t topics_next_partition_id(const struct broker *b) {
        uint64_t next_id = broker_metadata(b)->state->next_partition_id;

        for (size_t i = 0; i < b->n_shards; i++)
                next_id = MAX(next_id, topics_next_known_id(b->shards[i]));
        return next_id;
}
