/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-balance.h"

#include <inttypes.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

#define SHARDS_MAX 64u

struct measured {
        uint64_t number;
        uint32_t nodes; /* one bit for each server that has a replica */
        unsigned leader;
        bool is_pinned;
        uint64_t n_partitions;
        /* The balancer remembers a partition's peak, which lies between these two. */
        uint64_t live_bytes, appended_bytes;
};

struct survey {
        struct measured shards[SHARDS_MAX];
        size_t n_shards;
        unsigned n_replicas[SIM_SERVERS_MAX];
        uint64_t weights[SIM_SERVERS_MAX];
};

static bool is_on(const struct measured *m, unsigned server) {
        return m->nodes & (1u << server);
}

static uint64_t weight_of(const struct measured *m) {
        return m->n_partitions ?: 1;
}

/* Returns false if the shard has no leader. */
static bool measure(struct survey *v,
                    const struct sim_server *servers,
                    unsigned n_servers,
                    const struct state *metadata,
                    const struct cluster_shard *shard) {
        struct measured *m = v->shards + v->n_shards++;
        const struct state *state = NULL;

        assert(v->n_shards <= SHARDS_MAX);
        *m = (struct measured){ .number = shard->number, .is_pinned = shard->is_pinned };
        for (unsigned i = 0; i < n_servers; i++) {
                const struct shard *s = broker_find_shard(servers[i].broker, shard->number);

                m->nodes |= (uint32_t) (s != NULL) << i;
                v->n_replicas[i] += s != NULL;
                if (s && shard_is_writable(s)) {
                        m->leader = i;
                        state = s->state;
                }
        }
        if (!state)
                return false;

        MAP_FOREACH(&metadata->topic_partitions, n) {
                const struct topic_partition *t = CONTAINER_OF(n, struct topic_partition, by_id);
                const struct partition *p = state_partition(state, t->id);

                m->n_partitions += t->shard == shard->number;
                m->live_bytes += p ? partition_live_bytes(state, p) : 0;
                m->appended_bytes += p ? p->n_bytes : 0;
        }
        v->weights[m->leader] += weight_of(m);
        return true;
}

/* Whether @to would be no larger with the replica than @from is now, both in partitions and in bytes. */
static bool
keeps_sizes(const struct survey *v, const struct measured *moved, unsigned from, unsigned to) {
        int64_t n_partitions = 0, n_bytes = 0;

        for (const struct measured *m = v->shards; m < v->shards + v->n_shards; m++) {
                if (m == moved || is_on(m, from) == is_on(m, to))
                        continue;
                n_partitions += (is_on(m, from) ? 1 : -1) * (int64_t) m->n_partitions;
                n_bytes += is_on(m, from) ? (int64_t) m->live_bytes : -(int64_t) m->appended_bytes;
        }
        return moved->n_partitions == 0 || (n_partitions >= 0 && n_bytes >= 0);
}

static bool
replicas_are_even(const struct survey *v, unsigned from, unsigned to, struct sim_verdict *verdict) {
        const bool is_uneven = v->n_replicas[from] > v->n_replicas[to] + 1;

        for (const struct measured *m = v->shards; is_uneven && m < v->shards + v->n_shards; m++) {
                if (!is_on(m, from) || is_on(m, to) || m->leader == from ||
                    !keeps_sizes(v, m, from, to))
                        continue;
                if (verdict)
                        sim_violation(verdict,
                                      "replicas-even",
                                      "shard %" PRIu64
                                      " stays on node %u with %u replicas, although node %u has %u",
                                      m->number,
                                      from + 1,
                                      v->n_replicas[from],
                                      to + 1,
                                      v->n_replicas[to]);
                return false;
        }
        if (verdict && v->n_replicas[from] >= v->n_replicas[to])
                sim_checked_if(verdict, "replicas-even", !is_uneven);
        return true;
}

static bool
leaders_are_even(const struct survey *v, unsigned from, unsigned to, struct sim_verdict *verdict) {
        for (const struct measured *m = v->shards; m < v->shards + v->n_shards; m++) {
                if (m->leader != from || !is_on(m, to) || m->is_pinned)
                        continue;
                if (verdict)
                        sim_checked(verdict, "leaders-even");
                if (v->weights[to] + 2 * weight_of(m) > v->weights[from])
                        continue;
                if (verdict)
                        sim_violation(verdict,
                                      "leaders-even",
                                      "node %u leads %" PRIu64
                                      " partitions and keeps shard %" PRIu64
                                      ", although node %u leads %" PRIu64,
                                      from + 1,
                                      v->weights[from],
                                      m->number,
                                      to + 1,
                                      v->weights[to]);
                return false;
        }
        return true;
}

bool sim_balance_judge(const struct sim_server *servers,
                       unsigned n_servers,
                       const struct state *metadata,
                       struct sim_verdict *verdict) {
        struct survey v = {};

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && !measure(&v, servers, n_servers, metadata, s))
                        return false;
        }
        for (unsigned from = 0; from < n_servers; from++)
                for (unsigned to = 0; to < n_servers; to++)
                        if (from != to && (!replicas_are_even(&v, from, to, verdict) ||
                                           !leaders_are_even(&v, from, to, verdict)))
                                return false;
        return true;
}
