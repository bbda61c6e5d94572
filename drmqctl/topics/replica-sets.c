/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/topics/replica-sets.h"

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/in-sync.h"
#include "drmqctl/gather.h"

/* The old and the new voters, while the membership changes. */
#define SET_MAX 16u

struct replica_set {
        uint64_t shard;
        uint64_t replicas[SET_MAX], in_sync[SET_MAX];
        size_t n_replicas, n_in_sync;
};

struct replica_sets {
        size_t n;
        struct replica_set sets[] _counted_by_(n);
};

static void take_shard(const struct drmq_shard_view *v, struct replica_set *set) {
        set->shard = v->shard;
        for (size_t i = 0; i < v->n_members && set->n_replicas < SET_MAX; i++) {
                if (member_is_replica(v->members + i))
                        set->replicas[set->n_replicas++] = v->members[i].node_id;
                if (member_is_in_sync(v->members + i))
                        set->in_sync[set->n_in_sync++] = v->members[i].node_id;
        }
        /* A node without a replica knows only the wanted placement. */
        for (size_t i = 0; v->n_members == 0 && i < MIN(v->n_nodes, (size_t) SET_MAX); i++)
                set->replicas[set->n_replicas++] = v->nodes[i];
}

int replica_sets_new(drmq_client *c, struct replica_sets **ret) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        struct replica_sets *s;
        int r;

        r = gathering_new(c, /* only_shard= */ NULL, &g);
        if (r < 0)
                return r;
        s = mem_alloc0(sizeof(*s) + g->n_shards * sizeof(s->sets[0]));
        if (!s)
                return log_oom();

        s->n = g->n_shards;
        for (size_t i = 0; i < s->n; i++)
                take_shard(g->shards[i].leader ?: g->shards[i].view, s->sets + i);
        *ret = s;
        return 0;
}

struct replica_sets *replica_sets_free(struct replica_sets *s) {
        return mem_free(s);
}

void replica_sets_output(const struct replica_sets *s, uint64_t shard, struct output *o) {
        for (const struct replica_set *set = s->sets; set < s->sets + s->n; set++)
                if (set->shard == shard) {
                        output_numbers(o, set->replicas, set->n_replicas);
                        output_numbers(o, set->in_sync, set->n_in_sync);
                        return;
                }
        output_none(o);
        output_none(o);
}
