/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-moves.h"

#include <inttypes.h>
#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/splits.h"
#include "state/cluster/targets.h"
#include "tests/sim/world/image.h"

#define SHARDS_MAX 64u

/* The newest shard on which a partition was seen. A child has a higher number than its parent. */
struct place {
        uint64_t shard;
        uint64_t least_end, most_end; /* among the replicas of that shard */
        uint64_t term;                /* the highest in which it was served there */
};

struct sim_moves {
        struct sim_verdict *verdict;
        const struct sim_server *servers;
        unsigned n_servers;
        bool loses_end;
        struct place *places; /* by partition id */
        size_t n_places;
        uint64_t applied[SIM_SERVERS_MAX][SHARDS_MAX];
        uint64_t steps[SIM_SERVERS_MAX]; /* see hash_steps() */
        bool is_counted[SHARDS_MAX];
};

struct sim_moves *sim_moves_new(struct sim_verdict *verdict,
                                const struct sim_server *servers,
                                unsigned n_servers,
                                bool loses_end) {
        struct sim_moves *c = must(calloc(1, sizeof(*c)));

        c->verdict = verdict;
        c->servers = servers;
        c->n_servers = n_servers;
        c->loses_end = loses_end;
        return c;
}

struct sim_moves *sim_moves_free(struct sim_moves *c) {
        if (c)
                free(c->places);
        free(c);
        return NULL;
}

static struct place *place_of(struct sim_moves *c, uint64_t id) {
        if (id >= c->n_places) {
                const size_t n = 2 * id + 1;

                c->places = must(realloc(c->places, n * sizeof(*c->places)));
                memset(c->places + c->n_places, 0, (n - c->n_places) * sizeof(*c->places));
                c->n_places = n;
        }
        return c->places + id;
}

static void follow(struct sim_moves *c, const struct shard *s, const struct partition *p) {
        struct place *at = place_of(c, p->id);
        const uint64_t term = s->raft ? raft_term(s->raft) : 0;

        if (at->shard > 0 && s->number != at->shard)
                sim_checked(c->verdict, "moved");
        if (s->number > at->shard ? p->next_offset < at->most_end
                                  : s->number < at->shard && p->next_offset > at->least_end)
                sim_violation(c->verdict,
                              "moved",
                              "partition %" PRIu64 " ends at %" PRIu64 " on shard %" PRIu64
                              ", and at %" PRIu64 " to %" PRIu64 " on shard %" PRIu64,
                              p->id,
                              p->next_offset,
                              s->number,
                              at->least_end,
                              at->most_end,
                              at->shard);
        if (s->number > at->shard && s->raft && shard_is_writable(s) && term <= at->term)
                sim_violation(c->verdict,
                              "moved",
                              "partition %" PRIu64 " was served in term %" PRIu64
                              ", and on shard %" PRIu64 " in term %" PRIu64,
                              p->id,
                              at->term,
                              s->number,
                              term);

        if (s->number > at->shard)
                *at = (struct place){ .shard = s->number, .least_end = UINT64_MAX };
        if (s->number == at->shard) {
                at->least_end = MIN(at->least_end, p->next_offset);
                at->most_end = MAX(at->most_end, p->next_offset);
                at->term = shard_is_writable(s) ? MAX(at->term, term) : at->term;
        }
}

/* Returns a value that changes whenever a split takes a step on the node. */
static uint64_t hash_steps(const struct broker *b) {
        uint64_t sum = 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct state *s = b->shards[i]->state;

                sum = sum * 31 + s->moved.split_id * 2 + (s->moved.seed != NULL);
                MAP_FOREACH(&s->cluster.splits, n) {
                        const struct split *x = CONTAINER_OF(n, struct split, by_parent);

                        sum = sum * 31 + x->id * 4 + x->phase;
                }
        }
        return sum;
}

bool sim_moves_look(struct sim_moves *c, unsigned server) {
        const struct broker *b = c->servers[server].broker;
        const uint64_t before = c->steps[server];

        if (!b)
                return false;
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                assert(s->number < SHARDS_MAX);
                if (s->state->index == c->applied[server][s->number])
                        continue;
                c->applied[server][s->number] = s->state->index;
                if (s->state->moved.origin > 0 && !c->is_counted[s->number]) {
                        c->is_counted[s->number] = true;
                        sim_count(c->verdict->trace, SIM_COUNT_SHARDS_SPLIT);
                }
                MAP_FOREACH(&s->state->partitions, n) {
                        const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                        if (p->id != PARTITION_OUTCOMES && !c->loses_end)
                                follow(c, s, p);
                }
        }
        if (!c->servers[server].is_ready)
                return false;
        c->steps[server] = hash_steps(b);
        return c->steps[server] != before;
}

static bool has_pending_target(const struct state *s) {
        MAP_FOREACH(&s->targets, n)
                if (CONTAINER_OF(n, struct target, by_id)->kind != TARGET_HELD)
                        return true;
        return false;
}

bool sim_moves_are_done(const struct sim_moves *c) {
        for (unsigned k = 0; k < c->n_servers; k++) {
                const struct broker *b = c->servers[k].broker;

                for (size_t i = 0; b && i < b->n_shards; i++)
                        if (b->shards[i]->state->moved.seed ||
                            b->shards[i]->state->cluster.splits.n_nodes > 0 ||
                            has_pending_target(b->shards[i]->state))
                                return false;
        }
        return true;
}

static void judge_node(struct sim_moves *c, const struct broker *b) {
        MAP_FOREACH(&broker_metadata_state(b)->topic_partitions, n) {
                const struct topic_partition *p = CONTAINER_OF(n, struct topic_partition, by_id);

                sim_checked(c->verdict, "placed");
                for (size_t i = 0; i < b->n_shards; i++)
                        if (b->shards[i]->number != p->shard &&
                            state_partition(b->shards[i]->state, p->id))
                                sim_violation(c->verdict,
                                              "placed",
                                              "partition %" PRIu64 " belongs to shard %" PRIu64
                                              ", but shard %" PRIu64 " has it",
                                              p->id,
                                              p->shard,
                                              b->shards[i]->number);
        }
}

void sim_moves_judge(struct sim_moves *c) {
        for (unsigned k = 0; k < c->n_servers; k++)
                if (c->servers[k].is_ready)
                        judge_node(c, c->servers[k].broker);
}
