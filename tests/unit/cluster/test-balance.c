/* SPDX-License-Identifier: Apache-2.0 */
/* The rules and invariants of drmqd/core/cluster/balance.h, on random clusters. */
#include "base/alloc.h"
#include "base/random.h"
#include "drmqd/core/cluster/balance.h"
#include "tests/lib/test.h"

#define NODES 130u
#define SHARDS 400u
#define SEEDS 400u
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

struct sample {
        struct random random;
        struct balance_node nodes[NODES];
        struct balance_shard shards[SHARDS];
        size_t n_nodes, n_shards;
        unsigned n_moves[_BALANCE_REASON_MAX], n_copies; /* of the last settle() */
};

static bool has(const uint32_t *nodes, unsigned n, uint32_t node) {
        for (unsigned i = 0; i < n; i++)
                if (nodes[i] == node)
                        return true;
        return false;
}

/* With @n_racks 0, each node is a rack of its own. */
static void add_nodes(struct sample *x, size_t n, uint32_t n_racks) {
        for (; n > 0; n--, x->n_nodes++)
                x->nodes[x->n_nodes] = (struct balance_node){
                        .id = x->n_nodes + 1,
                        .rack = (uint32_t) (n_racks > 0 ? x->n_nodes % n_racks : x->n_nodes),
                        .state = NODE_ACTIVE,
                        .has_data_role = true,
                        .has_metadata_role = true,
                        .disk_bytes = 1000 * GIB,
                        .free_bytes = 1000 * GIB,
                };
}

/* On random nodes. */
static void add_shards(struct sample *x, size_t n, unsigned n_replicas, uint64_t n_bytes) {
        for (; n > 0; n--) {
                struct balance_shard *s = x->shards + x->n_shards++;

                *s = (struct balance_shard){ .number = x->n_shards,
                                             .has_leader = true,
                                             .n_bytes = n_bytes };
                while (s->n_nodes < MIN(n_replicas, x->n_nodes)) {
                        const uint32_t node = (uint32_t) random_below(&x->random, x->n_nodes);

                        if (has(s->nodes, s->n_nodes, node))
                                continue;
                        s->nodes[s->n_nodes++] = s->holders[s->n_holders++] = node;
                        x->nodes[node].free_bytes -= MIN(x->nodes[node].free_bytes, n_bytes);
                }
        }
}

static struct sample *start(uint64_t seed, size_t n_nodes, uint32_t n_racks) {
        static struct sample x;

        x.n_nodes = x.n_shards = 0;
        random_init(&x.random, seed);
        add_nodes(&x, n_nodes, n_racks);
        return &x;
}

static unsigned count(const struct sample *x, uint32_t node, bool only_leaders) {
        unsigned n = 0;

        for (const struct balance_shard *s = x->shards; s < x->shards + x->n_shards; s++)
                n += has(s->nodes, only_leaders ? 1 : s->n_nodes, node);
        return n;
}

/* Checks I1 to I3 and I5, and carries the move out. */
static void carry_out(struct sample *x, const struct balance_move *m) {
        struct balance_node *from = x->nodes + m->from, *to = x->nodes + m->to;
        struct balance_shard *s = x->shards + m->shard;
        const unsigned n_pairs = balance_rack_pairs(x->nodes, s);

        ASSERT_TRUE(s->has_leader && has(s->nodes, s->n_nodes, m->from));
        ASSERT_EQ(has(s->nodes, s->n_nodes, m->to), m->is_leadership);
        ASSERT_TRUE(to->state == NODE_ACTIVE && to->health == BALANCE_UP && to->has_data_role);
        ASSERT_TRUE(!balance_is_suspended(x->nodes, x->n_nodes) || balance_is_requested(m->reason));
        if (m->reason >= BALANCE_RACK)
                ASSERT_FALSE(s->is_pinned && m->from == s->nodes[0]);
        for (unsigned i = 0; i < s->n_nodes && m->reason >= BALANCE_RACK && !m->is_leadership; i++)
                ASSERT_EQ(x->nodes[s->nodes[i]].health, BALANCE_UP);

        balance_apply(s, m);
        memcpy(s->holders, s->nodes, sizeof(s->holders));
        if (m->reason >= BALANCE_RACK)
                ASSERT_LE(balance_rack_pairs(x->nodes, s), n_pairs);
        x->n_moves[m->reason]++;
        if (m->is_leadership)
                return;
        ASSERT_GE(to->free_bytes, s->n_bytes + balance_headroom(to));
        to->free_bytes -= s->n_bytes;
        from->free_bytes += s->n_bytes;
        x->n_copies++;
}

