/* SPDX-License-Identifier: Apache-2.0 */
/* The rules and invariants are those of balance.h. Each rule picks its best move, applies it to a copy of
 * the input, and repeats. */
#include "drmqd/core/cluster/balance.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/datadir.h"

/* A move leaves a tenth of the disk free, but need not leave more than this. */
#define HEADROOM_BYTES_MAX (UINT64_C(4) << 30)

/* Disk use is in parts per million. A disk is relieved if it is fuller than DISK_HIGH, DISK_GAP fuller than
 * another, and the shard takes at least DISK_SHARD of it. Rule 3 stops filling a disk at lower values, so
 * that it does not undo this. */
#define DISK_FULL UINT64_C(1000000)
#define DISK_HIGH (DISK_FULL * 60 / 100)
#define DISK_URGENT (DISK_FULL * 75 / 100)
#define DISK_GAP (DISK_FULL * 20 / 100)
#define DISK_SHARD (DISK_FULL / 1000)
#define FILL_HIGH (DISK_FULL * 50 / 100)
#define FILL_GAP (DISK_GAP / 2)
#define FILL_SHARD (DISK_SHARD / 2)

/* Leading an idle shard counts as this load, or as half of the mean load if that is more. */
#define IDLE_LOAD (UINT64_C(256) << 10)
/* All partitions together count as this many bytes per node, in addition to their messages. */
#define IDLE_BYTES (UINT64_C(4) << 20)

/* In thousandths of the mean. A node's size or weight is even within a band around the mean. A move for size
 * must leave its target below the source's former size by a margin for noise. */
#define SIZE_BAND 120
#define SIZE_MARGIN 50
#define WEIGHT_BAND 150
/* A cascade of leadership transfers must reduce the sum of the squared deviations by this, again for noise. */
#define CASCADE_GAIN (150 * 150)
#define CASCADE_LENGTH_MAX 5u
/* The search for cascades looks at no more shards than this in one plan. */
#define CASCADE_EFFORT 200000

struct tally {
        unsigned n_replicas;
        uint64_t n_bytes;
        uint64_t free_bytes;
        uint64_t size;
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
        struct balance_scale scale;
        uint64_t mean_size, mean_weight;
        int64_t effort; /* that is left */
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
                [BALANCE_OTHER] = "placement",     [BALANCE_SIZE] = "size",
                [BALANCE_REQUEST] = "requested",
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
                from->size -= balance_size(&p->scale, s);
                to->size += balance_size(&p->scale, s);
                to->n_replicas++;
                to->n_bytes += s->n_bytes;
                to->free_bytes -= MIN(to->free_bytes, s->n_bytes);
        }
        if (c->move.from == s->nodes[0]) {
                from->weight -= balance_weight(&p->scale, s);
                to->weight += balance_weight(&p->scale, s);
        }
        balance_apply(s, &c->move);
        p->moves[p->n_moves++] = c->move;
        return true;
}

bool balance_is_available(const struct balance_node *n) {
        return n->state == NODE_ACTIVE && n->health == BALANCE_UP && n->has_data_role;
}

/* I1. Every node also has a replica of shard 0. */
static bool can_take(const struct planner *p, const struct balance_shard *s, uint32_t node) {
        const struct balance_node *n = p->nodes + node;
        const struct tally *t = p->tallies + node;

        return balance_is_available(n) && !balance_is_wanted(s, node) &&
               t->n_replicas + 1 < DATADIR_SHARDS_MAX &&
               !balance_lacks_room(n, t->free_bytes, s->n_bytes);
}

bool balance_is_free(const struct balance_node *nodes, const struct balance_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (nodes[s->nodes[i]].health != BALANCE_UP)
                        return false;
        return s->has_leader && !s->is_assigned;
}

static bool is_healthy(const struct planner *p, const struct balance_shard *s) {
        return balance_is_free(p->nodes, s);
}

int balance_rack_change(const struct balance_node *nodes,
                        const struct balance_shard *s,
                        uint32_t from,
                        uint32_t to) {
        return (int) rack_mates(nodes, s->nodes, s->n_nodes, from, to) -
               (int) rack_mates(nodes, s->nodes, s->n_nodes, from, from);
}

static int rack_change(const struct planner *p, const struct balance_move *m) {
        return balance_rack_change(p->nodes, p->shards + m->shard, m->from, m->to);
}

