/* SPDX-License-Identifier: Apache-2.0 */
/* From what is wanted to the next step; invariants are those of plan.h. */
#include "drmqd/core/cluster/plan.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "log/datadir.h"

/* ---- Members of a group ---- */

static int find_voter(const struct raft_membership *m, const struct plan_node *n) {
        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == n->node_id &&
                    m->members[i].incarnation == n->incarnation)
                        return (int) i;
        return -1;
}

static bool is_among(const struct plan_node *nodes, unsigned n, const struct raft_member *m) {
        for (unsigned i = 0; i < n; i++)
                if (nodes[i].node_id == m->node_id && nodes[i].incarnation == m->incarnation)
                        return true;
        return false;
}

static void add(struct raft_membership *m, uint64_t node_id, uint64_t incarnation, unsigned flags) {
        unsigned at = m->n;

        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == node_id && m->members[i].incarnation == incarnation)
                        return;
        if (m->n == RAFT_MEMBERS_MAX)
                return;

        while (at > 0 && (m->members[at - 1].node_id > node_id ||
                          (m->members[at - 1].node_id == node_id &&
                           m->members[at - 1].incarnation > incarnation))) {
                m->members[at] = m->members[at - 1];
                at--;
        }
        m->members[at] = (struct raft_member){
                .node_id = node_id,
                .incarnation = incarnation,
                .flags = flags,
        };
        m->n++;
}

static unsigned flags_of(const struct raft_membership *m, const struct raft_member *k) {
        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == k->node_id &&
                    m->members[i].incarnation == k->incarnation)
                        return m->members[i].flags;
        return 0;
}

static bool have_same_voters(const struct raft_membership *a, const struct raft_membership *b) {
        for (unsigned i = 0; i < a->n; i++)
                if ((a->members[i].flags ^ flags_of(b, a->members + i)) & RAFT_VOTER)
                        return false;
        for (unsigned i = 0; i < b->n; i++)
                if ((b->members[i].flags ^ flags_of(a, b->members + i)) & RAFT_VOTER)
                        return false;
        return true;
}

/* I3 */
static bool can_go_on(const struct raft_membership *current,
                      const struct plan_status *status,
                      const struct plan_wanted *wanted,
                      const struct raft_membership *next) {
        const bool voters_change = !have_same_voters(current, next);
        bool has[RAFT_MEMBERS_MAX] = {};

        for (unsigned i = 0; i < next->n; i++)
                for (unsigned k = 0; k < current->n; k++)
                        if (current->members[k].node_id == next->members[i].node_id &&
                            current->members[k].incarnation == next->members[i].incarnation)
                                has[i] = status[k].is_active && !wanted->is_over[k] &&
                                         (!voters_change || status[k].is_caught_up);
        return membership_has_quorum(next, has);
}

