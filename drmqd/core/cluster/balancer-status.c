/* SPDX-License-Identifier: Apache-2.0 */
/* The balancer's plan for clients and for the metrics. */
#include "base/alloc.h"
#include "drmqd/core/cluster/balancer-internal.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/node/route.h"

/* A response with the memory that it points to. */
struct status {
        Drmq__Proto__BalanceResponse m;
        Drmq__Proto__BalanceNode *nodes;
        Drmq__Proto__BalanceMove *moves;
};

static void status_done(struct status *s) {
        mem_free(s->nodes);
        mem_free(s->moves);
        mem_free((void *) s->m.node);
        mem_free((void *) s->m.move);
        mem_free(s->m.pinned_shard);
        mem_free(s->m.crowded_shard);
        mem_free(s->m.degraded_shard);
}

static const char *node_state(const struct balance_node *n) {
        if (n->health == BALANCE_DEAD)
                return "dead";
        if (n->health == BALANCE_DOWN)
                return "down";
        return node_state_name(n->state);
}

static void add_nodes(struct status *s, struct balancer *x) {
        const struct shard *metadata = broker_metadata(x->broker);
        const struct raft_membership *voters = raft_membership(metadata->raft);
        const struct balancer_plan *p = &x->plan;

        for (size_t i = 0; i < p->n_nodes; i++) {
                const struct balance_node *n = p->nodes + i;
                const struct cluster_node *c = cluster_node(&metadata->state->cluster, n->id);
                const struct raft_member *member = membership_find(voters, n->id, c->incarnation);
                const struct node_record *record = node_record_get(x, n->id);
                Drmq__Proto__BalanceNode *m = s->m.node[s->m.n_node++] = s->nodes + i;

                drmq__proto__balance_node__init(m);
                m->node_id = n->id;
                m->rack = (char *) c->labels.rack;
                m->roles = (char *) node_roles_name(c->labels.only_role);
                m->state = (char *) node_state(n);
                m->is_metadata_voter = member && member->flags & RAFT_VOTER;
                m->disk_bytes = n->disk_bytes;
                m->free_bytes = n->free_bytes;
                m->is_nearly_full = n->disk_bytes > 0 && n->free_bytes < balance_headroom(n);
                m->down_usec = record->is_up ? 0 : io_now(x->broker->io) - record->silent_usec;
        }
}

static bool is_degraded(const struct balancer_plan *p, const struct balance_shard *s) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (p->nodes[s->nodes[i]].health >= BALANCE_DOWN)
                        return true;
        return false;
}

/* A node's figures count the replicas that vote now, so they change as the moves finish. */
static void add_shards(struct status *s, struct balancer *x) {
        const struct balancer_plan *p = &x->plan;

        for (const struct balance_shard *k = p->shards; k < p->shards + p->n_shards; k++) {
                const uint64_t leader = k->has_leader ? shard_record_get(x, k->number)->leader : 0;
                const uint32_t *nodes = k->has_leader ? k->holders : k->nodes;

                for (unsigned i = 0; i < (k->has_leader ? k->n_holders : k->n_nodes); i++) {
                        Drmq__Proto__BalanceNode *m = s->nodes + nodes[i];

                        m->n_replicas++;
                        m->n_bytes += k->n_bytes;
                        m->n_leaders += m->node_id == leader;
                        m->load += m->node_id == leader ? k->load : 0;
                }
                if (k->is_pinned)
                        s->m.pinned_shard[s->m.n_pinned_shard++] = k->number;
                if (balance_rack_pairs(p->nodes, k) > 0)
                        s->m.crowded_shard[s->m.n_crowded_shard++] = k->number;
                if (is_degraded(p, k))
                        s->m.degraded_shard[s->m.n_degraded_shard++] = k->number;
        }
}

static Drmq__Proto__BalanceMove *
add_move(struct status *s, const struct balancer_plan *p, const struct balance_move *move) {
        Drmq__Proto__BalanceMove *m = s->moves + s->m.n_move;

        drmq__proto__balance_move__init(m);
        m->shard = p->shards[move->shard].number;
        m->from_node_id = move->from != BALANCE_NONE ? p->nodes[move->from].id : 0;
        m->to_node_id = p->nodes[move->to].id;
        m->reason = (char *) balance_reason_name(move->reason);
        m->is_leadership = move->is_leadership;
        m->total_bytes = move->is_leadership ? 0 : p->shards[move->shard].n_bytes;
        s->m.move[s->m.n_move++] = m;
        return m;
}

/* Whether every shard that can have a leader has reported, and has no member left to remove. */
static bool is_quiet(struct balancer *x) {
        const struct balancer_plan *p = &x->plan;

        for (const struct balance_shard *k = p->shards; k < p->shards + p->n_shards; k++)
                if (k->has_leader ? shard_record_get(x, k->number)->n_members > k->n_nodes
                                  : !is_degraded(p, k))
                        return false;
        return p->is_complete;
}

