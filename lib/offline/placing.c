/* SPDX-License-Identifier: Apache-2.0 */
/* Decides where each partition is. The invariants are those of placing.h. */
#include "offline/placing.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "offline/rebuild.h"
#include "state/old-levels.h"

/* No split has this id, because the first entry of shard 0 plans none. */
#define SPLIT_ID_NONE 1u

struct plan {
        struct placing *placing;
        uint64_t numbers[SHARD_NUMBER_MAX]; /* of the data shards that are there, ascending */
        size_t n;
        bool is_added[SHARD_NUMBER_MAX + 1];
};

const struct seed *placing_needed_seed(const struct placing *p, uint64_t parent) {
        const struct seed *seed = p->states[parent] ? p->states[parent]->moved.seed : NULL;

        return seed && !(p->states[seed->child] && p->states[seed->child]->index > 0) ? seed : NULL;
}

/* I1. Returns 0 if no shard has the partition, or if shards have it that no split relates. */
static uint64_t find_holder(const struct plan *plan, uint64_t id) {
        const struct partition *best = NULL;
        uint64_t holder = 0;

        for (size_t i = 0; i < plan->n; i++) {
                const struct state *s = plan->placing->states[plan->numbers[i]];
                const struct partition *p = state_partition(s, id);

                if (p && best && s->moved.origin == 0)
                        return 0;
                if (p && (!best || p->next_offset >= best->next_offset)) {
                        best = p;
                        holder = plan->numbers[i];
                }
        }
        return holder;
}

static uint64_t find_place(struct plan *plan, const struct topic_partition *tp) {
        struct state *const *states = plan->placing->states;
        const uint64_t holder = find_holder(plan, tp->id);
        uint64_t last = tp->shard;

        while (states[last] && moved_to(states[last], tp->id) > last)
                last = moved_to(states[last], tp->id);
        if (holder == 0 || (holder > last && states[holder]->moved.origin == 0))
                return last; /* I3 */
        plan->placing->n_stale += holder < last;
        return holder;
}

static int apply(struct placing *p, uint64_t shard, struct byte_writer *w) {
        int r = byte_writer_result(w);

        if (r >= 0 && w->size > 0 && p->log)
                r = p->log(p, shard, w);
        return r < 0 ? r : rebuild_amend(p->states[shard], w);
}

/* The caller places all shards on its own node afterwards. */
static void add_child(struct plan *plan, uint64_t parent, uint64_t child, struct byte_writer *w) {
        const struct cluster *c = &plan->placing->states[0]->cluster;
        const struct cluster_shard *like = cluster_shard(c, parent) ?: cluster_shard(c, 0);
        const struct split *x = split_of_shard(c, child);
        struct cluster_shard added;

        if (cluster_shard(c, child) || plan->is_added[child] || !like)
                return;
        plan->is_added[child] = true;
        added = *like;
        added.number = child;
        added.n_founders = 0;
        added.class = x ? x->class : like->class;
        cluster_write_shard(w, &added);
        if (!shard_class_is_default(added.class))
                placement_write_class(w, child, added.class);
}

static void write_metadata(struct plan *plan, struct byte_writer *w) {
        const struct state *metadata = plan->placing->states[0];

        for (size_t i = 0; i < plan->n; i++) {
                const struct moved *m = &plan->placing->states[plan->numbers[i]]->moved;

                if (m->origin != 0)
                        add_child(plan, m->origin, plan->numbers[i], w);
                for (size_t k = 0; k < m->n_forwards; k++)
                        add_child(plan, plan->numbers[i], m->forwards[k].shard, w);
        }
        MAP_FOREACH(&metadata->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);
                const uint64_t shard = find_place(plan, tp);

                if (shard != tp->shard)
                        split_write_assign(w, tp->id, shard);
        }
        MAP_FOREACH(&metadata->cluster.splits, n)
                split_write_step(w, SPLIT_OP_END, CONTAINER_OF(n, struct split, by_parent)->parent);
        if (w->size > 0 && metadata->cluster.feature_level < FEATURE_LEVEL_SPLITS)
                cluster_write_feature_level(w, FEATURE_LEVEL_SPLITS);
}

/* Gives up the partitions that one other shard holds. Return: 1; 0 none are left; a negative errno. */
static int yield_next(struct plan *plan, uint64_t shard) {
        const struct state *s = plan->placing->states[shard];
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, s->partitions.n_nodes + 1);
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        uint64_t to = 0;
        size_t n = 0;

        if (!ids)
                return -ENOMEM;
        MAP_FOREACH(&s->partitions, i) {
                const uint64_t id = CONTAINER_OF(i, struct partition, by_id)->id;
                const uint64_t holder = id == PARTITION_OUTCOMES ? 0 : find_holder(plan, id);

                if (holder != 0 && holder != shard && (to == 0 || to == holder)) {
                        to = holder;
                        ids[n++] = id;
                }
        }
        if (n == 0 && !s->moved.seed && s->moved.split_id <= SPLIT_ID_NONE)
                return 0;
        moved_write_yield(&w, SPLIT_ID_NONE, shard, to, ids, n); /* I4 */
        return apply(plan->placing, shard, &w) ?: 1;
}

int placing_settle(struct placing *p) {
        _cleanup_(mem_freep) struct plan *plan = new0(struct plan, 1);
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        char text[200];
        int r;

        if (!plan)
                return -ENOMEM;
        plan->placing = p;
        for (uint64_t i = 1; i <= SHARD_NUMBER_MAX; i++)
                if (p->states[i])
                        plan->numbers[plan->n++] = i;

        write_metadata(plan, &w);
        r = apply(p, 0, &w);
        for (size_t i = 0; r >= 0 && i < plan->n; i += r == 0)
                r = yield_next(plan, plan->numbers[i]);
        if (r >= 0 && p->n_stale > 0 && p->warn) {
                (void) snprintf(
                        text,
                        sizeof(text),
                        "%" PRIu64
                        " partition(s) had moved to a shard that is missing. They are kept as they were before the move, and may lack newer messages",
                        p->n_stale);
                p->warn(text);
        }
        return r;
}
