/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the records into a plan, and chooses the moves to start. The invariants are those of balancer.h. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/balancer-internal.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

/* After a change, the nodes are polled at the short interval for this long. */
#define EAGER_USEC (3 * USEC_PER_SEC)
/* I3 */
#define FRESH_USEC (3 * BALANCER_POLL_USEC)
/* A report is used for this long. */
#define VALID_USEC (BALANCER_IDLE_POLL_USEC + 3 * USEC_PER_SEC)
/* A new leader of shard 0 measures for this long before it moves leaders. Old replicas are deleted, and
 * disk reports are right again, this long after a move. */
#define MEASURE_USEC (10 * USEC_PER_SEC)

static const struct cluster *cluster_of(const struct balancer *x) {
        return &broker_metadata_state(x->broker)->cluster;
}

static usec_t now_of(const struct balancer *x) {
        return io_now(x->broker->io);
}

static bool is_recent(const struct balancer *x, usec_t when, usec_t limit) {
        return when > 0 && now_of(x) < usec_add(when, limit);
}

/* The input */

static void plan_done(struct balancer_plan *p) {
        mem_free(p->nodes);
        mem_free(p->shards);
        mem_free(p->moves);
        mem_free(p->running);
        mem_free(p->outlooks);
        mem_free(p->notes);
        mem_free(p->leaves);
        *p = (struct balancer_plan){};
}

uint32_t balancer_node_index(const struct balancer_plan *p, uint64_t id) {
        size_t low = 0, high = p->n_nodes;

        while (low < high) {
                const size_t middle = (low + high) / 2;

                if (p->nodes[middle].id < id)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low < p->n_nodes && p->nodes[low].id == id ? (uint32_t) low : BALANCE_NONE;
}

/* The index of the first node in the rack. A node without a rack is a rack of its own. */
static uint32_t rack_index(const struct balancer *x, const char *rack) {
        const struct balancer_plan *p = &x->plan;

        for (uint32_t i = 0; rack[0] && i < p->n_nodes; i++)
                if (p->nodes[i].rack == i &&
                    streq(cluster_node(cluster_of(x), p->nodes[i].id)->labels.rack, rack))
                        return i;
        return (uint32_t) p->n_nodes;
}

static enum balance_health health_of(const struct balancer *x, const struct node_record *n) {
        if (n->is_up)
                return is_recent(x, n->reported_usec, VALID_USEC) ? BALANCE_UP : BALANCE_UNKNOWN;
        return n->is_dead ? BALANCE_DEAD : BALANCE_DOWN;
}

static bool has_replicas(const struct cluster *c, uint64_t node_id) {
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && cluster_shard_has(s, node_id))
                        return true;
        }
        return false;
}

/* False for a node that was removed, or that was added and has yet to start. */
static bool takes_part(const struct cluster *c, const struct cluster_node *n) {
        return n->state != NODE_REMOVED && (n->incarnation != 0 || has_replicas(c, n->id));
}

static int add_nodes(struct balancer *x) {
        const struct cluster *c = cluster_of(x);
        struct balancer_plan *p = &x->plan;

        p->is_complete = true;
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                const struct node_record *record;

                if (!takes_part(c, n))
                        continue;
                record = node_record_get(x, n->id);
                if (!record)
                        return -ENOMEM;
                p->nodes[p->n_nodes] = (struct balance_node){
                        .id = n->id,
                        .rack = rack_index(x, n->labels.rack),
                        .state = n->state,
                        .health = health_of(x, record),
                        .has_data_role = node_labels_have_role(&n->labels, NODE_ROLE_DATA),
                        .has_metadata_role = node_labels_have_role(&n->labels, NODE_ROLE_METADATA),
                        .disk_bytes = record->disk_bytes,
                        .free_bytes = record->free_bytes,
                        .reserve_bytes = record->reserve_bytes,
                };
                p->is_complete = p->is_complete && p->nodes[p->n_nodes].health != BALANCE_UNKNOWN;
                p->n_nodes++;
        }
        return 0;
}