/* I4. Carries out @n_at_once moves of each plan until there are none. Returns the number of moves. */
static unsigned settle_by(struct sample *x, size_t n_at_once) {
        const struct balance_input in = { x->nodes, x->n_nodes, x->shards, x->n_shards, true };
        unsigned n_all = 0;

        memset(x->n_moves, 0, sizeof(x->n_moves));
        x->n_copies = 0;
        for (;;) {
                _cleanup_(mem_freep) struct balance_move *moves = NULL;
                size_t n;

                ASSERT_OK(balance_plan(&in, &moves, &n));
                if (n == 0)
                        return n_all;
                for (size_t i = 0; i < MIN(n, n_at_once); i++, n_all++)
                        carry_out(x, moves + i);
                ASSERT_LE(n_all, x->n_shards * 20);
        }
}

static unsigned settle(struct sample *x) {
        return settle_by(x, SIZE_MAX);
}

/* Of the nodes that are in the same rack, or of all if @is_by_rack is false. */
static void assert_even(const struct sample *x, bool is_by_rack) {
        unsigned counts[NODES];

        for (uint32_t a = 0; a < x->n_nodes; a++)
                counts[a] = count(x, a, false);
        for (uint32_t a = 0; a < x->n_nodes; a++)
                for (uint32_t b = 0; b < x->n_nodes; b++)
                        if (!is_by_rack || x->nodes[a].rack == x->nodes[b].rack)
                                ASSERT_LE(counts[a], counts[b] + 1);
}

/* Two statements, because the order in which operands are evaluated depends on the compiler's options. */
static uint64_t random_magnitude(struct random *r, uint64_t limit, unsigned n_shifts) {
        const uint64_t value = random_below(r, limit);

        return value >> random_below(r, n_shifts);
}

TEST(any_cluster_reaches_a_fixed_point_by_permitted_moves) {
        unsigned n_seen[_BALANCE_REASON_MAX] = {};

        for (uint64_t seed = 1; seed <= 4 * SEEDS; seed++) {
                struct sample *x = start(seed, 1 + seed % 11, (uint32_t) (seed % 5));
                struct random *r = &x->random;

                for (struct balance_node *n = x->nodes; n < x->nodes + x->n_nodes; n++) {
                        if (random_chance(r, 1, 8))
                                n->state = random_between(r, NODE_DRAINING, NODE_LEAVING);
                        if (random_chance(r, 1, 6))
                                n->health = random_between(r, BALANCE_UNKNOWN, BALANCE_DEAD);
                        n->has_data_role = !random_chance(r, 1, 10);
                        n->free_bytes = n->disk_bytes = random_between(r, 100, 1000) * GIB;
                }
                for (uint64_t i = random_below(r, 25); i > 0; i--) {
                        struct balance_shard *s = x->shards + x->n_shards;
                        const uint64_t n_bytes = random_magnitude(r, 100 * GIB, 12);

                        add_shards(x, 1, (unsigned) random_between(r, 1, 5), n_bytes);
                        s->is_pinned = random_chance(r, 1, 8);
                        s->has_leader = !random_chance(r, 1, 12);
                        s->load = random_magnitude(r, 100 * MIB, 20);
                }
                (void) settle_by(x, seed % 2 ? SIZE_MAX : 1);
                for (size_t i = 0; i < ELEMENTSOF(n_seen); i++)
                        n_seen[i] += x->n_moves[i];
        }
        /* Moves for size need measured partitions; see test-spread.c. */
        for (unsigned i = 0; i <= BALANCE_LOAD; i++)
                ASSERT_EQ(n_seen[i] > 0, i != BALANCE_CANCEL && i != BALANCE_SIZE);
}

TEST(a_join_copies_as_few_replicas_as_possible) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
                struct sample *x = start(seed, 3 + seed % 5, 0);
                const size_t n_old = x->n_nodes;
                size_t n_larger, share, n_least = 0;

                add_shards(x, random_between(&x->random, 1, 30), 3, GIB);
                (void) settle(x);
                add_nodes(x, 1 + seed % 3, 0);

                /* The remainder of the division stays on old nodes that have more than their share. */
                share = 3 * x->n_shards / x->n_nodes;
                n_larger = 3 * x->n_shards % x->n_nodes;
                for (uint32_t i = 0; i < n_old; i++)
                        if (count(x, i, false) > share) {
                                n_least += count(x, i, false) - share - (n_larger > 0);
                                n_larger -= n_larger > 0;
                        }
                (void) settle_by(x, 2);
                assert_even(x, /* is_by_rack= */ false);
                ASSERT_EQ(x->n_copies, n_least);
        }
}

