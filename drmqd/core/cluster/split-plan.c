/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/split-plan.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/companions.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/cluster/plan.h"
#include "state/groups/settings/queues.h"

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* ---- Units ---- */

void split_units_done(struct split_units *u) {
        mem_free(u->ids);
        mem_free(u->unit);
        *u = (struct split_units){};
}

/* Returns u->n if the partition is not on the shard. */
static size_t position_of(const struct split_units *u, uint64_t id) {
        const uint64_t *found = bsearch(&id, u->ids, u->n, sizeof(id), id_compare);

        return found ? (size_t) (found - u->ids) : u->n;
}

static size_t find_unit(struct split_units *u, size_t i) {
        while (u->unit[i] != i)
                i = u->unit[i] = u->unit[u->unit[i]];
        return i;
}

/* Ties each partition of @from to the first one of @to on the shard, searching from its own number as dead letters
 * and results do. If @is_exact, only the first one that it tries counts. */
static void
tie(struct split_units *u, const struct topic *from, const struct topic *to, bool is_exact) {
        if (!from || !to || BUG(SPLIT_UNTIED))
                return;

        for (uint32_t i = 0; i < from->n_partitions; i++) {
                size_t a = position_of(u, from->partitions[i]->id), b = u->n;

                if (a == u->n)
                        continue;
                for (uint32_t k = 0; b == u->n && k < (is_exact ? 1 : to->n_partitions); k++)
                        b = position_of(u, to->partitions[(i + k) % to->n_partitions]->id);
                if (b == u->n)
                        continue;
                a = find_unit(u, a);
                b = find_unit(u, b);
                u->unit[MAX(a, b)] = MIN(a, b);
        }
}

static void tie_whole(struct split_units *u, const struct topic *t, const struct topic *with) {
        size_t first = u->n;

        for (uint32_t i = 0; !BUG(SPLIT_UNTIED) && i < t->n_partitions + with->n_partitions; i++) {
                const size_t at = position_of(u,
                                              i < t->n_partitions
                                                      ? t->partitions[i]->id
                                                      : with->partitions[i - t->n_partitions]->id);
                size_t unit;

                if (at == u->n)
                        continue;
                unit = find_unit(u, at);
                if (first < u->n)
                        u->unit[MAX(first, unit)] = MIN(first, unit);
                first = MIN(first, unit);
        }
}

int split_units_find(const struct state *metadata, uint64_t shard, struct split_units *ret) {
        const size_t n = shard <= SHARD_NUMBER_MAX ? metadata->n_shard_partitions[shard] : 0;
        struct split_units u = { .ids = new (uint64_t, n + 1), .unit = new (size_t, n + 1) };

        if (!u.ids || !u.unit) {
                split_units_done(&u);
                return -ENOMEM;
        }
        MAP_FOREACH(&metadata->topic_partitions, i) {
                const struct topic_partition *tp = CONTAINER_OF(i, struct topic_partition, by_id);

                if (tp->shard == shard && u.n < n) {
                        u.unit[u.n] = u.n;
                        u.ids[u.n++] = tp->id;
                }
        }

        MAP_FOREACH(&metadata->topics, i) {
                const struct topic *t = CONTAINER_OF(i, struct topic, by_name);
                const struct topic_partition *with =
                        state_topic_partition(metadata, t->with_id & ~TIE_WHOLE);
                const char *source = companion_origin(t->name);

                tie(&u, source ? state_topic(metadata, source) : NULL, t, /* is_exact= */ false);
                tie(&u, t, queue_dead_target(metadata, t), /* is_exact= */ false);
                tie(&u, t, with ? with->topic : NULL, /* is_exact= */ true);
                if (with && t->with_id & TIE_WHOLE)
                        tie_whole(&u, t, with->topic);
        }
        for (size_t i = 0; i < u.n; i++)
                u.unit[i] = find_unit(&u, i);
        *ret = u;
        return 0;
}