static int add_shard(struct balancer *x, const struct cluster_shard *c) {
        const struct shard_record *record = shard_record_get(x, c->number);
        struct balancer_plan *p = &x->plan;
        struct balance_shard *s = p->shards + p->n_shards;
        uint32_t leader;

        if (!record)
                return -ENOMEM;
        leader = balancer_node_index(p, record->leader);
        *s = (struct balance_shard){
                .number = c->number,
                .has_leader = cluster_shard_is_made(c) && leader != BALANCE_NONE &&
                              p->nodes[leader].health == BALANCE_UP &&
                              is_recent(x, record->reported_usec, VALID_USEC),
                .is_pinned = c->is_pinned,
                .is_rack_aware = c->class.is_rack_aware,
                .n_bytes = record->n_bytes,
                /* The load of partitions is right at once after a split. */
                .load = x->n_summed_shards > 0 ? record->sum.load : record->load,
                .is_assigned = record->targets.is_held || record->targets.n_pending > 0,
                .n_partitions = record->sum.n_partitions,
                .live_bytes = record->sum.live_bytes,
        };
        for (; s->n_nodes < c->n_nodes; s->n_nodes++) {
                s->nodes[s->n_nodes] = balancer_node_index(p, c->nodes[s->n_nodes]);
                if (s->nodes[s->n_nodes] == BALANCE_NONE)
                        return 0; /* plan_placement() is about to correct this */
        }
        for (unsigned i = 0; i < record->n_members && s->n_holders < SHARD_REPLICAS_MAX; i++) {
                const uint32_t node = balancer_node_index(p, record->members[i].node_id);

                if (record->members[i].is_voter && node != BALANCE_NONE)
                        s->holders[s->n_holders++] = node;
        }
        p->n_shards++;
        return 0;
}

/* Running moves */

/* For a move that another node started, or that did not come from the balancer. */
static enum balance_reason guess_reason(const struct balancer_plan *p, uint32_t from) {
        if (from == BALANCE_NONE)
                return BALANCE_RESTORE;
        if (p->nodes[from].state != NODE_ACTIVE)
                return p->nodes[from].state == NODE_DRAINING ? BALANCE_DRAIN : BALANCE_REMOVE;
        if (p->nodes[from].health == BALANCE_DEAD)
                return BALANCE_REPLACE;
        return p->nodes[from].has_data_role ? BALANCE_OTHER : BALANCE_ROLE;
}

/* Takes a source for the move out of @leaving, the voters that are no longer wanted. */
static void explain(const struct balancer_plan *p,
                    const struct shard_record *record,
                    struct balance_shard *leaving,
                    struct balance_move *m) {
        const struct started_move *started = record->started;
        const struct started_move *end = started + ELEMENTSOF(record->started);
        unsigned at = 0;

        while (started < end && (started->to != p->nodes[m->to].id || started->is_leadership))
                started++;
        while (at + 1 < leaving->n_nodes && started < end &&
               p->nodes[leaving->nodes[at]].id != started->from)
                at++;
        m->from = BALANCE_NONE;
        if (leaving->n_nodes > 0) {
                m->from = leaving->nodes[at];
                leaving->nodes[at] = leaving->nodes[--leaving->n_nodes];
        }
        m->reason =
                m->from != BALANCE_NONE && started < end && p->nodes[m->from].id == started->from
                        ? started->reason
                : record->targets.n_pending > 0 ? BALANCE_REQUEST
                                                : guess_reason(p, m->from);
}

static void add_running(struct balancer *x, size_t shard) {
        struct balancer_plan *p = &x->plan;
        const struct balance_shard *s = p->shards + shard;
        const struct shard_record *record = shard_record_get(x, s->number);
        const size_t n_before = p->n_running;
        struct balance_shard leaving = {};

        if (!s->has_leader || s->n_nodes == 0)
                return;
        for (unsigned i = 0; i < s->n_holders; i++)
                if (!balance_is_wanted(s, s->holders[i]))
                        leaving.nodes[leaving.n_nodes++] = s->holders[i];

        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct member_record *m =
                        shard_record_member(record, p->nodes[s->nodes[i]].id);
                struct running_move *r = p->running + p->n_running;

                if (m && m->is_voter &&
                    (leaving.n_nodes == 0 || !record->is_changing ||
                     p->nodes[s->nodes[i]].id != record->started[0].to))
                        continue;
                *r = (struct running_move){ .move = { .shard = shard, .to = s->nodes[i] } };
                if (m)
                        r->done_bytes = m->is_voter ? s->n_bytes : MIN(m->done_bytes, s->n_bytes);
                explain(p, record, &leaving, &r->move);
                p->n_running++;
        }
        if (p->n_running > n_before)
                x->moved_usec = now_of(x);
        else if (record->leader != p->nodes[s->nodes[0]].id &&
                 balance_can_lead(p->nodes + s->nodes[0]))
                p->running[p->n_running++].move = (struct balance_move){
                        .shard = shard,
                        .from = balancer_node_index(p, record->leader),
                        .to = s->nodes[0],
                        .reason = record->started[0].to == p->nodes[s->nodes[0]].id
                                          ? record->started[0].reason
                                          : BALANCE_OTHER,
                        .is_leadership = true,
                };
}