enum plan_outcome plan_members(const struct raft_membership *current,
                               const struct plan_status *status,
                               const struct plan_wanted *wanted,
                               struct raft_membership *ret) {
        struct raft_membership next = {};
        unsigned n_pending = 0;

        assert(!membership_is_joint(current));

        if (wanted->n_voters == 0)
                return PLAN_SETTLED;

        for (unsigned i = 0; i < wanted->n_voters; i++) {
                const struct plan_node *n = wanted->voters + i;
                int at = n->incarnation > 0 ? find_voter(current, n) : -1;
                bool is_ready = at >= 0 && (current->members[at].flags & RAFT_VOTER ||
                                            (status[at].is_active && status[at].is_caught_up));

                n_pending += !is_ready;
                if (n->incarnation > 0) /* I1 */
                        add(&next,
                            n->node_id,
                            n->incarnation,
                            is_ready ? RAFT_VOTER : RAFT_LEARNER);
        }

        /* I2: those that are heard first, and last those that never will be. */
        for (unsigned round = 0, n_kept = 0; round < 3; round++)
                for (unsigned i = 0; i < current->n; i++) {
                        const struct raft_member *m = current->members + i;
                        const unsigned turn = wanted->is_over[i] ? 2 : !status[i].is_active;
                        bool has_come = false;

                        if (!(m->flags & RAFT_VOTER) || turn != round ||
                            is_among(wanted->voters, wanted->n_voters, m))
                                continue;
                        for (unsigned k = 0; k < next.n; k++)
                                has_come = has_come || (next.members[k].node_id == m->node_id &&
                                                        next.members[k].flags & RAFT_VOTER);
                        if (has_come || n_kept == n_pending)
                                continue;
                        add(&next, m->node_id, m->incarnation, RAFT_VOTER);
                        n_kept++;
                }

        for (unsigned i = 0; i < wanted->n_learners; i++)
                if (wanted->learners[i].incarnation > 0)
                        add(&next,
                            wanted->learners[i].node_id,
                            wanted->learners[i].incarnation,
                            RAFT_LEARNER);

        if (membership_is_same(current, &next))
                return n_pending > 0 ? PLAN_WAITS : PLAN_SETTLED;
        if (membership_check(&next) < 0 || !can_go_on(current, status, wanted, &next))
                return PLAN_WAITS;
        *ret = next;
        return PLAN_CHANGE;
}

/* The life of a node that is wanted: as the table has it; while a new one is expected, the one that
 * is a member, with one of @flags. */
static struct plan_node node_of(const struct cluster *c,
                                uint64_t id,
                                const struct raft_membership *current,
                                unsigned flags) {
        const struct cluster_node *n = cluster_node(c, id);
        struct plan_node node = { .node_id = id, .incarnation = n ? n->incarnation : 0 };

        for (unsigned i = 0; node.incarnation == 0 && i < current->n; i++)
                if (current->members[i].node_id == id && current->members[i].flags & flags)
                        node.incarnation = current->members[i].incarnation;
        return node;
}

static void
find_over(const struct cluster *c, const struct raft_membership *current, struct plan_wanted *ret) {
        for (unsigned i = 0; i < current->n; i++) {
                const struct cluster_node *n = cluster_node(c, current->members[i].node_id);

                ret->is_over[i] = n && n->incarnation > 0 &&
                                  n->incarnation != current->members[i].incarnation;
        }
}

static bool votes(const struct raft_membership *m, uint64_t node_id) {
        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == node_id && m->members[i].flags & RAFT_VOTER)
                        return true;
        return false;
}

static bool may_vote(const struct cluster_node *n) {
        return node_labels_have_role(&n->labels, NODE_ROLE_METADATA);
}

unsigned plan_voters(const struct cluster *c,
                     const struct raft_membership *current,
                     uint64_t ret[static SHARD_REPLICAS_MAX]) {
        unsigned n_voters = 0;

        /* Those that vote; then others, as far as there is room; draining ones last. The roles are
         * ignored if no node that has the metadata role is left. */
        for (unsigned round = 0; round < 6 && (round != 3 || n_voters == 0); round++)
                MAP_FOREACH(&c->nodes, i) {
                        const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                        bool is_voter = votes(current, n->id);
                        bool is_due = round % 3 == 0   ? n->state == NODE_ACTIVE && is_voter
                                      : round % 3 == 1 ? n->state == NODE_ACTIVE && !is_voter &&
                                                                 n->incarnation > 0
                                                       : n->state == NODE_DRAINING && is_voter;

                        if (is_due && (may_vote(n) || round >= 3) &&
                            n_voters < PLAN_METADATA_VOTERS_MAX)
                                ret[n_voters++] = n->id;
                }
        return n_voters;
}

void plan_metadata(const struct cluster *c,
                   const struct raft_membership *current,
                   struct plan_wanted *ret) {
        uint64_t voters[SHARD_REPLICAS_MAX];
        const unsigned n_voters = plan_voters(c, current, voters);

        plan_metadata_with(c, current, voters, n_voters, ret);
}