TEST(a_new_node_gets_its_share_of_the_bytes) {
        struct sample *x = start(1, 3, 0);

        add_shards(x, 16, 3, 0);
        add_shards(x, 8, 3, GIB);
        add_nodes(x, 1, 0);
        (void) settle(x);
        for (size_t i = 0; i < x->n_nodes; i++) {
                ASSERT_GE(x->nodes[i].disk_bytes - x->nodes[i].free_bytes, 5 * GIB);
                ASSERT_LE(x->nodes[i].disk_bytes - x->nodes[i].free_bytes, 7 * GIB);
        }
}

TEST(replicas_spread_over_the_racks_as_evenly_as_possible) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
                const uint32_t n_racks = 2 + seed % 3;
                struct sample *x = start(seed, 2 * n_racks + seed % 7, n_racks);

                add_shards(x, random_between(&x->random, 1, 30), 3, GIB);
                (void) settle(x);
                for (size_t i = 0; i < x->n_shards; i++)
                        ASSERT_EQ(balance_rack_pairs(x->nodes, x->shards + i), n_racks == 2);
                assert_even(x, /* is_by_rack= */ true);
        }
}

TEST(a_large_cluster_becomes_even) {
        struct sample *x = start(1, 128, 4);

        add_shards(x, SHARDS, 3, GIB);
        (void) settle(x);
        assert_even(x, /* is_by_rack= */ false);
        add_nodes(x, 2, 4);
        (void) settle(x);
        ASSERT_EQ(x->n_copies, 18);
}

TEST(a_node_that_must_hold_nothing_is_emptied_and_little_else_moves) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
                static const enum balance_reason reasons[] = {
                        BALANCE_DRAIN, BALANCE_REMOVE, BALANCE_REPLACE, BALANCE_ROLE
                };
                const enum balance_reason reason = reasons[seed % ELEMENTSOF(reasons)];
                struct sample *x = start(seed, 4 + seed % 5, 0);
                unsigned n_held;

                add_shards(x, 24, 3, GIB);
                (void) settle(x);
                n_held = count(x, 0, false);
                x->shards[0].is_pinned = true;
                x->nodes[0].has_data_role = reason != BALANCE_ROLE;
                x->nodes[0].health = reason == BALANCE_REPLACE ? BALANCE_DEAD : BALANCE_UP;
                if (balance_is_requested(reason))
                        x->nodes[0].state = reason == BALANCE_DRAIN ? NODE_DRAINING : NODE_LEAVING;
                (void) settle(x);
                ASSERT_EQ(count(x, 0, false), 0);
                ASSERT_EQ(x->n_moves[reason], n_held);
                ASSERT_LE(x->n_copies, n_held + 3);
        }
}

TEST(a_node_is_replaced_only_if_it_is_dead_and_that_is_safe) {
        struct sample *x = start(1, 6, 0);

        add_shards(x, 12, 3, GIB);
        (void) settle(x);
        x->nodes[0].health = BALANCE_DOWN;
        ASSERT_EQ(settle(x), 0);

        x->nodes[0].health = x->nodes[1].health = x->nodes[2].health = BALANCE_DEAD;
        ASSERT_EQ(settle(x), 0);

        x->nodes[2].health = BALANCE_UP;
        (void) settle(x);
        ASSERT_EQ(x->n_moves[BALANCE_REPLACE], 12);

        /* No other node can take the replicas, but the leaderships move. */
        x = start(1, 3, 0);
        add_shards(x, 12, 3, GIB);
        x->nodes[0].health = BALANCE_DEAD;
        (void) settle(x);
        ASSERT_EQ(x->n_copies, 0);
        ASSERT_EQ(count(x, 0, true), 0);
}

