/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/ordered-targets.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "state/groups/ordered/assignor.h"

/* A member and a partition id. Used for subscriptions, with the topic's first partition, and for
 * changed targets. */
struct pair {
        uint64_t id;
        uint32_t member;
};

struct plan {
        const char **names; /* of the members, by index */
        struct pair *subscriptions, *changes;
        size_t n_subscriptions, n_changes;
        uint32_t *subscribers; /* parallel to subscriptions */
        struct assignor_topic *topics;
        struct assignor_partition *partitions;
        uint64_t *ids; /* parallel to partitions */
        size_t n_partitions, n_partitions_allocated, n_ids_allocated;
};

static void plan_done(struct plan *p) {
        mem_free(p->names);
        mem_free(p->subscriptions);
        mem_free(p->changes);
        mem_free(p->subscribers);
        mem_free(p->topics);
        mem_free(p->partitions);
        mem_free(p->ids);
}

static int by_id(const void *a, const void *b) {
        const struct pair *x = a, *y = b;

        return CMP(x->id, y->id) ?: CMP(x->member, y->member);
}

static int by_member(const void *a, const void *b) {
        const struct pair *x = a, *y = b;

        return CMP(x->member, y->member) ?: CMP(x->id, y->id);
}

static uint32_t target_index(const struct ordered_group *g, uint64_t id) {
        const struct ordered_partition *p = ordered_partition(g, id);

        return p && p->target ? p->target->index : ASSIGNOR_NOBODY;
}

static int
plan_subscriptions(struct plan *p, const struct state *s, const struct ordered_group *g) {
        size_t n = 1;

        MAP_FOREACH(&g->members, i)
                n += CONTAINER_OF(i, struct ordered_member, by_name)->n_topics;
        p->names = new0(const char *, g->members.n_nodes);
        p->subscriptions = new0(struct pair, n);
        p->subscribers = new0(uint32_t, n);
        p->topics = new0(struct assignor_topic, n);
        if (!p->names || !p->subscriptions || !p->subscribers || !p->topics)
                return -ENOMEM;

        ordered_number_members(g);
        MAP_FOREACH(&g->members, i) {
                const struct ordered_member *m = CONTAINER_OF(i, struct ordered_member, by_name);

                p->names[m->index] = m->name;
                for (size_t k = 0; k < m->n_topics; k++) {
                        const struct topic *t = state_topic(s, m->topics[k]);

                        if (t && t->n_partitions > 0)
                                p->subscriptions[p->n_subscriptions++] =
                                        (struct pair){ t->partitions[0]->id, m->index };
                }
        }
        qsort(p->subscriptions, p->n_subscriptions, sizeof(struct pair), by_id);
        return 0;
}

static int plan_partitions(struct plan *p, const struct state *s, const struct ordered_group *g) {
        struct assignor_topic *topic = p->topics;

        for (size_t i = 0; i < p->n_subscriptions; topic++) {
                const uint64_t first_id = p->subscriptions[i].id;
                const struct topic *t = state_topic_partition(s, first_id)->topic;
                const size_t n = p->n_partitions + t->n_partitions;

                topic->subscribers = p->subscribers + i;
                for (; i < p->n_subscriptions && p->subscriptions[i].id == first_id; i++)
                        topic->subscribers[topic->n_subscribers++] = p->subscriptions[i].member;

                if (!grow(p->partitions, p->n_partitions_allocated, n) ||
                    !grow(p->ids, p->n_ids_allocated, n))
                        return -ENOMEM;
                for (uint32_t k = 0; k < t->n_partitions; k++) {
                        const uint64_t id = t->partitions[k]->id;

                        p->ids[p->n_partitions] = id;
                        p->partitions[p->n_partitions++] =
                                (struct assignor_partition){ topic, target_index(g, id) };
                }
        }
        return 0;
}

static int id_compare(const void *key, const void *element) {
        return CMP(*(const uint64_t *) key, ((const struct pair *) element)->id);
}

static bool plan_has_topic(const struct plan *p, const struct topic *t) {
        return bsearch(&t->partitions[0]->id,
                       p->subscriptions,
                       p->n_subscriptions,
                       sizeof(struct pair),
                       id_compare);
}

static int plan_changes(struct plan *p, const struct state *s, const struct ordered_group *g) {
        p->changes = new0(struct pair, p->n_partitions + g->partitions.n_nodes + 1);
        if (!p->changes)
                return -ENOMEM;

        for (size_t i = 0; i < p->n_partitions; i++)
                if (p->partitions[i].member != target_index(g, p->ids[i]))
                        p->changes[p->n_changes++] =
                                (struct pair){ p->ids[i], p->partitions[i].member };
        MAP_FOREACH(&g->partitions, n) {
                const struct ordered_partition *op =
                        CONTAINER_OF(n, struct ordered_partition, by_id);
                const struct topic_partition *tp = state_topic_partition(s, op->id);

                if (!tp || (op->target && !plan_has_topic(p, tp->topic)))
                        p->changes[p->n_changes++] = (struct pair){ op->id, ASSIGNOR_NOBODY };
        }
        qsort(p->changes, p->n_changes, sizeof(struct pair), by_member);
        return 0;
}

int ordered_write_targets(const struct state *s,
                          const struct ordered_group *g,
                          bool by_range,
                          struct byte_writer *w) {
        _cleanup_(plan_done) struct plan p = {};
        int r;

        r = plan_subscriptions(&p, s, g);
        if (r >= 0)
                r = plan_partitions(&p, s, g);
        if (r >= 0 && by_range)
                assignor_run_range(p.partitions, p.n_partitions);
        else if (r >= 0)
                r = assignor_run(p.partitions, p.n_partitions, g->members.n_nodes);
        if (r >= 0)
                r = plan_changes(&p, s, g);
        if (r < 0)
                return r;

        for (size_t i = 0, end = 0; i < p.n_changes;) {
                const uint32_t member = p.changes[i].member;

                while (end < p.n_changes && p.changes[end].member == member)
                        end++;
                ordered_write_op(w,
                                 ORDERED_OP_TARGET,
                                 g->name,
                                 member == ASSIGNOR_NOBODY ? "" : p.names[member],
                                 end - i);
                for (; i < end; i++)
                        byte_writer_uleb(w, p.changes[i].id);
        }
        return 0;
}

uint64_t ordered_topics_hash(const struct state *s, const struct ordered_group *g) {
        uint64_t hash = 0;

        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                /* Ids are never reused, so a topic's last id identifies its set of partitions. */
                for (size_t i = 0; i < m->n_topics; i++) {
                        const struct topic *t = state_topic(s, m->topics[i]);

                        if (t && t->n_partitions > 0)
                                hash ^= t->partitions[t->n_partitions - 1]->id;
                        hash = (hash ^ hash >> 29) * UINT64_C(0x9e3779b97f4a7c15) + 1;
                }
        }
        return hash;
}
