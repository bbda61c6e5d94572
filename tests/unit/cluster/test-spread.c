/* SPDX-License-Identifier: Apache-2.0 */
/* drmqd/core/cluster/spread.h together with balance.h, on clusters that grow. */
#include "base/alloc.h"
#include "base/random.h"
#include "drmqd/core/cluster/spread.h"
#include "tests/lib/test.h"

#define NODES 16u
#define SHARDS (2 * NODES)
#define PARTITIONS 240u
#define MIB (UINT64_C(1) << 20)

struct sample {
        struct random random;
        struct balance_node nodes[NODES];
        struct balance_shard shards[SHARDS];
        struct spread_unit units[SHARDS][PARTITIONS];
        struct spread_source sources[SHARDS];
        struct spread_note notes[SHARDS];
        struct balance_input in;
        uint32_t n_racks;
        uint64_t total_bytes, copied_bytes;
};

static void add_nodes(struct sample *x, size_t n) {
        for (; n > 0; n--, x->in.n_nodes++)
                x->nodes[x->in.n_nodes] = (struct balance_node){
                        .id = x->in.n_nodes + 1,
                        .rack = (uint32_t) x->in.n_nodes % x->n_racks,
                        .state = NODE_ACTIVE,
                        .has_data_role = true,
                };
}

/* Each partition differs from @n_bytes and @load by up to @noise percent. */
static struct sample *
start(uint64_t seed, size_t n, uint64_t n_bytes, uint64_t load, unsigned noise) {
        static struct sample x;

        x = (struct sample){ .n_racks = NODES, .in = { x.nodes, 0, x.shards, 1, true } };
        random_init(&x.random, seed);
        add_nodes(&x, 3);
        x.shards[0] =
                (struct balance_shard){ 1, 3, { 0, 1, 2 }, 3, { 0, 1, 2 }, .has_leader = true };
        x.sources[0].n_units = n;
        for (size_t i = 0; i < n; i++)
                x.units[0][i] = (struct spread_unit){
                        i + 1,
                        1,
                        n_bytes * (100 - noise + random_below(&x.random, 2 * noise + 1)) / 100,
                        load * (100 - noise + random_below(&x.random, 2 * noise + 1)) / 100,
                };
        return &x;
}

static void measure(struct sample *x) {
        x->total_bytes = 0;
        for (size_t i = 0; i < x->in.n_shards; i++) {
                struct balance_shard *s = x->shards + i;

                s->n_partitions = s->live_bytes = s->load = 0;
                for (size_t k = 0; k < x->sources[i].n_units; k++) {
                        s->n_partitions++;
                        s->live_bytes += x->units[i][k].live_bytes;
                        s->load += x->units[i][k].load;
                }
                s->n_bytes = s->live_bytes;
                x->total_bytes += s->n_bytes * s->n_nodes;
                x->sources[i].units = x->units[i];
                x->sources[i].has_room = x->in.n_shards < 2 * x->in.n_nodes;
        }
}

static void split(struct sample *x, const struct spread_step *step) {
        struct spread_source *parent = x->sources + step->shard,
                             *child = x->sources + x->in.n_shards;
        const size_t n = parent->n_units;
        bool leaves[PARTITIONS];

        ASSERT_TRUE(parent->has_room);
        ASSERT_GT(spread_divide(&x->in, parent, step, leaves), 0);
        parent->n_units = 0;
        for (size_t i = 0; i < n; i++)
                if (leaves[i])
                        x->units[x->in.n_shards][child->n_units++] = parent->units[i];
                else
                        x->units[step->shard][parent->n_units++] = parent->units[i];
        ASSERT_GT(parent->n_units, 0);
        x->shards[x->in.n_shards++] = x->shards[step->shard];
}

/* Like the balancer, it plans again after each step, and splits before it moves. Returns the number of steps. */
static unsigned settle(struct sample *x) {
        for (unsigned n_steps = 0;; n_steps++) {
                _cleanup_(mem_freep) struct balance_move *moves = NULL;
                struct spread_step step;
                size_t n;
                int r;

                ASSERT_LT(n_steps, 500);
                measure(x);
                ASSERT_OK(balance_plan(&x->in, &moves, &n));
                r = spread_plan(&x->in, x->sources, moves, n, &step, x->notes);
                ASSERT_OK(r);
                if (r > 0)
                        split(x, &step);
                else if (n == 0)
                        return n_steps;
                for (size_t i = 0; r == 0 && i < n &&
                                   (i == 0 || (moves[i - 1].is_cascaded && moves[i].is_cascaded));
                     i++) {
                        struct balance_shard *s = x->shards + moves[i].shard;

                        balance_apply(s, moves + i);
                        memcpy(s->holders, s->nodes, sizeof(s->holders));
                        x->copied_bytes += moves[i].is_leadership ? 0 : s->n_bytes;
                }
        }
}

/* The largest distance of a node from the mean, in percent: of the bytes, or of the partitions that it leads. */
static uint64_t unevenness(const struct sample *x, bool of_leaders) {
        uint64_t of[NODES] = {}, sum = 0, worst = 0;

        for (const struct balance_shard *s = x->shards; s < x->shards + x->in.n_shards; s++)
                for (unsigned k = 0; k < (of_leaders ? 1 : s->n_nodes); k++) {
                        of[s->nodes[k]] += of_leaders ? s->n_partitions : s->n_bytes;
                        sum += of_leaders ? s->n_partitions : s->n_bytes;
                }
        for (size_t i = 0; i < x->in.n_nodes; i++) {
                const uint64_t n = of[i] * x->in.n_nodes;

                worst = MAX(worst, (n > sum ? n - sum : sum - n) * 100 / (sum ?: 1));
        }
        return worst;
}

