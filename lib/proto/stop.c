/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/stop.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

/* Raft allows no more, and a response that has more is not trusted. */
#define VOTERS_MAX 9u

/* The voters that remain and work. */
struct survivors {
        const struct census_node *nodes[VOTERS_MAX];
        unsigned unlinked[VOTERS_MAX]; /* one bit for each survivor */
        unsigned n;
};

static bool _printf_(2, 3) explain(char *why, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(why, STOP_WHY_MAX, format, ap);
        va_end(ap);
        return false;
}

static bool is_among(uint64_t id, const uint64_t *nodes, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (nodes[i] == id)
                        return true;
        return false;
}

const char *shard_member_fault(const struct stop_rules *rules, const Drmq__Proto__ShardMember *m) {
        const struct census_node *n = census_find(rules->census, m->node_id);
        const char *lasting = !n                                   ? NULL
                              : !census_is_alive(rules->census, n) ? "is down"
                              : m->is_short_of_space               ? "has a full disk"
                              : m->is_damaged                      ? "has corrupt data"
                                                                   : NULL;

        if (lasting)
                return rules->excuses_faults ? NULL : lasting;
        if (!n || !m->is_active)
                return "does not respond to the leader";
        if (n->is_unreachable)
                return "is unreachable from here";
        if (streq(m->state, "leader"))
                return NULL;
        if ((n->incarnation != 0 && n->incarnation != m->incarnation) || m->is_voteless ||
            streq(m->state, "snapshot") || m->match_index == 0 || m->lag_usec > rules->lag_max_usec)
                return "is catching up";
        return NULL;
}

static void add_survivor(const struct census *c,
                         struct survivors *s,
                         const struct census_node *n,
                         char why[static STOP_WHY_MAX]) {
        for (unsigned i = 0; i < s->n; i++) {
                const struct census_node *other = s->nodes[i];

                /* The links of a dead node do not count, because it is here only if it is excused. */
                if ((census_lacks_link(n, other->id) || census_lacks_link(other, n->id)) &&
                    census_is_alive(c, n) && census_is_alive(c, other)) {
                        s->unlinked[s->n] |= 1U << i;
                        explain(why,
                                "nodes %" PRIu64 " and %" PRIu64 " have no link",
                                other->id,
                                n->id);
                }
        }
        s->nodes[s->n++] = n;
}

/* Any member of a majority may have the longest log and win the election, so all must have links to each other. */
static bool has_connected(const struct survivors *s, unsigned n_needed) {
        for (unsigned set = (1U << s->n) - 1; set > 0; set--) {
                bool is_connected = (unsigned) __builtin_popcount(set) >= n_needed;

                for (unsigned i = 0; is_connected && i < s->n; i++)
                        is_connected = !(set & 1U << i) || !(set & s->unlinked[i]);
                if (is_connected)
                        return true;
        }
        return false;
}

/* During a change of members, the old and the new voters each need a majority. */
static bool keeps_majority(const struct stop_rules *rules,
                           const Drmq__Proto__ShardView *view,
                           bool of_old_voters,
                           const uint64_t *nodes,
                           size_t n_nodes,
                           char why[static STOP_WHY_MAX]) {
        unsigned n_voters = 0, n_stopping = 0;
        struct survivors s = {};

        for (size_t i = 0; i < view->n_member; i++) {
                const Drmq__Proto__ShardMember *m = view->member[i];
                const char *fault;

                if (!(of_old_voters ? m->is_old_voter : m->is_voter))
                        continue;
                if (++n_voters > VOTERS_MAX)
                        return explain(why, "it has too many voters");
                if (is_among(m->node_id, nodes, n_nodes))
                        n_stopping++;
                else if ((fault = shard_member_fault(rules, m)))
                        explain(why, "node %" PRIu64 " %s", m->node_id, fault);
                else
                        add_survivor(
                                rules->census, &s, census_find(rules->census, m->node_id), why);
        }
        if (n_stopping > 0 && 2 * n_stopping >= n_voters)
                return explain(
                        why, "%u of its %u voters would remain", n_voters - n_stopping, n_voters);
        return n_stopping == 0 || has_connected(&s, n_voters / 2 + 1);
}

bool shard_can_lose(const struct stop_rules *rules,
                    const Drmq__Proto__ShardView *view,
                    const uint64_t *nodes,
                    size_t n_nodes,
                    char why[static STOP_WHY_MAX]) {
        return keeps_majority(rules, view, /* of_old_voters= */ false, nodes, n_nodes, why) &&
               keeps_majority(rules, view, /* of_old_voters= */ true, nodes, n_nodes, why);
}

uint64_t shard_critical_node(const struct stop_rules *rules,
                             const Drmq__Proto__ShardView *view,
                             uint64_t except,
                             char why[static STOP_WHY_MAX]) {
        for (size_t i = 0; i < view->n_member; i++) {
                const Drmq__Proto__ShardMember *m = view->member[i];

                if ((m->is_voter || m->is_old_voter) && m->node_id != except &&
                    !shard_can_lose(rules, view, &m->node_id, 1, why))
                        return m->node_id;
        }
        return 0;
}

bool shard_has_few_replicas(const struct census *c, const Drmq__Proto__ShardView *view) {
        size_t n = 0;

        if (view->shard > 0)
                return view->n_node < STOP_REPLICAS_MIN;
        for (size_t i = 0; i < c->n; i++)
                n += census_is_member(c->nodes + i);
        return n < STOP_REPLICAS_MIN;
}

void problems_of_failover(struct problem_list *l,
                          const struct census *c,
                          const Drmq__Proto__ShardView *view) {
        const struct stop_rules rules = { c, PROBLEM_LAG_USEC_MAX, .excuses_faults = true };
        char why[STOP_WHY_MAX];
        const uint64_t id = shard_has_few_replicas(c, view)
                                    ? 0
                                    : shard_critical_node(&rules, view, /* except= */ 0, why);

        if (id != 0)
                problem_add(l,
                            PROBLEM_NODE_CRITICAL,
                            id,
                            PROBLEM_NO_SHARD,
                            "shard %" PRIu64 " cannot lose node %" PRIu64 " (%s)",
                            view->shard,
                            id,
                            why);
}
