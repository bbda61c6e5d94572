/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/target-plan.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/plan.h"
#include "log/datadir.h"

#define REJECT(d, code, ...)                                                                       \
        ((void) snprintf((d)->problem, TARGET_PROBLEM_MAX, __VA_ARGS__), DRMQ_ERROR_##code)

struct item {
        const struct topic_partition *partition;
        enum target_kind kind;
        struct replica_wish wish;
};

struct draft {
        const struct state *metadata;
        const struct cluster *cluster;
        const Drmq__Proto__ReplicasChangeRequest *request;
        struct byte_writer *writer;
        char *problem;
        struct item *items;
        size_t n_items, n_allocated;
        bool is_possible[CLASSES_MAX];
        uint32_t n_children[SHARD_NUMBER_MAX + 1];
};

/* ---- From a target to a placement ---- */

static bool has_own_rack(const struct cluster *c, const struct cluster_shard *s, uint64_t id) {
        const struct cluster_node *n = cluster_node(c, id);

        return n && n->labels.rack[0] && plan_rack_load(c, s, id) == 0;
}

static bool has_distinct_racks(const struct cluster *c, const struct cluster_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (!has_own_rack(c, s, s->nodes[i]))
                        return false;
        return true;
}

static struct replica_wish wish_of_shard(const struct cluster_shard *s) {
        struct replica_wish w = { .class = s->class, .n_nodes = s->n_nodes };

        memcpy(w.nodes, s->nodes, sizeof(w.nodes));
        return w;
}

bool target_is_met(const struct cluster *c,
                   const struct cluster_shard *s,
                   const struct replica_wish *wish) {
        const struct replica_wish now = wish_of_shard(s);

        if (wish->n_nodes > 0)
                return replica_wish_equal(wish, &now);
        return shard_class_equal(s->class, wish->class) &&
               (shard_class_is_default(s->class) || s->n_nodes == s->class.n_replicas) &&
               (!s->class.is_rack_aware || has_distinct_racks(c, s));
}

bool target_may_change_shard(const struct state *metadata,
                             const struct cluster_shard *s,
                             const struct replica_wish *wish) {
        if (!shard_class_is_default(s->class) || shard_class_is_default(wish->class))
                return true;
        for (unsigned i = 0; i < TRANSACTION_SLOTS; i++)
                if (metadata->transactions.homes[i] == s->number)
                        return false;
        return s->number != SHARD_FIRST;
}

/* Followers go first, so that the leader stays if it can. */
static void
separate_racks(const struct cluster *c, struct cluster_shard *s, const uint64_t *up, size_t n_up) {
        for (unsigned i = s->n_nodes; i-- > 0;) {
                struct cluster_shard rest = *s;
                uint64_t other;

                if (has_own_rack(c, s, s->nodes[i]))
                        continue;
                rest.nodes[i] = rest.nodes[--rest.n_nodes];
                other = plan_find_place(c, &rest, up, n_up);
                if (has_own_rack(c, &rest, other))
                        s->nodes[i] = other;
        }
}

void target_place(const struct cluster *c,
                  const struct cluster_shard *s,
                  const struct replica_wish *wish,
                  const uint64_t *up,
                  size_t n_up,
                  struct cluster_shard *ret) {
        const struct cluster_shard *first = cluster_shard(c, SHARD_FIRST) ?: s;
        bool is_up[SHARD_REPLICAS_MAX] = {};
        struct cluster_shard next = *s;

        next.class = wish->class;
        next.n_replicas = replica_wish_count(wish) ?: first->n_replicas;
        if (wish->n_nodes > 0) {
                next.n_nodes = wish->n_nodes;
                memcpy(next.nodes, wish->nodes, sizeof(next.nodes));
                *ret = next;
                return;
        }

        for (unsigned i = 0; i < s->n_nodes; i++)
                for (size_t k = 0; k < n_up; k++)
                        is_up[i] = is_up[i] || up[k] == s->nodes[i];
        plan_shrink(c, &next, is_up);
        (void) plan_placement(c, &next, up, n_up, /* time_ms= */ 0, ret);
        if (ret->class.is_rack_aware)
                separate_racks(c, ret, up, n_up);
}

struct split_order target_split_order(const struct cluster_shard *s,
                                      const struct replica_wish *wish,
                                      const uint64_t *ids,
                                      size_t n) {
        /* With a lower count, the end of the split could drop a replica that an assignment keeps. */
        return (struct split_order){
                .parent = s->number,
                .ids = ids,
                .n_ids = n,
                .has_class = !shard_class_is_default(wish->class) &&
                             (wish->n_nodes == 0 || wish->n_nodes > s->n_nodes),
                .class = wish->class,
        };
}

/* ---- From a request to targets ---- */

bool target_nodes_are_valid(const struct cluster *c,
                            const struct cluster_shard *s,
                            const uint64_t *nodes,
                            size_t n,
                            char ret_problem[static TARGET_PROBLEM_MAX]) {
        struct cluster_shard next = { .n_nodes = (unsigned) n };

        if (n == 0 || n > SHARD_REPLICAS_MAX) {
                (void) snprintf(ret_problem,
                                TARGET_PROBLEM_MAX,
                                "A partition must have 1 to %u replicas",
                                SHARD_REPLICAS_MAX);
                return false;
        }
        if (!assignment_nodes_are_valid(c, nodes, n, ret_problem))
                return false;
        memcpy(next.nodes, nodes, n * sizeof(nodes[0]));
        if (!s->class.is_rack_aware || has_distinct_racks(c, &next))
                return true;
        (void) snprintf(
                ret_problem,
                TARGET_PROBLEM_MAX,
                "The topic is rack-aware, so each replica needs a rack of its own. Choose other nodes, or run: drmqctl topics alter TOPIC --no-rack-aware");
        return false;
}

static enum drmq_error add_item(struct draft *d, struct item item) {
        const struct cluster_shard *s = cluster_shard(d->cluster, item.partition->shard);
        const unsigned n = replica_wish_count(&item.wish);

        if (item.kind == TARGET_PENDING && n > 0 && n < s->n_replicas && !d->request->may_lower)
                return REJECT(
                        d,
                        INVALID_ARGUMENT,
                        "Topic %s has %u replicas. Lowering that to %u deletes copies of its messages, and must be confirmed",
                        item.partition->topic->name,
                        s->n_replicas,
                        n);
        if (d->n_items == TARGET_PARTITIONS_MAX)
                return REJECT(d,
                              TOO_LARGE,
                              "One request can change at most %u partitions",
                              TARGET_PARTITIONS_MAX);
        if (!grow(d->items, d->n_allocated, d->n_items + 1))
                return REJECT(d, NO_MEMORY, "The node is out of memory");
        d->items[d->n_items++] = item;
        return DRMQ_ERROR_NONE;
}

static enum drmq_error
add_by_count(struct draft *d, const struct topic_partition *p, const struct cluster_shard *s) {
        const Drmq__Proto__ReplicasChangeRequest *q = d->request;
        const struct target *t = target_pending(d->metadata, p->id);
        struct shard_class k = t ? t->wish.class : s->class;
        char problem[CLASS_PROBLEM_MAX];

        k.n_replicas = q->replicas ?: k.n_replicas ?: s->n_replicas;
        k.is_rack_aware = q->sets_rack_rule ? q->is_rack_aware : k.is_rack_aware;
        if (!d->is_possible[class_index(k)] && !class_is_possible(d->cluster, k, problem))
                return REJECT(d,
                              UNPLACEABLE,
                              "Topic %s cannot have these replicas: %s",
                              p->topic->name,
                              problem);
        d->is_possible[class_index(k)] = true;

        /* A default shard that has the count, and is not going to grow, is as good as a new one. */
        if (!t && shard_class_is_default(s->class) && !k.is_rack_aware &&
            k.n_replicas == s->n_nodes && k.n_replicas >= PLAN_GROWN_REPLICAS)
                k = s->class;
        return add_item(d, (struct item){ p, TARGET_PENDING, { .class = k } });
}

static enum drmq_error add_by_nodes(struct draft *d,
                                    const struct topic_partition *p,
                                    const struct cluster_shard *s,
                                    const Drmq__Proto__PartitionReplicas *a) {
        const struct target *t = target_pending(d->metadata, p->id);
        struct replica_wish wish = { .class = s->class, .n_nodes = (unsigned) a->n_node_id };

        if (a->cancel)
                return t ? add_item(d, (struct item){ p, TARGET_UNDOING, t->previous })
                         : DRMQ_ERROR_NONE;
        if (!target_nodes_are_valid(d->cluster, s, a->node_id, a->n_node_id, d->problem))
                return DRMQ_ERROR_INVALID_ARGUMENT;
        if (wish.n_nodes != s->n_replicas)
                wish.class.n_replicas = wish.n_nodes;
        memcpy(wish.nodes, a->node_id, a->n_node_id * sizeof(wish.nodes[0]));
        return add_item(d, (struct item){ p, TARGET_PENDING, wish });
}

/* Adds the partition that @a names, or all of the topic if @a is NULL. */
static enum drmq_error
add_topic(struct draft *d, const char *name, const Drmq__Proto__PartitionReplicas *a) {
        const struct topic *t = state_topic(d->metadata, name);
        enum drmq_error code = DRMQ_ERROR_NONE;

        if (!t)
                return REJECT(d, UNKNOWN_TOPIC, "Topic \"%.249s\" does not exist", name);
        if (a && a->partition >= t->n_partitions)
                return REJECT(d,
                              UNKNOWN_PARTITION,
                              "Topic %s has no partition %" PRIu32,
                              name,
                              a->partition);
        for (uint32_t i = a ? a->partition : 0;
             code == DRMQ_ERROR_NONE && i < (a ? a->partition + 1 : t->n_partitions);
             i++) {
                const struct cluster_shard *s = cluster_shard(d->cluster, t->partitions[i]->shard);

                if (!s)
                        return REJECT(d,
                                      INVALID_ARGUMENT,
                                      "The shard of partition %" PRIu32 " of %s does not exist",
                                      i,
                                      name);
                code = a ? add_by_nodes(d, t->partitions[i], s, a)
                         : add_by_count(d, t->partitions[i], s);
        }
        return code;
}

static int item_compare(const void *a, const void *b) {
        const struct topic_partition *x = ((const struct item *) a)->partition,
                                     *y = ((const struct item *) b)->partition;

        return CMP(x->shard, y->shard) ?: CMP(x->id, y->id);
}

static void
write_item(struct draft *d, const struct cluster_shard *s, uint64_t id, const struct item *item) {
        const struct replica_wish now = wish_of_shard(s);
        const bool is_pending = target_pending(d->metadata, id);

        if (!is_pending && item->wish.n_nodes == 0 && target_is_met(d->cluster, s, &item->wish)) {
                if (target_find(d->metadata, id))
                        target_write(d->writer, d->cluster, id, TARGET_NONE, /* wish= */ NULL);
                return;
        }
        target_write(d->writer, d->cluster, id, item->kind, &item->wish);
        if (!is_pending)
                target_write(d->writer, d->cluster, id, TARGET_PREVIOUS, &now);
}

/* I2. @named has the item of each partition of @u that the request names, and gets those of the others. */
static enum drmq_error write_units(struct draft *d,
                                   const struct cluster_shard *s,
                                   const struct split_units *u,
                                   const struct item **named) {
        _cleanup_(mem_freep) const struct item **of_unit = new0(const struct item *, u->n + 1);

        if (!of_unit)
                return REJECT(d, NO_MEMORY, "The node is out of memory");
        for (size_t i = 0; i < u->n; i++)
                of_unit[u->unit[i]] = of_unit[u->unit[i]] ?: named[i];

        for (size_t i = 0; i < u->n; i++) {
                const struct topic_partition *p = state_topic_partition(d->metadata, u->ids[i]);
                const struct item *item = of_unit[u->unit[i]];
                const char *name = p->topic->name;

                if (!item)
                        continue;
                if (named[i] ? !replica_wish_equal(&named[i]->wish, &item->wish)
                             : !companion_origin(name) &&
                                       (target_pending(d->metadata, p->id) ||
                                        !target_is_met(d->cluster, s, &item->wish)))
                        return REJECT(d,
                                      INVALID_ARGUMENT,
                                      "Partition %" PRIu32
                                      " of %s must stay on one shard with partition %" PRIu32
                                      " of %s. Give both the same replicas in one request",
                                      item->partition->number,
                                      item->partition->topic->name,
                                      p->number,
                                      name);
                named[i] = item;
                write_item(d, s, p->id, item);
        }
        return DRMQ_ERROR_NONE;
}

/* Counts the splits that the shard needs, and checks that each is possible. @named is used up. */
static enum drmq_error check_splits(struct draft *d,
                                    const struct cluster_shard *s,
                                    const struct split_units *u,
                                    const struct item **named) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, u->n + 1);
        size_t n_left = u->n;

        if (!ids)
                return REJECT(d, NO_MEMORY, "The node is out of memory");
        for (size_t i = 0; i < u->n && d->n_children[s->number] < DATADIR_SHARDS_MAX; i++) {
                _cleanup_(byte_writer_done) struct byte_writer unused = {};
                const struct replica_wish *wish = named[i] ? &named[i]->wish : NULL;
                struct split_order order;
                enum drmq_error code;
                uint64_t child;
                size_t n = 0;

                if (!wish || target_is_met(d->cluster, s, wish))
                        continue;
                for (size_t k = i; k < u->n; k++)
                        if (named[k] && replica_wish_equal(&named[k]->wish, wish)) {
                                ids[n++] = u->ids[k];
                                named[k] = NULL;
                        }
                n_left -= n;
                if (n_left == 0 && target_may_change_shard(d->metadata, s, wish))
                        break;
                d->n_children[s->number]++;
                order = target_split_order(s, wish, ids, n);
                code = split_plan(d->metadata, &order, &unused, &child, d->problem);
                if (code != DRMQ_ERROR_NONE && code != DRMQ_ERROR_BUSY)
                        return code;
        }
        return DRMQ_ERROR_NONE;
}