void plan_metadata_with(const struct cluster *c,
                        const struct raft_membership *current,
                        const uint64_t *voters,
                        unsigned n_voters,
                        struct plan_wanted *ret) {
        *ret = (struct plan_wanted){};
        find_over(c, current, ret);
        for (unsigned i = 0; i < n_voters; i++)
                ret->voters[ret->n_voters++] = node_of(c, voters[i], current, RAFT_VOTER);

        /* One that leaves learns to the end what is decided: it may lead other shards. */
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                const struct plan_node life = node_of(c, n->id, current, RAFT_VOTER | RAFT_LEARNER);
                bool is_voter = false;

                for (unsigned k = 0; k < ret->n_voters; k++)
                        is_voter = is_voter || ret->voters[k].node_id == n->id;
                if (!is_voter && n->state != NODE_REMOVED && life.incarnation > 0 &&
                    ret->n_learners < RAFT_MEMBERS_MAX)
                        ret->learners[ret->n_learners++] = life;
        }
}

void plan_shard(const struct cluster *c,
                const struct cluster_shard *s,
                const struct raft_membership *current,
                struct plan_wanted *ret) {
        *ret = (struct plan_wanted){};
        find_over(c, current, ret);
        for (unsigned i = 0; i < s->n_nodes; i++)
                ret->voters[ret->n_voters++] = node_of(c, s->nodes[i], current, RAFT_VOTER);
}

/* ---- Where replicas go ---- */

/* Of the shards that hold messages; or how many it is to lead. */
static unsigned count_replicas(const struct cluster *c, uint64_t node_id, bool leads) {
        unsigned n = 0;

        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number > 0)
                        n += leads ? s->n_nodes > 0 && s->nodes[0] == node_id
                                   : cluster_shard_has(s, node_id);
        }
        return n;
}

static bool is_one_of(uint64_t id, const uint64_t *ids, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (ids[i] == id)
                        return true;
        return false;
}

unsigned plan_rack_load(const struct cluster *c, const struct cluster_shard *s, uint64_t node_id) {
        const struct cluster_node *self = cluster_node(c, node_id);
        unsigned load = 0;

        for (unsigned i = 0; self && self->labels.rack[0] && i < s->n_nodes; i++) {
                const struct cluster_node *n = cluster_node(c, s->nodes[i]);

                load += n && n != self && n->state == NODE_ACTIVE &&
                        streq(n->labels.rack, self->labels.rack);
        }
        return load;
}

/* Lower is better. The fields are in the order of plan_find_place(). */
static uint64_t place_rank(const struct cluster *c,
                           const struct cluster_shard *s,
                           const struct cluster_node *n,
                           bool is_up,
                           unsigned n_replicas) {
        const uint64_t load = plan_rack_load(c, s, n->id);
        const uint64_t strict = s->class.is_rack_aware ? 2 * load + !n->labels.rack[0] : 0;

        return strict << 48 | (uint64_t) !is_up << 40 | load << 32 | n_replicas;
}

uint64_t plan_find_place(const struct cluster *c,
                         const struct cluster_shard *s,
                         const uint64_t *up,
                         size_t n_up) {
        uint64_t best_id = 0, best = UINT64_MAX;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                unsigned n_replicas;
                uint64_t rank;

                if (n->state != NODE_ACTIVE || n->incarnation == 0 || cluster_shard_has(s, n->id) ||
                    !node_labels_have_role(&n->labels, NODE_ROLE_DATA))
                        continue;
                n_replicas = count_replicas(c, n->id, /* leads= */ false);
                if (n_replicas + 1 >= DATADIR_SHARDS_MAX) /* and shard 0 */
                        continue;
                rank = place_rank(c, s, n, is_one_of(n->id, up, n_up), n_replicas);
                if (rank < best) {
                        best_id = n->id;
                        best = rank;
                }
        }
        return best_id;
}