TEST(a_drain_keeps_a_rack_aware_shard_in_three_racks) {
        struct sample *x = start(1, 3, 3);

        add_shards(x, 2, 3, GIB);
        add_nodes(x, 1, 3);
        x->shards[0].is_rack_aware = true;
        x->nodes[1].state = NODE_DRAINING;
        (void) settle(x);
        ASSERT_TRUE(balance_is_wanted(x->shards, 1));
        ASSERT_FALSE(balance_is_wanted(x->shards + 1, 1));
}

TEST(a_move_to_a_node_that_went_down_is_cancelled) {
        struct sample *x = start(1, 3, 0);

        add_shards(x, 1, 3, GIB);
        add_nodes(x, 2, 0);
        x->shards[0].nodes[1] = 3;
        x->nodes[3].health = BALANCE_DOWN;
        ASSERT_EQ(settle(x), 1);
        ASSERT_EQ(x->n_moves[BALANCE_CANCEL], 1);
        ASSERT_EQ(count(x, 3, false) + count(x, 4, false), 0);
}

TEST(a_nearly_full_disk_gets_nothing_and_a_full_one_is_relieved) {
        struct sample *x = start(1, 3, 0);

        add_shards(x, 12, 3, GIB);
        (void) settle(x);
        add_nodes(x, 1, 0);
        x->nodes[3].free_bytes = 4 * GIB;
        ASSERT_EQ(settle(x), 0);

        x->nodes[3].free_bytes = 1000 * GIB;
        (void) settle(x);
        ASSERT_EQ(count(x, 3, false), 9);
        x->nodes[3].free_bytes = 0;
        (void) settle(x);
        ASSERT_GT(x->n_moves[BALANCE_DISK], 0);
        ASSERT_GE(x->nodes[3].free_bytes, 2 * GIB);
}

TEST(a_small_disk_holds_fewer_bytes) {
        struct sample *x = start(1, 5, 0);

        x->nodes[0].free_bytes = x->nodes[0].disk_bytes = 200 * GIB;
        add_shards(x, 25, 3, 10 * GIB);
        (void) settle(x);
        ASSERT_GE(x->nodes[0].free_bytes, 80 * GIB);
}

/* Node 0 is relieved by node 1, whose count is then evened out with node 2, which is almost as full as
 * node 0. Pinned shards make up the counts. */
TEST(a_replica_does_not_return_to_a_full_disk_by_way_of_a_third_node) {
        static const unsigned n_pinned[] = { 0, 3, 2 }, free_gib[] = { 300, 600, 350 };
        struct sample *x = start(1, 3, 0);

        add_shards(x, 1, 1, 2 * GIB);
        x->shards[0].nodes[0] = x->shards[0].holders[0] = 0;
        for (uint32_t node = 0; node < 3; node++) {
                for (unsigned i = 0; i < n_pinned[node]; i++) {
                        struct balance_shard *s = x->shards + x->n_shards;

                        add_shards(x, 1, 1, 0);
                        s->nodes[0] = s->holders[0] = node;
                        s->is_pinned = true;
                }
                x->nodes[node].free_bytes = free_gib[node] * GIB;
        }
        /* On a disk this large the shard is too small to matter. */
        x->nodes[2].disk_bytes *= 10;
        x->nodes[2].free_bytes *= 10;
        (void) settle(x);
        ASSERT_FALSE(balance_is_wanted(x->shards, 0));
}

TEST(leaders_are_evened_out_by_load_and_pins_stay) {
        struct sample *x = start(1, 3, 0);

        add_shards(x, 9, 3, GIB);
        (void) settle(x);
        for (uint32_t i = 0; i < 3; i++)
                ASSERT_EQ(count(x, i, true), 3);

        for (size_t i = 0; i < x->n_shards; i++) {
                x->shards[i].load = x->shards[i].nodes[0] == 0 ? 50 * MIB : 0;
                x->shards[i].is_pinned = x->shards[i].load > 0;
        }
        ASSERT_EQ(settle(x), 0);

        for (size_t i = 0; i < x->n_shards; i++)
                x->shards[i].is_pinned = false;
        (void) settle(x);
        ASSERT_EQ(x->n_copies, 0);
        for (uint32_t node = 0; node < 3; node++) {
                unsigned n_busy = 0;

                for (size_t i = 0; i < x->n_shards; i++)
                        n_busy += x->shards[i].load > 0 && x->shards[i].nodes[0] == node;
                ASSERT_EQ(n_busy, 1);
        }
}

