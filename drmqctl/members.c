/* SPDX-License-Identifier: Apache-2.0 */

/* Rows and judgement; nothing is asked here. */

#include "drmqctl/members.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/format.h"

static const struct output_column columns[] = {
        { "SHARD", "shard", OUTPUT_NUMBER },       { "NODE", "node", OUTPUT_NUMBER },
        { "ROLE", "role", OUTPUT_TEXT },           { "VOTES", "votes", OUTPUT_TEXT },
        { "STATE", "state", OUTPUT_TEXT },         { "TERM", "term", OUTPUT_NUMBER },
        { "MATCH", "match_index", OUTPUT_NUMBER }, { "BEHIND", "lag_entries", OUTPUT_NUMBER },
        { "BYTES", "lag_bytes", OUTPUT_BYTES },    { "SINCE", "lag_usec", OUTPUT_DURATION },
        { NULL, "commit_index", OUTPUT_NUMBER },   { NULL, "heard_usec", OUTPUT_DURATION },
        { NULL, "active", OUTPUT_YES_NO },         { NULL, "inflight_bytes", OUTPUT_BYTES },
};

/* Who tells most of it. */
static const struct drmq_shard_view *best_view(const struct gathered_shard *s) {
        return s->leader ?: s->view;
}

static const char *votes(const struct drmq_member_info *m) {
        if (m->is_voter)
                return "yes";
        return m->is_old_voter ? "leaving" : "no";
}

static void number_where(struct output *o, bool is_known, uint64_t v) {
        if (is_known)
                output_number(o, v);
        else
                output_none(o);
}

static void add_row(struct output *o,
                    const struct gathered_shard *s,
                    const struct drmq_shard_view *view,
                    const struct drmq_member_info *m) {
        const bool is_told = m->state[0] != '\0'; /* by the leader */
        const bool is_leader = m->node_id == s->leader_node_id;
        /* a new leader does not know where one is that it has not heard */
        const bool is_found = is_told && (m->is_active || m->match_index > 0);

        output_number(o, view->shard);
        output_number(o, m->node_id);
        output_text(o, is_leader ? "leader" : m->is_learner ? "learner" : "follower");
        output_text(o, votes(m));
        output_text(o, is_told ? m->state : NULL);
        output_number(o, view->term);
        number_where(o, is_found, m->match_index);
        number_where(o, is_found, m->lag_entries);
        number_where(o, is_found, m->lag_bytes);
        number_where(o, is_found, m->lag_usec);
        number_where(o, is_told, m->commit_index);
        number_where(o, is_told, m->heard_usec);
        number_where(o, is_told, m->is_active);
        number_where(o, is_told, m->inflight_bytes);
}

/* Where it is to be, of a shard of which nobody who was asked has a replica: that is all that is known. */
static void add_placed_row(struct output *o, const struct drmq_shard_view *view, uint64_t node_id) {
        output_number(o, view->shard);
        output_number(o, node_id);
        for (size_t i = 2; i < ELEMENTSOF(columns); i++)
                output_none(o);
}

struct output *members_rows(const struct gathering *g) {
        struct output *o;

        assert(g);

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < g->n_shards; i++) {
                const struct drmq_shard_view *view = best_view(g->shards + i);

                for (size_t k = 0; k < view->n_members; k++)
                        add_row(o, g->shards + i, view, view->members + k);
                for (size_t k = 0; view->n_members == 0 && k < view->n_nodes; k++)
                        add_placed_row(o, view, view->nodes[k]);
        }
        return o;
}

/* ---- Judgement ---- */

struct finding {
        uint64_t but; /* as for members_judge() */
        char *dest;
        size_t n_dest, n;
        enum cluster_health health;
};

static void find(struct finding *f, enum cluster_health health, const char *format, ...)
        _printf_(3, 4);
static void find(struct finding *f, enum cluster_health health, const char *format, ...) {
        size_t left = f->n_dest - f->n;
        char text[160];
        va_list ap;
        int k;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        f->health = MAX(f->health, health);
        k = snprintf(f->dest + f->n, left, "%s%s", f->n > 0 ? ", " : "", text);
        if (k > 0 && (size_t) k < left)
                f->n += (size_t) k;
        else
                f->dest[f->n] = '\0';
}

static bool is_down(const struct gathered_node *n) {
        return !n->is_up && !streq(n->state, "removed");
}