static bool takes_replicas(const struct status *s, const struct balancer_plan *p, size_t i) {
        return p->nodes[i].state == NODE_ACTIVE && p->nodes[i].health < BALANCE_DOWN &&
               p->nodes[i].has_data_role && !s->nodes[i].is_nearly_full;
}

/* Nodes are comparable if they take replicas and have the same rack, or both have none. */
static uint32_t replica_spread(const struct status *s, const struct balancer_plan *p) {
        uint32_t spread = 0;

        for (size_t a = 0; a < p->n_nodes; a++)
                for (size_t b = 0; b < p->n_nodes; b++)
                        if (s->nodes[a].n_replicas > s->nodes[b].n_replicas + spread &&
                            takes_replicas(s, p, a) && takes_replicas(s, p, b) &&
                            streq(s->nodes[a].rack, s->nodes[b].rack))
                                spread = s->nodes[a].n_replicas - s->nodes[b].n_replicas;
        return spread;
}

static const char *state_name(const struct status *s, struct balancer *x) {
        if (s->m.is_paused)
                return "paused";
        if (x->plan.is_suspended)
                return "suspended";
        if (s->m.n_move > 0)
                return "moving";
        if (s->m.n_degraded_shard > 0)
                return "degraded";
        return is_quiet(x) ? "balanced" : "measuring";
}

static int fill_status(struct status *s, struct balancer *x) {
        const struct balancer_plan *p = balancer_plan(x);

        if (!p)
                return -ENOMEM;
        s->nodes = new (Drmq__Proto__BalanceNode, p->n_nodes + 1);
        s->m.node = new (Drmq__Proto__BalanceNode *, p->n_nodes + 1);
        s->moves = new (Drmq__Proto__BalanceMove, p->n_running + p->n_moves + 1);
        s->m.move = new (Drmq__Proto__BalanceMove *, p->n_running + p->n_moves + 1);
        s->m.pinned_shard = new (uint64_t, p->n_shards + 1);
        s->m.crowded_shard = new (uint64_t, p->n_shards + 1);
        s->m.degraded_shard = new (uint64_t, p->n_shards + 1);
        if (!s->nodes || !s->m.node || !s->moves || !s->m.move || !s->m.pinned_shard ||
            !s->m.crowded_shard || !s->m.degraded_shard)
                return -ENOMEM;

        add_nodes(s, x);
        add_shards(s, x);
        for (size_t i = 0; i < p->n_running; i++) {
                Drmq__Proto__BalanceMove *m = add_move(s, p, &p->running[i].move);

                m->is_running = true;
                m->done_bytes = p->running[i].done_bytes;
        }
        for (size_t i = 0; i < p->n_moves; i++)
                (void) add_move(s, p, p->moves + i);

        s->m.node_id = datadir_identity(x->broker->datadir)->node_id;
        s->m.replace_after_usec = x->replace_after_usec;
        s->m.is_paused = broker_metadata_state(x->broker)->cluster.is_balancer_paused;
        s->m.replica_spread = replica_spread(s, p);
        s->m.state = (char *) state_name(s, x);
        return 0;
}

void handle_balance(struct request *r) {
        _cleanup_(status_done) struct status s = { .m = DRMQ__PROTO__BALANCE_RESPONSE__INIT };
        struct broker *b = r->broker;
        struct balancer *x = b->balancer;
        enum drmq_error code = broker_refusal(b, broker_metadata(b));

        if (code != DRMQ_ERROR_NONE) {
                request_fail_of(r, SHARD_METADATA, code, "%s", drmq_error_text(code));
                return;
        }
        balancer_look(x);
        if (x->term == 0) {
                request_fail(r,
                             decide_level_error(b, FEATURE_LEVEL_BALANCER),
                             "%s",
                             BALANCER_LEVEL_TEXT);
                return;
        }

        if (x->nodes.n_nodes < 2)
                balancer_poll(x);
        if (fill_status(&s, x) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &s.m, NULL, 0, NULL, 0);
}

/* Reports the last plan and makes no new one, because a probe must be cheap. */
void balancer_stats(const struct balancer *x, struct balancer_stats *ret) {
        const struct balancer_plan *p = &x->plan;

        *ret = (struct balancer_stats){ .n_planned = p->n_moves, .n_running = p->n_running };
        memcpy(ret->n_started, x->n_started, sizeof(ret->n_started));
        for (size_t i = 0; i < p->n_nodes; i++)
                ret->n_dead_nodes += p->nodes[i].health == BALANCE_DEAD;
        for (size_t i = 0; i < p->n_shards; i++)
                ret->n_crowded_shards += balance_rack_pairs(p->nodes, p->shards + i) > 0;
}