TEST(noise_in_a_steady_load_moves_nothing) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
                struct sample *x = start(seed, 3 + seed % 5, 0);

                add_shards(x, 24, 3, GIB);
                for (size_t i = 0; i < x->n_shards; i++)
                        x->shards[i].load = 10 * MIB;
                (void) settle(x);
                for (unsigned round = 0; round < 20; round++) {
                        for (size_t i = 0; i < x->n_shards; i++) {
                                x->shards[i].load = random_between(&x->random, 95, 105) * MIB / 10;
                                x->shards[i].n_bytes += x->shards[i].load;
                        }
                        ASSERT_EQ(settle(x), 0);
                }
        }
}

/* Starts from the present voters, and fills up in order as plan_voters() does. Returns whether they
 * changed. */
static bool choose_voters(struct sample *x, struct balance_shard *s, bool may_swap) {
        uint32_t voters[SHARD_REPLICAS_MAX];
        bool has_changed;
        unsigned n;

        memcpy(s->nodes, s->holders, sizeof(s->nodes));
        s->n_nodes = s->n_holders;
        for (uint32_t i = 0; i < x->n_nodes && s->n_nodes < CLUSTER_METADATA_VOTERS_MAX; i++)
                if (x->nodes[i].has_metadata_role && !has(s->nodes, s->n_nodes, i))
                        s->nodes[s->n_nodes++] = i;

        n = balance_voters(x->nodes, x->n_nodes, s, /* leader= */ 0, may_swap, voters);
        has_changed = n != s->n_holders;
        for (unsigned i = 0; i < n; i++)
                has_changed = has_changed || !has(s->holders, s->n_holders, voters[i]);
        memcpy(s->holders, voters, n * sizeof(voters[0]));
        s->n_holders = n;
        return has_changed;
}

TEST(the_voters_of_shard_0_survive_the_loss_of_any_rack) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
                struct sample *x = start(seed, 3 + seed % 9, 3);
                struct balance_shard s = { .n_holders = 1 };

                for (size_t i = 3; i < x->n_nodes; i++) {
                        x->nodes[i].rack = (uint32_t) random_below(&x->random, 4);
                        x->nodes[i].has_metadata_role = random_chance(&x->random, 3, 4);
                }
                ASSERT_TRUE(choose_voters(x, &s, /* may_swap= */ true));
                ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ true));
                ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ false));
                ASSERT_TRUE(has(s.holders, s.n_holders, 0));
                for (uint32_t rack = 0; rack < 4; rack++) {
                        unsigned n_left = 0;

                        for (unsigned i = 0; i < s.n_holders; i++) {
                                ASSERT_TRUE(x->nodes[s.holders[i]].has_metadata_role);
                                n_left += x->nodes[s.holders[i]].rack != rack;
                        }
                        ASSERT_GT(2 * n_left, s.n_holders);
                }
        }
}

TEST(a_dead_voter_without_a_successor_is_dropped_until_it_returns) {
        struct sample *x = start(1, 4, 0);
        struct balance_shard s = { .n_holders = 4, .holders = { 0, 1, 2, 3 } };

        x->nodes[1].health = BALANCE_DEAD;
        ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ false));
        ASSERT_TRUE(choose_voters(x, &s, /* may_swap= */ true));
        ASSERT_TRUE(s.n_holders == 3 && !has(s.holders, s.n_holders, 1));

        /* A new leader of shard 0 may not regard it as dead yet. */
        x->nodes[1].health = BALANCE_DOWN;
        ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ true));
        x->nodes[1].health = BALANCE_UP;
        ASSERT_TRUE(choose_voters(x, &s, /* may_swap= */ true));
        ASSERT_EQ(s.n_holders, 4);
}

TEST(a_dead_voter_of_shard_0_is_replaced_by_a_metadata_node) {
        struct sample *x = start(1, 7, 0);
        struct balance_shard s = { .n_holders = 5, .holders = { 0, 1, 2, 3, 4 } };

        x->nodes[5].has_metadata_role = false;
        x->nodes[2].health = BALANCE_DOWN;
        ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ true));
        x->nodes[2].health = BALANCE_DEAD;
        ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ false));
        ASSERT_TRUE(choose_voters(x, &s, /* may_swap= */ true));
        ASSERT_TRUE(has(s.holders, s.n_holders, 6) && !has(s.holders, s.n_holders, 2));
        x->nodes[2].health = BALANCE_UP;
        ASSERT_FALSE(choose_voters(x, &s, /* may_swap= */ true));
}