/* The square of the distance from the band around @mean, in thousandths. */
static int64_t excess(uint64_t value, uint64_t mean, int64_t band) {
        const uint64_t distance = value > mean ? value - mean : mean - value;
        const int64_t n = (int64_t) MIN((unsigned __int128) distance * 1000 / (mean ?: 1),
                                        (unsigned __int128) 10000000) -
                          band;

        return n > 0 ? n * n : 0;
}

/* How much closer to the band two values get if @amount goes from the first to the second. */
static int64_t gain(uint64_t from, uint64_t to, uint64_t amount, uint64_t mean, int64_t band) {
        return excess(from, mean, band) + excess(to, mean, band) -
               excess(from - amount, mean, band) - excess(to + amount, mean, band);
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
                if (balance_is_available(p->nodes + i) && p->nodes[i].disk_bytes > 0)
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
                if (balance_is_available(p->nodes + i))
                        n = MIN(n, p->tallies[i].n_replicas);
        return n;
}

static int64_t size_gain(const struct planner *p, const struct balance_move *m, int64_t band) {
        return gain(p->tallies[m->from].size,
                    p->tallies[m->to].size,
                    balance_size(&p->scale, p->shards + m->shard),
                    p->mean_size,
                    band);
}

/* The narrower band keeps the move clear of the point at which even_sizes() would undo it. */
static bool spoils_sizes(const struct planner *p, const struct balance_move *m) {
        return size_gain(p, m, SIZE_BAND) < 0 || size_gain(p, m, SIZE_BAND * 2 / 3) < 0;
}

static int64_t weight_gain(const struct planner *p, const struct balance_move *m, int64_t band) {
        const struct balance_shard *s = p->shards + m->shard;

        if (m->from != s->nodes[0] || p->mean_size == 0)
                return 0;
        return gain(p->tallies[m->from].weight,
                    p->tallies[m->to].weight,
                    balance_weight(&p->scale, s),
                    p->mean_weight,
                    band);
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
                                    fills_above(p, &m, use_max) || spoils_sizes(p, &m) ||
                                    weight_gain(p, &m, WEIGHT_BAND) < 0 ||
                                    weight_gain(p, &m, WEIGHT_BAND / 2) < 0)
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