int split_close(const struct state *metadata,
                uint64_t shard,
                const uint64_t *ids,
                size_t n,
                uint64_t **ret,
                size_t *ret_n) {
        _cleanup_(split_units_done) struct split_units u = {};
        _cleanup_(mem_freep) bool *goes = NULL;

        if (split_units_find(metadata, shard, &u) < 0)
                return -ENOMEM;
        goes = new0(bool, u.n + 1);
        if (!goes)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++)
                if (position_of(&u, ids[i]) < u.n)
                        goes[u.unit[position_of(&u, ids[i])]] = true;

        *ret_n = 0;
        for (size_t i = 0; i < u.n; i++)
                if (goes[u.unit[i]])
                        u.ids[(*ret_n)++] = u.ids[i];
        *ret = TAKE_PTR(u.ids);
        return 0;
}

/* ---- Limits ---- */

_printf_(3, 4) static enum drmq_error
        reject(char *problem, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(problem, SPLIT_PROBLEM_MAX, format, ap);
        va_end(ap);
        return code;
}

unsigned split_count_replicas(const struct cluster *c, uint64_t node_id) {
        unsigned n = 1; /* shard 0 */

        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number > 0 && cluster_shard_has(s, node_id))
                        n += split_of_parent(c, s->number) ? 2 : 1;
        }
        return n;
}

static enum drmq_error check_parent(const struct cluster *c, uint64_t number, char *problem) {
        const struct cluster_shard *parent = number > 0 ? cluster_shard(c, number) : NULL;

        if (!parent)
                return reject(problem,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "There is no data shard %" PRIu64,
                              number);
        if (!cluster_shard_is_made(parent) || split_of_shard(c, number))
                return reject(problem,
                              DRMQ_ERROR_BUSY,
                              "Shard %" PRIu64 " is being created or split; try again later",
                              number);
        if (split_next_shard_number(c) > SHARD_NUMBER_MAX)
                return reject(problem,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of shards");
        for (unsigned i = 0; i < parent->n_nodes; i++)
                if (split_count_replicas(c, parent->nodes[i]) >= SPLIT_REPLICAS_MAX)
                        return reject(
                                problem,
                                DRMQ_ERROR_TOO_MANY,
                                "Node %" PRIu64
                                " has %u replicas, and keeps its other places for repairs. Add a node, and change many topics in one command",
                                parent->nodes[i],
                                SPLIT_REPLICAS_MAX);
        return DRMQ_ERROR_NONE;
}

static enum drmq_error
check_order(const struct state *metadata, const struct split_order *order, char *problem) {
        const struct shard_class k = order->class;

        if (order->n_ids == 0)
                return reject(problem,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A split needs at least one partition");
        for (size_t i = 0; i < order->n_ids; i++) {
                const struct topic_partition *tp = state_topic_partition(metadata, order->ids[i]);

                if (!tp || tp->shard != order->parent)
                        return reject(problem,
                                      DRMQ_ERROR_INVALID_ARGUMENT,
                                      "The partition with id %" PRIu64 " is not on shard %" PRIu64,
                                      order->ids[i],
                                      order->parent);
        }
        if (!order->has_class)
                return DRMQ_ERROR_NONE;
        if (k.n_replicas > SHARD_REPLICAS_MAX || (k.is_rack_aware && k.n_replicas == 0))
                return reject(problem,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A shard must have 1 to %u replicas",
                              SHARD_REPLICAS_MAX);
        return class_is_possible(&metadata->cluster, k, problem) ? DRMQ_ERROR_NONE
                                                                 : DRMQ_ERROR_INVALID_ARGUMENT;
}

enum drmq_error split_plan(const struct state *metadata,
                           const struct split_order *order,
                           struct byte_writer *w,
                           uint64_t *ret_child,
                           char ret_problem[static SPLIT_PROBLEM_MAX]) {
        const struct cluster *c = &metadata->cluster;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        enum drmq_error code;
        size_t n;

        code = check_parent(c, order->parent, ret_problem)
                       ?: check_order(metadata, order, ret_problem);
        if (code != DRMQ_ERROR_NONE)
                return code;
        if (split_close(metadata, order->parent, order->ids, order->n_ids, &ids, &n) < 0)
                return reject(ret_problem, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");

        *ret_child = split_next_shard_number(c);
        split_write_plan(w,
                         order->parent,
                         *ret_child,
                         order->has_class ? order->class : cluster_shard(c, order->parent)->class,
                         ids,
                         n);
        return DRMQ_ERROR_NONE;
}