static const struct spread_note *only_note(const struct sample *x) {
        const struct spread_note *found = NULL;

        for (size_t i = 0; i < x->in.n_shards; i++)
                if (x->notes[i].obstacle != SPREAD_NO_OBSTACLE) {
                        ASSERT_NULL(found);
                        found = x->notes + i;
                }
        return found;
}

static void grow_to(struct sample *x, size_t n_nodes, size_t n_at_once) {
        uint64_t least = 0;

        (void) settle(x);
        while (x->in.n_nodes < n_nodes) {
                add_nodes(x, n_at_once);
                least += x->total_bytes * n_at_once / x->in.n_nodes;
                (void) settle(x);
        }
        ASSERT_LE(unevenness(x, /* of_leaders= */ false), 25);
        ASSERT_LE(unevenness(x, /* of_leaders= */ true), 25);
        ASSERT_LE(x->copied_bytes, least * 13 / 10);
}

TEST(three_nodes_become_six_at_once_or_one_at_a_time) {
        static const uint64_t sizes[] = { 1000, 4 * MIB, 200 * MIB }, loads[] = { 0, 20000, MIB };

        for (uint64_t seed = 0; seed < 72; seed++) {
                struct sample *x = start(seed, 24, sizes[seed % 3], loads[seed / 3 % 3], 5);

                x->n_racks = seed / 9 % 2 == 0 ? NODES : 3;
                grow_to(x, 6, seed / 18 % 2 == 0 ? 3 : 1);
        }
}

TEST(a_cluster_stays_even_while_it_grows_fivefold) {
        for (uint64_t seed = 0; seed < 4; seed++)
                grow_to(start(seed, PARTITIONS, 50 * MIB, seed % 2 * 50000, 30),
                        15,
                        1 + seed / 2 * 2);
}

TEST(a_shard_on_all_nodes_is_split_only_for_load) {
        struct sample *x = start(1, 24, 1000 * MIB, 5000, 5);

        ASSERT_EQ(settle(x), 0);
        ASSERT_NULL(only_note(x));

        x = start(1, 24, 1000, MIB, 5);
        x->sources[0].is_idle = true;
        ASSERT_EQ(settle(x), 0);
        ASSERT_NULL(only_note(x));
        x->sources[0].is_idle = false;
        (void) settle(x);
        ASSERT_EQ(x->in.n_shards, 3);
        ASSERT_EQ(unevenness(x, /* of_leaders= */ true), 0);
        ASSERT_EQ(x->copied_bytes, 0);
}

TEST(a_partition_that_is_too_large_or_too_busy_is_named) {
        for (unsigned is_busy = 0; is_busy < 2; is_busy++) {
                struct sample *x = start(1, 24, MIB, 1000, 5);

                *(is_busy ? &x->units[0][7].load : &x->units[0][7].live_bytes) = 1000 * MIB;
                add_nodes(x, 3);
                (void) settle(x);
                ASSERT_NOT_NULL(only_note(x));
                ASSERT_EQ(only_note(x)->obstacle, is_busy ? SPREAD_TOO_BUSY : SPREAD_TOO_LARGE);
                ASSERT_EQ(only_note(x)->unit->id, 8);
        }
}

TEST(a_class_without_room_is_named_and_assigned_nodes_are_kept) {
        struct sample *x = start(1, 24, 100 * MIB, 0, 5);
        struct spread_step step;

        add_nodes(x, 3);
        measure(x);
        x->sources[0].has_room = false;
        ASSERT_EQ(spread_plan(&x->in, x->sources, NULL, 0, &step, x->notes), 0);
        ASSERT_EQ(x->notes[0].obstacle, SPREAD_NO_ROOM);

        x->shards[0].is_assigned = true;
        ASSERT_EQ(settle(x), 0);
}

/* The partitions differ by orders of magnitude, and the measurements then waver by 2%. */
TEST(any_cluster_comes_to_rest_and_noise_does_not_keep_it_moving) {
        for (uint64_t seed = 0; seed < 100; seed++) {
                struct sample *x = start(seed, 1 + seed % 60, MIB, 10000, 90);
                struct spread_unit measured[PARTITIONS];
                unsigned n_restless = 0;

                x->shards[0].n_nodes = x->shards[0].n_holders = 1 + seed % 3;
                x->n_racks = seed % 4 == 0 ? 3 : NODES;
                for (size_t i = 0; i < x->sources[0].n_units; i++) {
                        x->units[0][i].live_bytes <<= random_below(&x->random, 10);
                        x->units[0][i].load <<= random_below(&x->random, 10);
                        measured[i] = x->units[0][i];
                }
                add_nodes(x, random_below(&x->random, 6));
                (void) settle(x);

                for (unsigned round = 0; round < 20; round++) {
                        for (size_t i = 0; i < x->in.n_shards; i++)
                                for (struct spread_unit *u = x->units[i];
                                     u < x->units[i] + x->sources[i].n_units;
                                     u++) {
                                        u->live_bytes = measured[u->id - 1].live_bytes *
                                                        (98 + random_below(&x->random, 5)) / 100;
                                        u->load = measured[u->id - 1].load *
                                                  (98 + random_below(&x->random, 5)) / 100;
                                }
                        n_restless += settle(x) > 0;
                }
                ASSERT_LE(n_restless, 4);
        }
}
