/* SPDX-License-Identifier: Apache-2.0 */

/* Rows and judgement; nothing is asked here. */

#include "drmqctl/members.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/text/format.h"
#include "state/cluster/cluster.h"

/* Room for ", and 12345 more". */
#define ENDING_MAX 24u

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

void findings_init(struct findings *f, char *dest, size_t n_dest) {
        assert(dest && n_dest > ENDING_MAX);

        *f = (struct findings){ .dest = dest, .n_dest = n_dest };
        dest[0] = '\0';
}

void findings_add(struct findings *f, enum cluster_health health, const char *format, ...) {
        const size_t left = f->n_dest - f->n;
        char *end = f->dest + f->n;
        char text[256];
        va_list ap;
        int k;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        f->health = MAX(f->health, health);
        k = snprintf(end, left, "%s%s", f->n > 0 ? ", " : "", text);
        if (f->n_omitted == 0 && k > 0 && (size_t) k + ENDING_MAX <= left)
                f->n += (size_t) k;
        else if (f->n > 0)
                (void) snprintf(end, left, ", and %zu more", ++f->n_omitted);
        else
                (void) snprintf(end, left, "problems: %zu", ++f->n_omitted);
}

static bool is_down(const struct gathered_node *n) {
        return !n->is_up && !streq(n->state, "removed");
}

/* A node that lost its disk stays a voter under its old incarnation until the new one has caught up. */
static bool is_replaced(const struct gathering *g, const struct drmq_member_info *m) {
        const struct gathered_node *n = gathering_node(g, m->node_id);

        return n && n->incarnation != 0 && n->incarnation != m->incarnation;
}

/* A new leader assumes that all members are active, but does not know yet what they have. */
static bool is_unconfirmed(const struct drmq_member_info *m) {
        return m->is_active && streq(m->state, "probe") && m->match_index == 0;
}

/* Returns whether the member is a learner that is to become a voter. Only shard 0 has permanent learners. */
static bool is_awaited(const struct drmq_shard_view *view,
                       const struct drmq_member_info *m,
                       bool lacks_voters) {
        return m->is_learner && !m->is_old_voter && (view->shard > 0 || lacks_voters);
}