/* Those who could begin it still (state/cluster/cluster.h, I3). */
static unsigned count_founders(const struct cluster *c, const struct cluster_shard *s) {
        unsigned n_left = 0;

        for (unsigned i = 0; i < s->n_founders; i++) {
                const struct cluster_node *n = cluster_node(c, s->founders[i].node_id);

                /* one that is to be replaced may come back until it is */
                n_left += n && n->state != NODE_REMOVED &&
                          (n->incarnation == 0 || n->incarnation == s->founders[i].incarnation);
        }
        return n_left;
}

bool plan_is_stillborn(const struct cluster *c, const struct cluster_shard *s) {
        const unsigned n_left = count_founders(c, s);

        return n_left > 0 && 2 * n_left <= s->n_founders;
}

static bool have_all_come(const struct cluster *c, const struct cluster_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct cluster_node *n = cluster_node(c, s->nodes[i]);

                if (!n || n->incarnation == 0)
                        return false;
        }
        return s->n_nodes > 0;
}

/* Of what birth, or a recovery, made of fewer nodes than others would have: nobody asked for less. */
static unsigned grown_replicas(const struct cluster *c, const struct cluster_shard *s) {
        unsigned n = 0;

        if (s->token != 0 || !cluster_shard_is_made(s))
                return s->n_replicas;
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                n += node->state == NODE_ACTIVE && node->incarnation != 0 &&
                     node_labels_have_role(&node->labels, NODE_ROLE_DATA);
        }
        return MAX(s->n_replicas, MIN(n, s->class.n_replicas ?: PLAN_GROWN_REPLICAS));
}

bool plan_placement(const struct cluster *c,
                    const struct cluster_shard *s,
                    const uint64_t *up,
                    size_t n_up,
                    int64_t time_ms,
                    struct cluster_shard *ret) {
        bool differs;

        *ret = *s;
        ret->n_replicas = grown_replicas(c, s);
        differs = ret->n_replicas != s->n_replicas;
        for (unsigned i = 0; i < ret->n_nodes;) {
                const struct cluster_node *n = cluster_node(c, ret->nodes[i]);
                bool must_go = !n || n->state == NODE_LEAVING || n->state == NODE_REMOVED;
                uint64_t other;

                if (!must_go && n->state != NODE_DRAINING) {
                        i++;
                        continue;
                }
                other = plan_find_place(c, ret, up, n_up);
                /* A drain is temporary, and is no reason to give up the rack rule. */
                if (!must_go && ret->class.is_rack_aware && plan_rack_load(c, ret, other) > 0)
                        other = 0;
                if (other > 0)
                        ret->nodes[i++] = other;
                else if (must_go && ret->n_nodes > 1) {
                        memmove(ret->nodes + i,
                                ret->nodes + i + 1,
                                (ret->n_nodes - i - 1) * sizeof(ret->nodes[0]));
                        ret->n_nodes--;
                } else {
                        i++;
                        continue;
                }
                differs = true;
        }

        while (ret->n_nodes < ret->n_replicas) {
                uint64_t other = plan_find_place(c, ret, up, n_up);

                if (other == 0)
                        break;
                ret->nodes[ret->n_nodes++] = other;
                differs = true;
        }

        if (!cluster_shard_is_made(ret) && count_founders(c, ret) == 0 && have_all_come(c, ret)) {
                cluster_shard_found(ret, c, time_ms);
                differs = true;
        }
        return differs;
}

/* How gladly a shard does without a node. */
static unsigned dispensability(const struct cluster *c, uint64_t node_id, bool is_up) {
        const struct cluster_node *n = cluster_node(c, node_id);
        const unsigned n_replicas = count_replicas(c, node_id, /* leads= */ false);

        assert(n_replicas <= SHARD_NUMBER_MAX);
        return (!is_up ? 2 : !n || n->state != NODE_ACTIVE) * (SHARD_NUMBER_MAX + 1) + n_replicas;
}