static void judge_member(struct finding *f,
                         const struct gathering *g,
                         const struct drmq_shard_view *view,
                         const struct drmq_member_info *m) {
        const struct gathered_node *n = gathering_node(g, m->node_id);
        char behind[FORMAT_MAX], bytes[FORMAT_MAX];

        if (n && is_down(n))
                return; /* that is told, and says it of all shards */

        if (!m->is_active)
                find(f,
                     CLUSTER_DEGRADED,
                     "node %" PRIu64 " is not replicating shard %" PRIu64,
                     m->node_id,
                     view->shard);
        else if (streq(m->state, "snapshot"))
                find(f,
                     CLUSTER_DEGRADED,
                     "node %" PRIu64 " is catching up on shard %" PRIu64,
                     m->node_id,
                     view->shard);
        else if (m->lag_usec > LAG_USEC_MAX)
                find(f,
                     CLUSTER_DEGRADED,
                     "node %" PRIu64 " is %s (%s) behind in shard %" PRIu64,
                     m->node_id,
                     format_duration(behind, m->lag_usec - m->lag_usec % (100 * USEC_PER_MSEC)),
                     format_bytes(bytes, m->lag_bytes),
                     view->shard);
        if (m->is_damaged && m->node_id != f->but)
                find(f,
                     CLUSTER_DEGRADED,
                     "node %" PRIu64 " has corrupt data in shard %" PRIu64,
                     m->node_id,
                     view->shard);
}

/* Whether it has said so to who leads one of its shards: all lie on one disk. */
static bool is_short_of_space(const struct gathering *g, uint64_t node_id) {
        for (size_t i = 0; i < g->n_shards; i++) {
                const struct drmq_shard_view *view = best_view(g->shards + i);

                for (size_t k = 0; k < view->n_members; k++)
                        if (view->members[k].node_id == node_id &&
                            view->members[k].is_short_of_space)
                                return true;
        }
        return false;
}

/* That it can have: those that are wanted, as far as there are nodes for them. */
static unsigned replicas_due(const struct gathering *g, const struct drmq_shard_view *view) {
        unsigned n = 0;

        for (size_t i = 0; i < g->n_nodes; i++)
                n += !streq(g->nodes[i].state, "removed") && !streq(g->nodes[i].state, "leaving");
        return MIN(n, view->n_replicas);
}

static void
judge_shard(struct finding *f, const struct gathering *g, const struct gathered_shard *s) {
        const struct drmq_shard_view *view = best_view(s);
        const unsigned n_due = replicas_due(g, view);
        unsigned n_voters = 0;
        bool is_changing = false;

        if (g->is_first_only && !s->view->role[0])
                return; /* nobody was asked who could know */
        if (s->leader_node_id == 0) {
                find(f, CLUSTER_NO_QUORUM, "shard %" PRIu64 " has no leader", s->view->shard);
                return;
        }
        if (!s->leader) {
                if (g->is_first_only)
                        return; /* it may be well */
                find(f,
                     CLUSTER_DEGRADED,
                     "node %" PRIu64 ", the leader of shard %" PRIu64 ", is unreachable",
                     s->leader_node_id,
                     s->view->shard);
                return;
        }

        for (size_t i = 0; i < view->n_members; i++) {
                judge_member(f, g, view, view->members + i);
                n_voters += view->members[i].is_voter;
                is_changing |= view->members[i].is_old_voter && !view->members[i].is_voter;
        }
        if (n_voters < n_due || is_changing)
                find(f,
                     CLUSTER_DEGRADED,
                     "shard %" PRIu64 " has %u of %u replicas",
                     view->shard,
                     n_voters,
                     n_due);
}

enum cluster_health
members_judge(const struct gathering *g, uint64_t but, char *dest, size_t n_dest) {
        struct finding f = { .but = but, .dest = dest, .n_dest = n_dest };

        assert(g);
        assert(dest && n_dest > 0);

        dest[0] = '\0';
        for (size_t i = 0; i < g->n_nodes; i++) {
                const struct gathered_node *n = g->nodes + i;

                if (n->is_expected)
                        find(&f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 " has not joined yet",
                             n->node_id);
                else if (is_down(n))
                        find(&f, CLUSTER_DEGRADED, "node %" PRIu64 " is down", n->node_id);
                else if (n->state[0] && !streq(n->state, "active") && !streq(n->state, "removed"))
                        find(&f, CLUSTER_DEGRADED, "node %" PRIu64 " is %s", n->node_id, n->state);
                if (!is_down(n) && n->node_id != but && is_short_of_space(g, n->node_id))
                        find(&f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 " rejects messages because disk space is low",
                             n->node_id);
        }
        for (size_t i = 0; i < g->n_shards; i++)
                judge_shard(&f, g, g->shards + i);
        return f.health;
}
