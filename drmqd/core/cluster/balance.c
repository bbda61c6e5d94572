/* SPDX-License-Identifier: Apache-2.0 */
/* The rules and invariants are those of balance.h. Each rule picks its best move, applies it to a copy of
 * the input, and repeats. */
#include "drmqd/core/cluster/balance.h"

#include "base/alloc.h"
#include "log/datadir.h"

/* A move leaves a tenth of the disk free, but need not leave more than this. */
#define HEADROOM_BYTES_MAX (UINT64_C(4) << 30)

/* Disk use is in parts per million. A disk is relieved if it is fuller than DISK_HIGH, DISK_GAP fuller than
 * another, and the shard takes at least DISK_SHARD of it. Rule 3 stops filling a disk at lower values, so
 * that it does not undo this. */
#define DISK_FULL UINT64_C(1000000)
#define DISK_HIGH (DISK_FULL * 60 / 100)
#define DISK_GAP (DISK_FULL * 20 / 100)
#define DISK_SHARD (DISK_FULL / 1000)
#define FILL_HIGH (DISK_FULL * 50 / 100)
#define FILL_GAP (DISK_GAP / 2)
#define FILL_SHARD (DISK_SHARD / 2)

/* Leading an idle shard counts as this load, or as half of the mean load if that is more. */
#define IDLE_LOAD (UINT64_C(256) << 10)

struct tally {
        unsigned n_replicas;
        uint64_t n_bytes;
        uint64_t free_bytes;
        uint64_t weight; /* of the shards that it leads */
};

struct planner {
        const struct balance_node *nodes;
        size_t n_nodes;
        struct tally *tallies;
        struct balance_shard *shards;
        size_t n_shards;
        struct balance_move *moves;
        size_t n_moves, n_moves_max;
};

/* The best move found so far. Costs are compared in order, and the first of equal moves wins. */
struct choice {
        bool is_found;
        struct balance_move move;
        struct cost {
                int64_t of[4];
        } cost;
};

const char *balance_reason_name(enum balance_reason reason) {
        static const char *const names[_BALANCE_REASON_MAX] = {
                [BALANCE_DRAIN] = "drain",         [BALANCE_REMOVE] = "node-removal",
                [BALANCE_CANCEL] = "target-down",  [BALANCE_REPLACE] = "dead-node",
                [BALANCE_ROLE] = "role",           [BALANCE_RACK] = "rack",
                [BALANCE_COUNT] = "replica-count", [BALANCE_DISK] = "disk",
                [BALANCE_LOAD] = "load",           [BALANCE_RESTORE] = "missing-replica",
                [BALANCE_OTHER] = "placement",
        };

        return names[reason];
}

static bool is_among(const uint32_t *nodes, unsigned n, uint32_t node) {
        for (unsigned i = 0; i < n; i++)
                if (nodes[i] == node)
                        return true;
        return false;
}

bool balance_is_wanted(const struct balance_shard *s, uint32_t node) {
        return is_among(s->nodes, s->n_nodes, node);
}

static bool holds(const struct balance_shard *s, uint32_t node) {
        return is_among(s->holders, s->n_holders, node);
}

static bool is_unreachable(const struct balance_node *n) {
        return n->health == BALANCE_DOWN || n->health == BALANCE_DEAD;
}

bool balance_is_suspended(const struct balance_node *nodes, size_t n_nodes) {
        size_t n = 0, n_down = 0;

        for (size_t i = 0; i < n_nodes; i++)
                if (nodes[i].state == NODE_ACTIVE || nodes[i].state == NODE_DRAINING) {
                        n++;
                        n_down += is_unreachable(nodes + i);
                }
        return 3 * n_down > n;
}

uint64_t balance_headroom(const struct balance_node *n) {
        const uint64_t tenth = MIN(n->disk_bytes / 10, HEADROOM_BYTES_MAX);

        return MAX(tenth, 2 * n->reserve_bytes);
}