static bool even_sizes(struct planner *p) {
        struct balance_move m = { .reason = BALANCE_SIZE };
        const uint64_t use_max = lowest_disk_use(p) + FILL_GAP;
        uint64_t smallest = UINT64_MAX;
        struct choice c = {};

        for (size_t i = 0; i < p->n_nodes; i++)
                if (balance_is_available(p->nodes + i))
                        smallest = MIN(smallest, p->tallies[i].size);

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;
                const int64_t size = (int64_t) balance_size(&p->scale, s);
                const int64_t least_gap = size + (int64_t) (p->mean_size / 1000 * SIZE_MARGIN);

                if ((uint64_t) size <= p->mean_size / 100 || !is_healthy(p, s))
                        continue;
                for (unsigned k = s->is_pinned; k < s->n_nodes; k++) {
                        const int64_t from = (int64_t) p->tallies[s->nodes[k]].size;

                        m.from = s->nodes[k];
                        if (from - (int64_t) smallest <= least_gap)
                                continue;
                        for (m.to = 0; m.to < p->n_nodes; m.to++) {
                                const int64_t gap = from - (int64_t) p->tallies[m.to].size;

                                if (gap > least_gap && size_gain(p, &m, SIZE_BAND) > 0 &&
                                    can_take(p, s, m.to) && rack_change(p, &m) <= 0 &&
                                    !overfills(p, &m, FILL_GAP) && !fills_above(p, &m, use_max))
                                        consider(&c,
                                                 &m,
                                                 (struct cost){
                                                         { -gap, -size_gain(p, &m, 0), k == 0 } });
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
        const uint64_t use = disk_use(p, m->from);

        /* A very full disk is relieved even if the target ends up as the fuller of the two. */
        return is_nearly_full(p, m->from) ||
               (share_of_disk(p->nodes + m->from, p->shards[m->shard].n_bytes) >= DISK_SHARD &&
                use > disk_use(p, m->to) + DISK_GAP &&
                (use > DISK_URGENT ? !fills_above(p, m, use - FILL_GAP)
                                   : !overfills(p, m, /* gap= */ 0)));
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
        return balance_is_available(n) && (n->disk_bytes == 0 || n->free_bytes > n->reserve_bytes);
}

/* A leader that is briefly down keeps its shards, so that a restart does not reshuffle the others. */
static bool must_yield(const struct balance_node *n) {
        return n->health == BALANCE_DEAD || (n->health == BALANCE_UP && !balance_can_lead(n));
}

struct balance_scale balance_scale(const struct balance_input *in) {
        uint64_t load = 0, n = 0;

        for (size_t i = 0; i < in->n_shards; i++) {
                load += in->shards[i].load;
                n += in->shards[i].n_partitions ?: 1;
        }
        return (struct balance_scale){
                .partition_bytes = IDLE_BYTES * in->n_nodes / (n ?: 1) + 1,
                .partition_load = MAX(IDLE_LOAD * in->n_shards, load / 2) / (n ?: 1) ?: 1,
        };
}

static void weigh_leaders(struct planner *p, const struct balance_scale *scale) {
        for (size_t i = 0; i < p->n_nodes; i++)
                p->tallies[i].weight = 0;
        for (const struct balance_shard *s = p->shards; s < p->shards + p->n_shards; s++)
                if (s->n_nodes > 0)
                        p->tallies[s->nodes[0]].weight += balance_weight(scale, s);
}

/* A transfer must leave the new leader below the old leader's former weight, by a margin for noise: half
 * of the shard's idle weight and a tenth of the measured load. */
static bool even_leaders(struct planner *p, const uint64_t *loads) {
        struct balance_move m = { .reason = BALANCE_LOAD, .is_leadership = true };
        struct choice c = {};

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;
                const uint64_t idle = balance_weight(&p->scale, s) - s->load;
                bool is_forced;

                if (s->n_nodes == 0 || s->is_pinned || s->is_assigned || !s->has_leader)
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

/* No single transfer may help although several do: A passes a shard to B, and B passes another to C or to A. */
struct cascade {
        struct balance_move moves[CASCADE_LENGTH_MAX];
        unsigned n, n_max;
};

static void transfer(struct planner *p, size_t shard, uint32_t from, uint32_t to) {
        struct balance_shard *s = p->shards + shard;

        p->tallies[from].weight -= balance_weight(&p->scale, s);
        p->tallies[to].weight += balance_weight(&p->scale, s);
        balance_apply(s, &(struct balance_move){ .from = from, .to = to });
}

static int64_t weight_excess(const struct planner *p, uint32_t node, int64_t band) {
        return excess(p->tallies[node].weight, p->mean_weight, band);
}

static bool
may_cascade(const struct planner *p, const struct cascade *c, const struct balance_move *m) {
        const struct balance_shard *s = p->shards + m->shard;

        for (unsigned i = 0; i < c->n; i++)
                if (c->moves[i].shard == m->shard)
                        return false;
        return !s->is_pinned && is_healthy(p, s) && balance_can_lead(p->nodes + m->from) &&
               balance_can_lead(p->nodes + m->to);
}

/* The node of the cascade that is furthest from the mean. */
static uint32_t worst_of_cascade(const struct planner *p, const struct cascade *c) {
        uint32_t worst = c->moves[c->n - 1].to;

        for (unsigned i = 0; i < 2 * c->n; i++) {
                const uint32_t node = i % 2 == 0 ? c->moves[i / 2].from : c->moves[i / 2].to;

                if (weight_excess(p, node, 0) > weight_excess(p, worst, 0))
                        worst = node;
        }
        return worst;
}

/* Tries each transfer that takes @node towards the mean. @sum and @band_sum are the gains so far. On success, the
 * cascade stays applied. */
// NOLINTNEXTLINE(misc-no-recursion): at most CASCADE_LENGTH_MAX deep
static bool
extend_cascade(struct planner *p, struct cascade *c, uint32_t node, int64_t sum, int64_t band_sum) {
        const bool is_heavy = p->tallies[node].weight > p->mean_weight;

        p->effort -= (int64_t) p->n_shards;
        for (size_t i = 0; i < p->n_shards && p->effort > 0; i++)
                for (unsigned k = 1; k < p->shards[i].n_nodes; k++) {
                        const struct balance_shard *s = p->shards + i;
                        const struct balance_move m = { i,           s->nodes[0],
                                                        s->nodes[k], BALANCE_LOAD,
                                                        true,        true };
                        int64_t next, band_next;

                        if ((is_heavy ? m.from : m.to) != node || !may_cascade(p, c, &m))
                                continue;
                        next = sum + weight_gain(p, &m, 0);
                        band_next = band_sum + weight_gain(p, &m, WEIGHT_BAND);
                        transfer(p, i, m.from, m.to);
                        c->moves[c->n++] = m;
                        if ((next >= CASCADE_GAIN && band_next > 0) ||
                            (c->n < c->n_max &&
                             extend_cascade(p, c, worst_of_cascade(p, c), next, band_next)))
                                return true;
                        c->n--;
                        transfer(p, i, m.to, m.from);
                }
        return false;
}

static bool cascade_leaders(struct planner *p) {
        struct cascade c = {};

        for (c.n_max = 1; c.n_max <= CASCADE_LENGTH_MAX && p->n_moves + c.n_max <= p->n_moves_max;
             c.n_max++)
                for (uint32_t i = 0; i < p->n_nodes; i++)
                        if (weight_excess(p, i, WEIGHT_BAND) > 0 &&
                            extend_cascade(p, &c, i, 0, 0)) {
                                memcpy(p->moves + p->n_moves, c.moves, c.n * sizeof(c.moves[0]));
                                p->n_moves += c.n;
                                return true;
                        }
        return false;
}

/* The last resort, because it copies data: a small shard's leader moves to a node that has no replica of it. */
static bool copy_leader(struct planner *p) {
        struct balance_move m = { .reason = BALANCE_LOAD };
        const uint64_t use_max = lowest_disk_use(p) + FILL_GAP;
        struct choice c = {};

        for (m.shard = 0; m.shard < p->n_shards; m.shard++) {
                const struct balance_shard *s = p->shards + m.shard;

                m.from = s->nodes[0];
                if (s->n_nodes == 0 || s->is_pinned ||
                    p->tallies[m.from].weight <= p->mean_weight || !is_healthy(p, s))
                        continue;
                for (m.to = 0; m.to < p->n_nodes; m.to++)
                        if (weight_gain(p, &m, WEIGHT_BAND) > 0 &&
                            weight_gain(p, &m, 0) >= CASCADE_GAIN && !spoils_sizes(p, &m) &&
                            can_take(p, s, m.to) && rack_change(p, &m) <= 0 &&
                            !overfills(p, &m, FILL_GAP) && !fills_above(p, &m, use_max))
                                consider(&c,
                                         &m,
                                         (struct cost){ { (int64_t) s->n_bytes,
                                                          -weight_gain(p, &m, 0) } });
        }
        return take(p, &c);
}

static void find_means(struct planner *p) {
        uint64_t size = 0, weight = 0, n = 0;

        for (size_t i = 0; i < p->n_nodes; i++)
                if (balance_is_available(p->nodes + i)) {
                        size += p->tallies[i].size;
                        weight += p->tallies[i].weight;
                        n++;
                }
        p->mean_size = size / (n ?: 1);
        p->mean_weight = weight / (n ?: 1);
}

static int plan_leaders(struct planner *p) {
        _cleanup_(mem_freep) uint64_t *loads = new0(uint64_t, p->n_nodes + 1);

        if (!loads)
                return -ENOMEM;
        do {
                weigh_leaders(p, &(struct balance_scale){});
                for (size_t i = 0; i < p->n_nodes; i++)
                        loads[i] = p->tallies[i].weight;
                weigh_leaders(p, &p->scale);
        } while (even_leaders(p, loads));

        /* The mean size is 0 if there are no partitions, or if they have not been measured. */
        while (p->mean_size > 0 && (cascade_leaders(p) || copy_leader(p)))
                ;
        return 0;
}

/* Counts unfinished moves as done. */
static void tally_shard(struct planner *p, const struct balance_shard *s) {
        if (s->n_nodes > 0)
                p->tallies[s->nodes[0]].weight += balance_weight(&p->scale, s);
        for (unsigned k = 0; k < s->n_nodes; k++) {
                struct tally *t = p->tallies + s->nodes[k];

                t->n_replicas++;
                t->n_bytes += s->n_bytes;
                t->size += balance_size(&p->scale, s);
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
                .scale = balance_scale(in),
                .effort = CASCADE_EFFORT,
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
                find_means(&p);
                while (even_counts(&p) || even_sizes(&p) ||
                       (in->disks_are_current && even_disks(&p)))
                        ;
                if (!BUG(BALANCE_NO_LEADERS) && plan_leaders(&p) < 0)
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