/* @items are all those of one shard. */
static enum drmq_error plan_shard_items(struct draft *d, const struct item *items, size_t n) {
        const struct cluster_shard *s = cluster_shard(d->cluster, items->partition->shard);
        _cleanup_(split_units_done) struct split_units u = {};
        _cleanup_(mem_freep) const struct item **named = NULL;

        if (split_units_find(d->metadata, s->number, &u) >= 0)
                named = new0(const struct item *, u.n + 1);
        if (!named)
                return REJECT(d, NO_MEMORY, "The node is out of memory");
        for (size_t i = 0, k = 0; i < n; i++) {
                while (u.ids[k] != items[i].partition->id)
                        k++;
                if (named[k])
                        return REJECT(d,
                                      INVALID_ARGUMENT,
                                      "Topic %s is named twice",
                                      items[i].partition->topic->name);
                named[k] = items + i;
        }
        return write_units(d, s, &u, named) ?: check_splits(d, s, &u, named);
}

/* A new shard begins on the nodes of its parent. */
static enum drmq_error check_limits(struct draft *d) {
        uint64_t n_new = 0;
        bool fits;

        for (size_t i = 0; i < ELEMENTSOF(d->n_children); i++)
                n_new += d->n_children[i];
        fits = split_next_shard_number(d->cluster) + n_new <= SHARD_NUMBER_MAX + 1;
        MAP_FOREACH(&d->cluster->nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;
                uint64_t n = 0, n_added = 0;

                MAP_FOREACH(&d->cluster->shards, k) {
                        const struct cluster_shard *s =
                                CONTAINER_OF(k, struct cluster_shard, by_number);

                        n += cluster_shard_has(s, id);
                        n_added += cluster_shard_has(s, id) ? d->n_children[s->number] : 0;
                }
                fits = fits && (n_added == 0 || n + n_added < SPLIT_REPLICAS_MAX);
        }
        return fits ? DRMQ_ERROR_NONE
                    : REJECT(d,
                             TOO_MANY,
                             "The change needs %" PRIu64
                             " new shards, but is limited to %u shards on a node and %u in the cluster. Give more partitions the same replicas",
                             n_new,
                             SPLIT_REPLICAS_MAX,
                             SHARD_NUMBER_MAX);
}