/* The number of nodes in @list, apart from @but, that are in the rack of @node. */
static unsigned rack_mates(const struct balance_node *nodes,
                           const uint32_t *list,
                           unsigned n,
                           uint32_t but,
                           uint32_t node) {
        unsigned n_mates = 0;

        for (unsigned i = 0; i < n; i++)
                n_mates += list[i] != but && nodes[list[i]].rack == nodes[node].rack;
        return n_mates;
}

unsigned balance_rack_pairs(const struct balance_node *nodes, const struct balance_shard *s) {
        unsigned n = 0;

        for (unsigned i = 0; i < s->n_nodes; i++)
                n += rack_mates(nodes, s->nodes, i, BALANCE_NONE, s->nodes[i]);
        return n;
}

void balance_apply(struct balance_shard *s, const struct balance_move *m) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (s->nodes[i] == m->from) {
                        s->nodes[i] = m->to;
                        s->is_pinned = s->is_pinned && i > 0;
                } else if (s->nodes[i] == m->to)
                        s->nodes[i] = m->from;
}

static bool is_cheaper(const struct cost *a, const struct cost *b) {
        for (size_t i = 0; i < ELEMENTSOF(a->of); i++)
                if (a->of[i] != b->of[i])
                        return a->of[i] < b->of[i];
        return false;
}

static void consider(struct choice *c, const struct balance_move *m, struct cost cost) {
        if (!c->is_found || is_cheaper(&cost, &c->cost))
                *c = (struct choice){ .is_found = true, .move = *m, .cost = cost };
}

/* Adds the chosen move to the plan. Returns whether there was one, and room for it. */
static bool take(struct planner *p, const struct choice *c) {
        struct balance_shard *s;
        struct tally *from, *to;

        if (!c->is_found || p->n_moves == p->n_moves_max)
                return false;

        s = p->shards + c->move.shard;
        from = p->tallies + c->move.from;
        to = p->tallies + c->move.to;
        if (!c->move.is_leadership) {
                from->n_replicas--;
                from->n_bytes -= s->n_bytes;
                from->free_bytes += s->n_bytes;
                to->n_replicas++;
                to->n_bytes += s->n_bytes;
                to->free_bytes -= MIN(to->free_bytes, s->n_bytes);
        }
        balance_apply(s, &c->move);
        p->moves[p->n_moves++] = c->move;
        return true;
}

static bool is_available(const struct balance_node *n) {
        return n->state == NODE_ACTIVE && n->health == BALANCE_UP && n->has_data_role;
}

/* I1. Every node also has a replica of shard 0. */
static bool can_take(const struct planner *p, const struct balance_shard *s, uint32_t node) {
        const struct balance_node *n = p->nodes + node;
        const struct tally *t = p->tallies + node;

        return is_available(n) && !balance_is_wanted(s, node) &&
               t->n_replicas + 1 < DATADIR_SHARDS_MAX &&
               (n->disk_bytes == 0 || t->free_bytes >= s->n_bytes + balance_headroom(n));
}

/* I2, I3 */
static bool is_healthy(const struct planner *p, const struct balance_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (p->nodes[s->nodes[i]].health != BALANCE_UP)
                        return false;
        return s->has_leader;
}

/* How the move would change balance_rack_pairs(). */
static int rack_change(const struct planner *p, const struct balance_move *m) {
        const struct balance_shard *s = p->shards + m->shard;

        return (int) rack_mates(p->nodes, s->nodes, s->n_nodes, m->from, m->to) -
               (int) rack_mates(p->nodes, s->nodes, s->n_nodes, m->from, m->from);
}

static int64_t count_change(const struct planner *p, const struct balance_move *m) {
        return (int64_t) p->tallies[m->to].n_replicas - (int64_t) p->tallies[m->from].n_replicas;
}

/* Rule 1 */