static int make_plan(struct balancer *x) {
        const struct cluster *c = cluster_of(x);
        struct balancer_plan *p = &x->plan;
        struct balance_input in;

        p->nodes = new (struct balance_node, c->nodes.n_nodes + 1);
        p->shards = new (struct balance_shard, c->shards.n_nodes + 1);
        p->running = new0(struct running_move, c->shards.n_nodes * SHARD_REPLICAS_MAX + 1);
        if (!p->nodes || !p->shards || !p->running || add_nodes(x) < 0 || spread_measure(x) < 0)
                return -ENOMEM;
        targets_survey(x);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && add_shard(x, s) < 0)
                        return -ENOMEM;
        }
        for (size_t i = 0; i < p->n_shards; i++)
                add_running(x, i);

        p->is_suspended = balance_is_suspended(p->nodes, p->n_nodes);
        p->disks_are_current = !is_recent(x, x->moved_usec, MEASURE_USEC);
        in = (struct balance_input){
                .nodes = p->nodes,
                .n_nodes = p->n_nodes,
                .shards = p->shards,
                .n_shards = p->n_shards,
                .disks_are_current = p->disks_are_current,
        };
        return balance_plan(&in, &p->moves, &p->n_moves) ?: disks_foresee(x) ?: spread_make_plan(x, &in);
}

const struct balancer_plan *balancer_plan(struct balancer *x) {
        /* The state may have changed earlier in this event. */
        if (x->n_changes != cluster_of(x)->n_changes)
                balancer_look(x);
        if (x->term == 0)
                return NULL;
        if (x->is_stale) {
                plan_done(&x->plan);
                if (make_plan(x) < 0)
                        return NULL;
                x->is_stale = false;
        }
        return &x->plan;
}

/* Starting moves */

bool balancer_has_slot(struct balancer *x, uint32_t from, uint32_t to) {
        const struct balancer_plan *p = &x->plan;
        uint64_t n_in = 0, n_out = 0;

        for (const struct running_move *r = p->running; r < p->running + p->n_running; r++) {
                const struct shard_record *s = shard_record_get(x, p->shards[r->move.shard].number);

                if (r->move.is_leadership || p->nodes[r->move.to].health != BALANCE_UP ||
                    !is_recent(x, s->progress_usec, BALANCER_STALLED_USEC))
                        continue;
                n_in += r->move.to == to;
                n_out += from != BALANCE_NONE && r->move.from == from &&
                         p->nodes[from].health == BALANCE_UP;
        }
        return n_in < x->moves_per_node && n_out < x->moves_per_node;
}

bool balancer_is_at_rest(struct balancer *x, const struct balance_shard *s) {
        const struct shard_record *record = shard_record_get(x, s->number);

        for (unsigned i = 0; i < s->n_holders; i++)
                if (!balance_is_wanted(s, s->holders[i]))
                        return false;
        return is_recent(x, record->reported_usec, FRESH_USEC) && !record->is_changing &&
               s->n_holders == s->n_nodes && record->n_members == s->n_nodes;
}