/* Among nodes that are equally available, those that share a rack go first. */
static uint64_t
shrink_rank(const struct cluster *c, const struct cluster_shard *s, unsigned i, unsigned due) {
        return (uint64_t) (due / (SHARD_NUMBER_MAX + 1)) << 40 |
               (uint64_t) plan_rack_load(c, s, s->nodes[i]) << 32 | due;
}

void plan_shrink(const struct cluster *c, struct cluster_shard *s, const bool *is_up) {
        unsigned due[SHARD_REPLICAS_MAX];

        for (unsigned i = 0; i < s->n_nodes; i++)
                due[i] = dispensability(c, s->nodes[i], is_up[i]);

        while (s->n_nodes > s->n_replicas) {
                unsigned goes = 0;

                for (unsigned i = 1; i < s->n_nodes; i++)
                        if (shrink_rank(c, s, i, due[i]) >= shrink_rank(c, s, goes, due[goes]))
                                goes = i;
                s->n_nodes--;
                for (unsigned i = goes; i < s->n_nodes; i++) {
                        s->nodes[i] = s->nodes[i + 1];
                        due[i] = due[i + 1];
                }
        }
}

/* @leader is 0 to choose one. */
static int new_shard(const struct cluster *c,
                     unsigned n_replicas,
                     struct shard_class k,
                     uint64_t leader,
                     const uint64_t *up,
                     size_t n_up,
                     int64_t time_ms,
                     struct cluster_shard *ret) {
        struct cluster_shard s = {
                .n_replicas = n_replicas, .class = k, .nodes = { leader }, .n_nodes = leader != 0
        };
        unsigned first = 0;

        assert(n_replicas > 0 && n_replicas <= SHARD_REPLICAS_MAX);

        s.number = split_next_shard_number(c);
        if (s.number > SHARD_NUMBER_MAX)
                return -EMFILE;

        while (s.n_nodes < n_replicas) {
                uint64_t id = plan_find_place(c, &s, up, n_up);

                if (id == 0)
                        return -ERANGE;
                s.nodes[s.n_nodes++] = id;
        }

        /* Who is to lead the fewest leads it. */
        for (unsigned i = 1; leader == 0 && i < s.n_nodes; i++)
                if (count_replicas(c, s.nodes[i], /* leads= */ true) <
                    count_replicas(c, s.nodes[first], /* leads= */ true))
                        first = i;
        leader = s.nodes[first];
        s.nodes[first] = s.nodes[0];
        s.nodes[0] = leader;
        cluster_shard_found(&s, c, time_ms);
        *ret = s;
        return 0;
}

int plan_new_shard(const struct cluster *c,
                   unsigned n_replicas,
                   const uint64_t *up,
                   size_t n_up,
                   int64_t time_ms,
                   struct cluster_shard *ret) {
        return new_shard(
                c, n_replicas, (struct shard_class){}, /* leader= */ 0, up, n_up, time_ms, ret);
}

static bool leads_class(const struct cluster *c, struct shard_class k, uint64_t node_id) {
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (shard_class_equal(s->class, k) && s->nodes[0] == node_id)
                        return true;
        }
        return false;
}

int plan_class_shard(const struct cluster *c,
                     struct shard_class k,
                     const uint64_t *up,
                     size_t n_up,
                     int64_t time_ms,
                     struct cluster_shard *ret) {
        const struct cluster_shard empty = { .class = k };
        const int r = new_shard(c, k.n_replicas, k, /* leader= */ 0, up, n_up, time_ms, ret);

        if (r < 0 || !leads_class(c, k, ret->nodes[0]))
                return r;
        /* Each node leads one shard of the class before any leads two. See plan_spread_begin_topic(). */
        for (size_t i = 0; i < n_up; i++)
                if (!leads_class(c, k, up[i]) && plan_find_place(c, &empty, up + i, 1) == up[i])
                        return new_shard(c, k.n_replicas, k, up[i], up, n_up, time_ms, ret);
        return 0;
}