/* Whether the replica on @node must move, and why. */
static bool must_move(const struct planner *p,
                      const struct balance_shard *s,
                      uint32_t node,
                      enum balance_reason *ret) {
        const struct balance_node *n = p->nodes + node;

        if (n->state != NODE_ACTIVE)
                *ret = n->state == NODE_DRAINING ? BALANCE_DRAIN : BALANCE_REMOVE;
        else if (n->health == BALANCE_DEAD)
                *ret = BALANCE_REPLACE;
        else if (!n->has_data_role)
                *ret = BALANCE_ROLE;
        else if (n->health == BALANCE_DOWN && !holds(s, node))
                *ret = BALANCE_CANCEL;
        else
                return false;
        return true;
}

static void evacuate(struct planner *p, struct balance_move m) {
        const struct balance_shard *s = p->shards + m.shard;
        struct choice c = {};

        for (m.to = 0; m.to < p->n_nodes; m.to++)
                if (can_take(p, s, m.to) && (m.reason != BALANCE_CANCEL || holds(s, m.to)) &&
                    (m.reason != BALANCE_DRAIN || !s->is_rack_aware || rack_change(p, &m) <= 0))
                        consider(&c,
                                 &m,
                                 (struct cost){ { rack_change(p, &m),
                                                  !holds(s, m.to),
                                                  count_change(p, &m),
                                                  (int64_t) p->tallies[m.to].n_bytes } });
        (void) take(p, &c);
}

static void evacuate_all(struct planner *p, bool is_suspended) {
        for (size_t i = 0; i < p->n_shards; i++) {
                const struct balance_shard *s = p->shards + i;

                for (unsigned k = 0; s->has_leader && k < s->n_nodes; k++) {
                        struct balance_move m = { .shard = i, .from = s->nodes[k] };

                        if (must_move(p, s, m.from, &m.reason) &&
                            (!is_suspended || balance_is_requested(m.reason)))
                                evacuate(p, m);
                }
        }
}

/* Rule 2 */

static bool spread_racks(struct planner *p, size_t shard) {
        const struct balance_shard *s = p->shards + shard;
        struct balance_move m = { .shard = shard, .reason = BALANCE_RACK };
        struct choice c = {};

        if (!is_healthy(p, s) || balance_rack_pairs(p->nodes, s) == 0)
                return false;

        for (unsigned k = s->is_pinned; k < s->n_nodes; k++)
                for (m.from = s->nodes[k], m.to = 0; m.to < p->n_nodes; m.to++)
                        if (can_take(p, s, m.to) && rack_change(p, &m) < 0)
                                consider(&c,
                                         &m,
                                         (struct cost){ { rack_change(p, &m),
                                                          count_change(p, &m),
                                                          k == 0 } });
        return take(p, &c);
}

/* Rule 3 */

static uint64_t share_of_disk(const struct balance_node *n, uint64_t n_bytes) {
        return n->disk_bytes > 0 ? (uint64_t) ((unsigned __int128) MIN(n_bytes, n->disk_bytes) *
                                               DISK_FULL / n->disk_bytes)
                                 : 0;
}

static uint64_t disk_use(const struct planner *p, uint32_t node) {
        const struct balance_node *n = p->nodes + node;

        return n->disk_bytes > 0 ? DISK_FULL - share_of_disk(n, p->tallies[node].free_bytes) : 0;
}

/* Whether the target's disk would end up well filled, and its use above @limit. */
static bool fills_above(const struct planner *p, const struct balance_move *m, uint64_t limit) {
        const uint64_t added = share_of_disk(p->nodes + m->to, p->shards[m->shard].n_bytes);
        const uint64_t use = disk_use(p, m->to) + added;

        return added >= FILL_SHARD && use > FILL_HIGH && use > limit;
}