static bool may_start(struct balancer *x, const struct balance_move *m) {
        const struct balance_shard *s = x->plan.shards + m->shard;

        if (cluster_of(x)->is_balancer_paused && !balance_is_requested(m->reason))
                return false;
        if (m->reason >= BALANCE_RACK && !balancer_is_at_rest(x, s))
                return false;
        if (!m->is_leadership && split_of_shard(cluster_of(x), s->number))
                return false;
        if (!m->is_leadership && m->reason > BALANCE_RACK &&
            disks_is_full(x->plan.nodes + m->from)) /* I7 */
                return !disks_await_split(&x->plan) && balancer_has_slot(x, m->from, m->to);
        if ((x->plan.has_split || x->plan.is_splitting) && m->reason > BALANCE_RACK &&
            m->reason != BALANCE_DISK && (!m->is_leadership || m->is_cascaded))
                return false; /* I5 */
        if (balancer_is_fine_tuning(m) &&
            (x->uneven_usec == 0 ||
             is_recent(x, x->uneven_usec, x->spread_after_usec ?: MEASURE_USEC)))
                return false; /* I6 */
        if (m->is_leadership)
                return !is_recent(x, x->since_usec, MEASURE_USEC);
        return m->reason == BALANCE_CANCEL || balancer_has_slot(x, m->from, m->to);
}

/* Whether the move depends on no earlier move of its shard. A copy for load is the last resort, and waits for all. */
static bool is_independent(const struct balancer_plan *p, const struct balance_move *m) {
        if (m->reason == BALANCE_LOAD && !m->is_leadership)
                return m == p->moves;
        for (const struct balance_move *before = p->moves; before < m; before++)
                if (before->shard == m->shard && !balance_is_requested(m->reason))
                        return false;
        return true;
}

static void write_move(struct balancer *x, const struct balance_move *m, struct byte_writer *w) {
        const struct balancer_plan *p = &x->plan;
        struct balance_shard s = p->shards[m->shard];
        struct cluster_shard next = *cluster_shard(cluster_of(x), s.number);

        for (const struct balance_move *k = m->is_cascaded ? p->moves : m; k <= m; k++)
                if (k->shard == m->shard)
                        balance_apply(&s, k);
        for (unsigned i = 0; i < s.n_nodes; i++)
                next.nodes[i] = p->nodes[s.nodes[i]].id;
        cluster_write_shard(w, &next);

        x->proposed[x->n_proposed++] = (struct proposed_move){
                s.number, { p->nodes[m->from].id, p->nodes[m->to].id, m->reason, m->is_leadership }
        };
}

/* A cascade goes into one entry, because the next plan would undo a part of it. */
static bool write_cascade(struct balancer *x, struct byte_writer *w) {
        const struct balancer_plan *p = &x->plan;
        size_t n = 0;

        for (; n < p->n_moves && p->moves[n].is_cascaded; n++)
                if (!may_start(x, p->moves + n))
                        return false;
        for (size_t i = 0; i < n; i++)
                write_move(x, p->moves + i, w);
        return n > 0;
}

bool balancer_next(struct balancer *x, struct byte_writer *w) {
        const struct balancer_plan *p = balancer_plan(x);

        x->n_proposed = 0;
        x->event.id = NULL;
        x->is_changing_class = false;
        if (!p)
                return false;
        for (size_t i = 0; i < p->n_moves && !p->moves[i].is_cascaded; i++)
                if (may_start(x, p->moves + i) && is_independent(p, p->moves + i)) {
                        write_move(x, p->moves + i, w);
                        return true;
                }
        return write_cascade(x, w) || targets_next(x, w) || spread_next(x, w);
}

void balancer_announce(
        struct balancer *x, uint64_t shard, int level, const char *id, const char *format, ...) {
        va_list ap;

        x->event.shard = shard;
        x->event.level = level;
        x->event.id = id;
        va_start(ap, format);
        (void) vsnprintf(x->event.text, sizeof(x->event.text), format, ap);
        va_end(ap);
}

bool balancer_is_changing_class(const struct balancer *x) {
        return x && x->is_changing_class && x->broker->is_deciding;
}

static void note_move(struct balancer *x, uint64_t shard, const struct started_move *m) {
        struct shard_record *s = x->term > 0 ? shard_record_get(x, shard) : NULL;

        if (s) {
                memmove(s->started + 1, s->started, sizeof(s->started) - sizeof(s->started[0]));
                s->started[0] = *m;
                s->progress_usec = now_of(x);
        }
        x->n_started[m->reason]++;
        trace(x->broker->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_BALANCER_MOVE,
              FIELDS(FIELD_SHARD(shard)),
              "Moving %s of shard %" PRIu64 " from node %" PRIu64 " to node %" PRIu64
              " (reason: %s)",
              m->is_leadership ? "the leadership" : "a replica",
              shard,
              m->from,
              m->to,
              balance_reason_name(m->reason));
}