/* ---- Where partitions go ---- */

struct spread_shard {
        uint64_t number;
        uint64_t n_partitions;
        struct shard_class class;
        uint64_t leader;
        bool is_down;
        bool is_leader_used; /* by the current topic */
};

struct plan_spread {
        size_t n;
        size_t n_allocated;
        struct spread_shard shards[] _counted_by_(n_allocated); /* ascending by number */
};

int plan_spread_new(const struct state *metadata, struct plan_spread **ret) {
        const struct cluster *c = &metadata->cluster;
        struct plan_spread *p;

        p = mem_alloc0(sizeof(*p) + (c->shards.n_nodes + 1) * sizeof(p->shards[0]));
        if (!p)
                return -ENOMEM;
        p->n_allocated = c->shards.n_nodes + 1;

        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number > 0 && cluster_shard_is_made(s))
                        p->shards[p->n++] = (struct spread_shard){ .number = s->number,
                                                                   .class = s->class,
                                                                   .leader = s->nodes[0] };
        }
        if (p->n == 0)
                p->shards[p->n++].number = SHARD_FIRST; /* of an older build */
        for (size_t i = 0; i < p->n && p->shards[i].number <= SHARD_NUMBER_MAX; i++)
                p->shards[i].n_partitions = metadata->n_shard_partitions[p->shards[i].number];

        *ret = p;
        return 0;
}

struct plan_spread *plan_spread_free(struct plan_spread *p) {
        return mem_free(p);
}

bool plan_spread_is_single(const struct plan_spread *p) {
        return p->n == 1 && p->shards[0].number == SHARD_FIRST;
}

void plan_spread_avoid(struct plan_spread *p, uint64_t number) {
        for (size_t k = 0; k < p->n; k++)
                p->shards[k].is_down = p->shards[k].is_down || p->shards[k].number == number;
}

bool plan_spread_has(const struct plan_spread *p, struct shard_class k) {
        for (size_t i = 0; i < p->n; i++)
                if (shard_class_equal(p->shards[i].class, k))
                        return true;
        return false;
}

uint64_t plan_spread_count(const struct plan_spread *p, struct shard_class k) {
        uint64_t n = 0;

        for (size_t i = 0; i < p->n; i++)
                if (shard_class_equal(p->shards[i].class, k))
                        n += p->shards[i].n_partitions;
        return n;
}

void plan_spread_begin_topic(struct plan_spread *p) {
        for (size_t i = 0; i < p->n; i++)
                p->shards[i].is_leader_used = false;
}

static int spread_rank_compare(const struct spread_shard *a, const struct spread_shard *b) {
        return CMP(a->is_down, b->is_down) ?: CMP(a->is_leader_used, b->is_leader_used) ?: CMP(a->n_partitions, b->n_partitions);
}

uint64_t plan_spread_next_of(struct plan_spread *p, struct shard_class k) {
        struct spread_shard *best = NULL;

        for (struct spread_shard *s = p->shards; s < p->shards + p->n; s++)
                if (shard_class_equal(s->class, k) && (!best || spread_rank_compare(s, best) < 0))
                        best = s;
        if (!best)
                return 0;
        for (size_t i = 0; !shard_class_is_default(k) && i < p->n; i++)
                p->shards[i].is_leader_used |= p->shards[i].leader == best->leader;
        best->n_partitions++;
        return best->number;
}

uint64_t plan_spread_next(struct plan_spread *p) {
        return plan_spread_next_of(p, (struct shard_class){}) ?: SHARD_FIRST;
}

uint64_t plan_shard_with(const struct topic *with, uint32_t number) {
        return with->partitions[number % with->n_partitions]->shard;
}