/* Whether the target's disk would end up well filled, and more than @gap fuller than the source's. */
static bool overfills(const struct planner *p, const struct balance_move *m, uint64_t gap) {
        const uint64_t freed = share_of_disk(p->nodes + m->from, p->shards[m->shard].n_bytes);
        const uint64_t limit = disk_use(p, m->from) + gap;

        return fills_above(p, m, limit - MIN(limit, freed));
}

static uint64_t lowest_disk_use(const struct planner *p) {
        uint64_t use = DISK_FULL;

        for (uint32_t i = 0; i < p->n_nodes; i++)
                if (is_available(p->nodes + i) && p->nodes[i].disk_bytes > 0)
                        use = MIN(use, disk_use(p, i));
        return use;
}

/* How far the shard's size is from the one that evens out the bytes together with the counts. */
static int64_t size_error(const struct planner *p, const struct balance_move *m) {
        const struct tally *from = p->tallies + m->from, *to = p->tallies + m->to;
        const int64_t ideal =
                ((int64_t) from->n_bytes - (int64_t) to->n_bytes) / -count_change(p, m);
        const int64_t error = (int64_t) p->shards[m->shard].n_bytes - ideal;

        return error < 0 ? -error : error;
}

static unsigned fewest_replicas(const struct planner *p) {
        unsigned n = DATADIR_SHARDS_MAX;

        for (size_t i = 0; i < p->n_nodes; i++)
                if (is_available(p->nodes + i))
                        n = MIN(n, p->tallies[i].n_replicas);
        return n;
}

/* A target is compared with the emptiest disk as well as with the source. Otherwise a replica that
 * even_disks() took off a disk could return to it by way of a third node. */
static bool even_counts(struct planner *p) {
        struct balance_move m = { .reason = BALANCE_COUNT };
        const uint64_t use_max = lowest_disk_use(p) + FILL_GAP;
        const int64_t fewest = fewest_replicas(p);
        int64_t change = -2; /* that a move must reach */
        struct choice c = {};

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;

                if (!is_healthy(p, s))
                        continue;
                for (unsigned k = s->is_pinned; k < s->n_nodes; k++) {
                        m.from = s->nodes[k];
                        if (fewest - p->tallies[m.from].n_replicas > change)
                                continue;
                        for (m.to = 0; m.to < p->n_nodes; m.to++) {
                                if (count_change(p, &m) > change || !can_take(p, s, m.to) ||
                                    rack_change(p, &m) > 0 || overfills(p, &m, FILL_GAP) ||
                                    fills_above(p, &m, use_max))
                                        continue;
                                change = count_change(p, &m);
                                /* A follower is preferred, because its move needs no new leader. */
                                consider(&c,
                                         &m,
                                         (struct cost){ { change, size_error(p, &m), k == 0 } });
                        }
                }
        }
        return take(p, &c);
}

static bool is_nearly_full(const struct planner *p, uint32_t node) {
        const struct balance_node *n = p->nodes + node;

        return n->disk_bytes > 0 && p->tallies[node].free_bytes < balance_headroom(n) / 2;
}

static bool relieves(const struct planner *p, const struct balance_move *m) {
        return is_nearly_full(p, m->from) ||
               (share_of_disk(p->nodes + m->from, p->shards[m->shard].n_bytes) >= DISK_SHARD &&
                disk_use(p, m->from) > disk_use(p, m->to) + DISK_GAP &&
                !overfills(p, m, /* gap= */ 0));
}

static bool even_disks(struct planner *p) {
        struct balance_move m = { .reason = BALANCE_DISK };
        struct choice c = {};

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;

                if (!is_healthy(p, s))
                        continue;
                for (unsigned k = s->is_pinned; k < s->n_nodes; k++) {
                        m.from = s->nodes[k];
                        if (disk_use(p, m.from) <= DISK_HIGH && !is_nearly_full(p, m.from))
                                continue;
                        for (m.to = 0; m.to < p->n_nodes; m.to++)
                                if (p->nodes[m.to].disk_bytes > 0 && can_take(p, s, m.to) &&
                                    rack_change(p, &m) <= 0 && relieves(p, &m))
                                        consider(&c,
                                                 &m,
                                                 (struct cost){ { -(int64_t) disk_use(p, m.from),
                                                                  (int64_t) disk_use(p, m.to),
                                                                  -(int64_t) s->n_bytes } });
                }
        }
        return take(p, &c);
}