void balancer_on_committed(struct balancer *x) {
        x->is_stale = true;
        x->is_changing_class = false;
        for (size_t i = 0; i < x->n_proposed; i++)
                note_move(x, x->proposed[i].shard, &x->proposed[i].move);
        if (x->event.id)
                trace(x->broker->tracer,
                      x->event.level,
                      x->event.id,
                      FIELDS(FIELD_SHARD(x->event.shard)),
                      "%s",
                      x->event.text);
}

bool balancer_will_evacuate(struct balancer *x, uint64_t shard) {
        const struct balancer_plan *p = balancer_plan(x);

        /* A new leader of shard 0 is about to get its first reports. */
        if (p && !p->is_complete && is_recent(x, x->since_usec, FRESH_USEC))
                return true;
        for (size_t i = 0; p && i < p->n_moves && p->moves[i].reason < BALANCE_RACK; i++)
                if (p->shards[p->moves[i].shard].number == shard &&
                    balance_is_requested(p->moves[i].reason))
                        return true;
        return false;
}

void balancer_choose_voters(struct balancer *x,
                            uint64_t ids[static SHARD_REPLICAS_MAX],
                            unsigned *n) {
        const struct balancer_plan *p = balancer_plan(x);
        const struct shard *metadata = broker_metadata(x->broker);
        const struct raft_membership *m = raft_membership(metadata->raft);
        struct balance_shard current = {};
        uint32_t voters[SHARD_REPLICAS_MAX];

        if (!p)
                return;
        for (; current.n_nodes < *n; current.n_nodes++) {
                current.nodes[current.n_nodes] = balancer_node_index(p, ids[current.n_nodes]);
                if (current.nodes[current.n_nodes] == BALANCE_NONE)
                        return; /* a voter is about to get a new disk */
        }
        for (unsigned i = 0; i < m->n && current.n_holders < SHARD_REPLICAS_MAX; i++)
                if (m->members[i].flags & RAFT_VOTER)
                        current.holders[current.n_holders++] =
                                balancer_node_index(p, m->members[i].node_id);

        *n = balance_voters(p->nodes,
                            p->n_nodes,
                            &current,
                            balancer_node_index(p, metadata->node_id),
                            /* may_swap= */ !p->is_suspended && !cluster_of(x)->is_balancer_paused,
                            voters);
        for (unsigned i = 0; i < *n; i++)
                ids[i] = p->nodes[voters[i]].id;
}

/* Liveness and timing */

static void note_change(struct balancer *x) {
        x->is_stale = true;
        x->eager_usec = usec_add(now_of(x), EAGER_USEC);
}

/* I4. Returns whether more than a third of the nodes are unreachable. */
static bool track_nodes(struct balancer *x) {
        const struct cluster *c = cluster_of(x);
        size_t n_all = 0, n_down = 0;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                struct node_record *record = node_record_get(x, n->id);
                const bool is_member = takes_part(c, n);
                const bool is_up =
                        is_member && n->incarnation != 0 && peers_is_up(x->broker->peers, n->id);

                if (!record)
                        continue;
                if (record->is_up != is_up) {
                        record->reported_usec = 0;
                        note_change(x);
                }
                if (record->is_up || !is_member)
                        record->silent_usec = now_of(x);
                record->is_up = is_up;
                n_all += is_member && n->state != NODE_LEAVING;
                n_down += is_member && n->state != NODE_LEAVING && !is_up;
        }
        return 3 * n_down > n_all;
}

static void find_dead_nodes(struct balancer *x, bool is_suspended) {
        MAP_FOREACH(&x->nodes, i) {
                struct node_record *n = CONTAINER_OF(i, struct node_record, by_id);
                char since[FORMAT_MAX];
                bool is_dead;

                if (is_suspended || x->was_suspended)
                        n->silent_usec = now_of(x);
                /* A new leader first gives the others time to report whom they hear. */
                is_dead = x->term > 0 && !is_recent(x, x->since_usec, FRESH_USEC) && !n->is_up &&
                          x->replace_after_usec > 0 &&
                          now_of(x) >= usec_add(n->silent_usec, x->replace_after_usec);
                if (is_dead == n->is_dead)
                        continue;
                n->is_dead = is_dead;
                note_change(x);
                if (is_dead)
                        trace(x->broker->tracer,
                              LOG_WARNING,
                              DRMQ_MESSAGE_NODE_DEAD,
                              /* fields= */ NULL,
                              "Node %" PRIu64 " has been unreachable for %s: %s",
                              n->id,
                              format_duration(since, now_of(x) - n->silent_usec),
                              cluster_of(x)->is_balancer_paused
                                      ? "its replicas stay until balancing is resumed"
                                      : "its replicas are rebuilt on other nodes, if there are any");
        }
}