static enum drmq_error plan_request(struct draft *d) {
        const Drmq__Proto__ReplicasChangeRequest *q = d->request;
        enum drmq_error code = DRMQ_ERROR_NONE;

        if (q->replicas > SHARD_REPLICAS_MAX)
                return REJECT(d,
                              INVALID_ARGUMENT,
                              "A topic must have 1 to %u replicas",
                              SHARD_REPLICAS_MAX);
        if (q->n_partition == 0 && (q->n_topic == 0 || (q->replicas == 0 && !q->sets_rack_rule)))
                return REJECT(d,
                              INVALID_ARGUMENT,
                              "Name a topic, and its number of replicas or its rack rule");
        for (size_t i = 0; code == DRMQ_ERROR_NONE && i < q->n_topic; i++)
                code = add_topic(d, q->topic[i], /* a= */ NULL);
        for (size_t i = 0; code == DRMQ_ERROR_NONE && i < q->n_partition; i++)
                code = add_topic(d, q->partition[i]->topic, q->partition[i]);
        if (code != DRMQ_ERROR_NONE || d->n_items == 0)
                return code;

        qsort(d->items, d->n_items, sizeof(d->items[0]), item_compare);
        for (size_t i = 0, end = 0; code == DRMQ_ERROR_NONE && i < d->n_items; i = end) {
                while (end < d->n_items &&
                       d->items[end].partition->shard == d->items[i].partition->shard)
                        end++;
                code = plan_shard_items(d, d->items + i, end - i);
        }
        return code ?: check_limits(d);
}

enum drmq_error target_plan_request(const struct state *metadata,
                                    const Drmq__Proto__ReplicasChangeRequest *q,
                                    struct byte_writer *w,
                                    char ret_problem[static TARGET_PROBLEM_MAX]) {
        struct draft d = {
                .metadata = metadata, .cluster = &metadata->cluster, .request = q, .writer = w
        };
        enum drmq_error code;

        d.problem = ret_problem;
        code = plan_request(&d);
        mem_free(d.items);
        return code;
}