/* Rule 4 */

bool balance_can_lead(const struct balance_node *n) {
        return is_available(n) && (n->disk_bytes == 0 || n->free_bytes > n->reserve_bytes);
}

/* A leader that is briefly down keeps its shards, so that a restart does not reshuffle the others. */
static bool must_yield(const struct balance_node *n) {
        return n->health == BALANCE_DEAD || (n->health == BALANCE_UP && !balance_can_lead(n));
}

static uint64_t idle_weight(const struct planner *p) {
        uint64_t sum = 0;

        for (size_t i = 0; i < p->n_shards; i++)
                sum += p->shards[i].load;
        return MAX(IDLE_LOAD, p->n_shards > 0 ? sum / p->n_shards / 2 : 0);
}

static void weigh_leaders(struct planner *p, uint64_t idle) {
        for (size_t i = 0; i < p->n_nodes; i++)
                p->tallies[i].weight = 0;
        for (const struct balance_shard *s = p->shards; s < p->shards + p->n_shards; s++)
                if (s->n_nodes > 0)
                        p->tallies[s->nodes[0]].weight += idle + s->load;
}

/* A transfer must leave the new leader below the old leader's former weight, by a margin for noise: half
 * an idle shard and a tenth of the measured load. */
static bool even_leaders(struct planner *p, uint64_t idle, const uint64_t *loads) {
        struct balance_move m = { .reason = BALANCE_LOAD, .is_leadership = true };
        struct choice c = {};

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;
                bool is_forced;

                if (s->n_nodes == 0 || s->is_pinned || !s->has_leader)
                        continue;
                m.from = s->nodes[0];
                is_forced = must_yield(p->nodes + m.from);
                if (!is_forced && !is_healthy(p, s))
                        continue;
                for (unsigned k = 1; k < s->n_nodes; k++) {
                        const uint64_t before = p->tallies[m.from].weight;
                        const uint64_t target = p->tallies[s->nodes[k]].weight;

                        m.to = s->nodes[k];
                        if (balance_can_lead(p->nodes + m.to) &&
                            (is_forced ||
                             target + idle + s->load + idle / 2 + loads[m.from] / 10 < before))
                                consider(&c,
                                         &m,
                                         (struct cost){ { !is_forced,
                                                          (int64_t) target - (int64_t) before,
                                                          -(int64_t) s->load } });
                }
        }
        return take(p, &c);
}

static int plan_leaders(struct planner *p) {
        _cleanup_(mem_freep) uint64_t *loads = new0(uint64_t, p->n_nodes + 1);
        const uint64_t idle = idle_weight(p);

        if (!loads)
                return -ENOMEM;
        do {
                weigh_leaders(p, /* idle= */ 0);
                for (size_t i = 0; i < p->n_nodes; i++)
                        loads[i] = p->tallies[i].weight;
                weigh_leaders(p, idle);
        } while (even_leaders(p, idle, loads));
        return 0;
}

/* Counts unfinished moves as done. */
static void tally_shard(struct planner *p, const struct balance_shard *s) {
        for (unsigned k = 0; k < s->n_nodes; k++) {
                struct tally *t = p->tallies + s->nodes[k];

                t->n_replicas++;
                t->n_bytes += s->n_bytes;
                if (!holds(s, s->nodes[k]))
                        t->free_bytes -= MIN(t->free_bytes, s->n_bytes);
        }
}