static void judge_member(struct findings *f,
                         const struct gathering *g,
                         const struct drmq_shard_view *view,
                         const struct drmq_member_info *m,
                         bool lacks_voters) {
        const struct gathered_node *n = gathering_node(g, m->node_id);
        char behind[FORMAT_MAX], bytes[FORMAT_MAX];

        if (n && is_down(n))
                return; /* that is told, and says it of all shards */

        if (!m->is_active)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 " is not replicating shard %" PRIu64,
                             m->node_id,
                             view->shard);
        else if (streq(m->state, "snapshot") || is_unconfirmed(m) ||
                 is_awaited(view, m, lacks_voters))
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 " is catching up on shard %" PRIu64,
                             m->node_id,
                             view->shard);
        else if (m->lag_usec > CLUSTER_LAG_USEC_MAX)
                findings_add(
                        f,
                        CLUSTER_DEGRADED,
                        "node %" PRIu64 " is %s (%s) behind in shard %" PRIu64,
                        m->node_id,
                        format_duration(behind, m->lag_usec - m->lag_usec % (100 * USEC_PER_MSEC)),
                        format_bytes(bytes, m->lag_bytes),
                        view->shard);
        if (m->is_damaged && m->node_id != f->but)
                findings_add(f,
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

/* The number of voters that are wanted, as far as there are nodes for them. */
static unsigned voters_due(const struct gathering *g, const struct drmq_shard_view *view) {
        unsigned n = 0, n_max = view->shard == 0 ? CLUSTER_METADATA_VOTERS_MAX : view->n_replicas;

        for (size_t i = 0; i < g->n_nodes; i++) {
                const struct gathered_node *node = g->nodes + i;

                if (view->shard == 0 && node->has_rack && !streq(node->state, "removed"))
                        n_max = 3; /* more could put half of the voters in one rack */

                if (view->shard == 0)
                        n += streq(node->state, "active") && node->incarnation != 0 &&
                             !node->is_data_only;
                else
                        n += !streq(node->state, "removed") && !streq(node->state, "leaving") &&
                             !node->is_metadata_only;
        }
        return MIN(n, n_max);
}

struct shard_summary members_summarize(const struct gathering *g, const struct gathered_shard *s) {
        struct shard_summary sum = {
                .shard = s->view->shard,
                .leader = s->leader_node_id,
                .term = s->term,
        };

        if (!s->leader)
                return sum;

        sum.is_known = true;
        sum.n_due = voters_due(g, s->leader);
        for (size_t i = 0; i < s->leader->n_members; i++) {
                const struct drmq_member_info *m = s->leader->members + i;

                if (is_replaced(g, m))
                        continue;
                sum.n_voters += m->is_voter;
                sum.n_active += m->is_voter && m->is_active;
                if (m->is_active)
                        sum.lag_usec = MAX(sum.lag_usec, m->lag_usec);
        }
        return sum;
}

/* Until a change is committed, a quorum of the old voters may still be needed. */
static bool is_changing(const struct drmq_shard_view *view) {
        for (size_t i = 0; i < view->n_members; i++)
                if (view->members[i].is_old_voter)
                        return true;
        return view->is_changing;
}

bool members_are_settling(const struct gathering *g) {
        for (size_t i = 0; i < g->n_shards; i++) {
                const struct drmq_shard_view *view = g->shards[i].leader;

                if (view && is_changing(view))
                        return true;
                for (size_t k = 0; view && k < view->n_members; k++)
                        if (view->members[k].is_voter && is_unconfirmed(view->members + k))
                                return true;
        }
        return false;
}

static void
judge_shard(struct findings *f, const struct gathering *g, const struct gathered_shard *s) {
        const struct shard_summary sum = members_summarize(g, s);
        const struct drmq_shard_view *view = s->leader;
        const bool lacks_voters = sum.n_voters < sum.n_due;

        if (g->is_first_only && !s->view->role[0])
                return; /* nobody was asked who could know */
        if (s->leader_node_id == 0) {
                findings_add(
                        f, CLUSTER_NO_QUORUM, "shard %" PRIu64 " has no leader", s->view->shard);
                return;
        }
        if (!s->leader) {
                if (g->is_first_only)
                        return; /* it may be well */
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 ", the leader of shard %" PRIu64 ", is unreachable",
                             s->leader_node_id,
                             s->view->shard);
                return;
        }

        for (size_t i = 0; i < view->n_members; i++)
                if (!is_replaced(g, view->members + i))
                        judge_member(f, g, view, view->members + i, lacks_voters);
        if (lacks_voters)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "shard %" PRIu64 " has %u of %u voters",
                             view->shard,
                             sum.n_voters,
                             sum.n_due);
        else if (is_changing(view))
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "shard %" PRIu64 " is changing its members",
                             view->shard);
}

void members_find(const struct gathering *g, uint64_t but, struct findings *f) {
        assert(g);
        assert(f);

        f->but = but;
        if (g->ignores_peers)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "--peers or --join is ignored because the data directory belongs to a "
                             "one-node cluster (add nodes with \"drmqctl node add\", use an empty "
                             "directory, or remove the option)");
        for (size_t i = 0; i < g->n_nodes; i++) {
                const struct gathered_node *n = g->nodes + i;

                if (n->is_expected)
                        findings_add(f,
                                     CLUSTER_DEGRADED,
                                     "node %" PRIu64 " has not joined yet",
                                     n->node_id);
                else if (is_down(n))
                        findings_add(f, CLUSTER_DEGRADED, "node %" PRIu64 " is down", n->node_id);
                else if (n->state[0] && !streq(n->state, "active") && !streq(n->state, "removed"))
                        findings_add(f,
                                     CLUSTER_DEGRADED,
                                     "node %" PRIu64 " is %s",
                                     n->node_id,
                                     n->state);
                if (!is_down(n) && n->node_id != but && is_short_of_space(g, n->node_id))
                        findings_add(f,
                                     CLUSTER_DEGRADED,
                                     "node %" PRIu64 " rejects messages because disk space is low",
                                     n->node_id);
        }
        for (size_t i = 0; i < g->n_shards; i++)
                judge_shard(f, g, g->shards + i);
        for (size_t i = 0; i < g->n_shortfalls; i++)
                findings_add(f, CLUSTER_DEGRADED, "%s", g->shortfalls[i]);
}

enum cluster_health
members_judge(const struct gathering *g, uint64_t but, char *dest, size_t n_dest) {
        struct findings f;

        findings_init(&f, dest, n_dest);
        members_find(g, but, &f);
        return f.health;
}
