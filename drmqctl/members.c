/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqctl/members.h"

#include "state/cluster/cluster.h"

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

/* A node that lost its disk stays a voter under its old incarnation until the new one has caught up. */
static bool is_replaced(const struct gathering *g, const struct drmq_member_info *m) {
        const struct gathered_node *n = gathering_node(g, m->node_id);

        return n && n->incarnation != 0 && n->incarnation != m->incarnation;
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