int balance_plan(const struct balance_input *in, struct balance_move **ret, size_t *ret_n) {
        const size_t n_urgent_max = in->n_shards * SHARD_REPLICAS_MAX;
        _cleanup_(mem_freep) struct tally *tallies = new0(struct tally, in->n_nodes + 1);
        _cleanup_(mem_freep) struct balance_shard *shards =
                new (struct balance_shard, in->n_shards + 1);
        _cleanup_(mem_freep) struct balance_move *moves =
                new (struct balance_move, n_urgent_max + BALANCE_MOVES_MAX);
        const bool is_suspended = balance_is_suspended(in->nodes, in->n_nodes);
        struct planner p = {
                .nodes = in->nodes,
                .n_nodes = in->n_nodes,
                .tallies = tallies,
                .shards = shards,
                .n_shards = in->n_shards,
                .moves = moves,
                .n_moves_max = n_urgent_max,
        };

        if (!tallies || !shards || !moves)
                return -ENOMEM;
        for (size_t i = 0; i < in->n_nodes; i++)
                tallies[i].free_bytes = in->nodes[i].free_bytes;
        for (size_t i = 0; i < in->n_shards; i++) {
                shards[i] = in->shards[i];
                tally_shard(&p, shards + i);
        }

        evacuate_all(&p, is_suspended);
        p.n_moves_max = p.n_moves + BALANCE_MOVES_MAX;
        if (!is_suspended) {
                for (size_t i = 0; i < p.n_shards; i++)
                        while (spread_racks(&p, i))
                                ;
                while (even_counts(&p) || (in->disks_are_current && even_disks(&p)))
                        ;
                if (plan_leaders(&p) < 0)
                        return -ENOMEM;
        }

        *ret_n = p.n_moves;
        *ret = TAKE_PTR(moves);
        return 0;
}

/* The voters of shard 0 */

static bool
survives_rack_loss(const struct balance_node *nodes, const uint32_t *voters, unsigned n) {
        for (unsigned i = 0; i < n; i++)
                if (2 * rack_mates(nodes, voters, n, BALANCE_NONE, voters[i]) >= n)
                        return false;
        return true;
}

/* A voter that is down keeps its place until it is dead. */
static bool is_good_voter(const struct balance_node *n, bool votes, bool may_swap) {
        if (n->state != NODE_ACTIVE || !n->has_metadata_role)
                return false;
        return votes ? n->health != BALANCE_DEAD || !may_swap : !is_unreachable(n);
}

unsigned balance_voters(const struct balance_node *nodes,
                        size_t n_nodes,
                        const struct balance_shard *current,
                        uint32_t leader,
                        bool may_swap,
                        uint32_t ret[static SHARD_REPLICAS_MAX]) {
        unsigned n;

        for (n = 0; n < current->n_nodes; n++) {
                struct balance_move m = {};
                struct choice c = {};

                for (m.to = 0; m.to < n_nodes; m.to++) {
                        const struct balance_node *x = nodes + m.to;
                        const bool is_good = is_good_voter(x, holds(current, m.to), may_swap);

                        if (!is_among(ret, n, m.to) &&
                            (balance_is_wanted(current, m.to) ||
                             (may_swap && is_good && x->health == BALANCE_UP)))
                                consider(&c,
                                         &m,
                                         (struct cost){ {
                                                 is_good ? 0 : 1 + is_unreachable(x),
                                                 rack_mates(nodes, ret, n, BALANCE_NONE, m.to),
                                                 m.to != leader,
                                                 !holds(current, m.to),
                                         } });
                }
                ret[n] = c.move.to; /* current->nodes alone are enough candidates */
        }

        /* A dead voter raises the majority, and never helps to reach it. */
        while (n > 3 && is_unreachable(nodes + ret[n - 1]) &&
               !is_good_voter(nodes + ret[n - 1], holds(current, ret[n - 1]), may_swap) &&
               (may_swap || !holds(current, ret[n - 1])))
                n--;
        for (unsigned k = n; k >= 3; k--)
                if (survives_rack_loss(nodes, ret, k))
                        return k;
        return n;
}