static void set_timer(struct balancer *x) {
        const struct balancer_plan *p = &x->plan;
        const bool is_busy = now_of(x) < x->eager_usec || p->n_running > 0 || p->n_pending > 0 ||
                             p->is_splitting || (p->has_full && !p->disks_are_current) ||
                             (p->has_split && !cluster_of(x)->is_balancer_paused) ||
                             (p->n_moves > 0 && (!cluster_of(x)->is_balancer_paused ||
                                                 balance_is_requested(p->moves[0].reason)));
        usec_t due = x->polled_usec + (is_busy ? BALANCER_POLL_USEC : BALANCER_IDLE_POLL_USEC);

        MAP_FOREACH(&x->nodes, i) {
                const struct node_record *n = CONTAINER_OF(i, struct node_record, by_id);
                const usec_t dead_usec = usec_add(n->silent_usec, x->replace_after_usec);

                if (!n->is_up && !n->is_dead && x->replace_after_usec > 0 && !x->was_suspended &&
                    takes_part(cluster_of(x), cluster_node(cluster_of(x), n->id)))
                        due = MIN(due, MAX(dead_usec, x->polled_usec + BALANCER_POLL_USEC));
        }
        /* A single node has nothing to balance, and is polled only for its status. */
        if (x->term == 0 ||
            (x->nodes.n_nodes < 2 && !targets_are_used(broker_metadata_state(x->broker))))
                io_timer_cancel(x->broker->io, &x->timer);
        else
                (void) io_timer_set(x->broker->io, &x->timer, MAX(due, now_of(x)));
}

void balancer_look(struct balancer *x) {
        const struct shard *metadata = broker_metadata(x->broker);
        const uint64_t term =
                metadata->raft && shard_is_leader(metadata) ? raft_term(metadata->raft) : 0;
        const bool is_suspended = track_nodes(x);

        if (term != x->term) {
                records_reset(x);
                plan_done(&x->plan);
                x->term = term;
                x->since_usec = x->moved_usec = x->split_usec = now_of(x);
                note_change(x);
                if (term > 0)
                        balancer_poll(x);
        }
        if (x->n_changes != cluster_of(x)->n_changes) {
                x->n_changes = cluster_of(x)->n_changes;
                note_change(x);
        }

        find_dead_nodes(x, is_suspended);
        if (is_suspended && !x->was_suspended && term > 0 && x->nodes.n_nodes > 3)
                trace(x->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_BALANCER_SUSPENDED,
                      /* fields= */ NULL,
                      "More than a third of the nodes are unreachable: no replica is moved or "
                      "rebuilt until enough of them return or are removed");
        x->was_suspended = is_suspended;
        set_timer(x);
}

void balancer_on_report(struct balancer *x) {
        x->is_stale = true;
        drive_touch(x->broker->drive);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct balancer *x = userdata;
        struct broker *b = x->broker;

        (void) t;
        if (b->stage != BROKER_SERVING)
                return;
        balancer_poll(x);
        drive_touch(b->drive); /* which sets the timer again */
        broker_settle(b);
}

void balancer_set_config(struct balancer *x, const struct broker_config *config) {
        x->replace_after_usec = config->replace_after_usec;
        x->moves_per_node = config->moves_per_node;
        x->spread_after_usec = config->spread_after_usec;
        x->is_stale = true;
        if (x->broker->drive)
                drive_touch(x->broker->drive);
}

int balancer_new(struct broker *b, const struct broker_config *config, struct balancer **ret) {
        struct balancer *x = new0(struct balancer, 1);

        if (!x)
                return -ENOMEM;
        x->broker = b;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        records_init(x);
        balancer_set_config(x, config);
        *ret = x;
        return 0;
}

struct balancer *balancer_free(struct balancer *x) {
        if (!x)
                return NULL;

        io_timer_cancel(x->broker->io, &x->timer);
        records_done(x);
        plan_done(&x->plan);
        return mem_free(x);
}
