/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/health.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/report/report-cold.h"
#include "drmqd/core/report/report-transactions.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "raft/membership.h"
#include "state/cluster/shortfall.h"

struct reason {
        char *dest;
        size_t n_dest;
};

/* Always returns true, so that a check can end with "return explain(...)". */
static _printf_(2, 3) bool explain(const struct reason *why, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(why->dest, why->n_dest, format, ap);
        va_end(ap);
        return true;
}

bool broker_ignores_peers(const struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_node *self = cluster_node(c, b->shard_config.node_id);

        /* A node that joined replays the history of its cluster, which may begin with a single node. */
        if (!b->has_peers || !self || self->incarnation != b->shard_config.incarnation ||
            !shard_is_alone(broker_metadata(b)))
                return false;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n != self && n->state != NODE_REMOVED)
                        return false;
        }
        /* --join gives no node IDs, so any removed node may be the one that it names. */
        for (size_t i = 0; i < b->n_named; i++)
                if (b->named[i].node_id > 0 ? !cluster_node(c, b->named[i].node_id)
                                            : c->nodes.n_nodes == 1)
                        return true;
        return false;
}

/* ---- Problems that keep the node from serving ---- */

static bool has_no_leader(const struct shard *s) {
        return s->raft && !s->has_failed &&
               (raft_leader(s->raft) == 0 ||
                (raft_role(s->raft) == RAFT_LEADER && !shard_is_writable(s)));
}

/* Why a shard does not serve in full; NULL: it does. */
static const char *shard_trouble(const struct shard *s) {
        struct shard_log_stats stats;

        if (s->has_failed)
                return "has failed";
        if (!s->raft)
                return "rejects writes: the end of its log is corrupt";
        if (has_no_leader(s))
                return "has no leader";
        shard_log_stats(s->log, &stats);
        if (shard_lacks_room(s))
                return "rejects writes: the disks of too many other nodes are nearly full";
        if (stats.is_short_of_space)
                return "rejects writes: the disk is full";
        return stats.is_below_reserve ? "rejects writes: free disk space is down to the reserve"
                                      : NULL;
}

/* ---- Problems that only degrade it. Each function returns whether it found one. ---- */

static bool find_bad_data(const struct broker *b, const struct reason *why) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->report.n_damaged_regions > 0 ||
                    scrubber_n_corrupt(b->scrubber, b->shards[i]->number) > 0)
                        return explain(
                                why, "shard %" PRIu64 " has corrupt regions", b->shards[i]->number);
        for (size_t i = 0; i < b->n_shards; i++)
                if (shard_differs(b->shards[i]))
                        return explain(why,
                                       "shard %" PRIu64 " differs from another replica",
                                       b->shards[i]->number);
        for (size_t i = 0; i < b->n_shards; i++) {
                struct cleaner_status cleaner;

                cleaner_status(b->shards[i]->cleaner, &cleaner);
                if (cleaner.is_overdue)
                        return explain(why,
                                       "shard %" PRIu64
                                       " has kept purged messages for longer than log.clean_within",
                                       b->shards[i]->number);
        }
        return false;
}

static bool find_absent_node(const struct broker *b, const struct reason *why) {
        if (broker_ignores_peers(b))
                return explain(why, "this one-node cluster ignores --peers and --join");

        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state != NODE_REMOVED && !peers_is_up(b->peers, n->id))
                        return explain(why,
                                       "node %" PRIu64 " %s",
                                       n->id,
                                       n->incarnation == 0 ? "has not joined yet" : "is down");
        }
        return false;
}

static bool is_member(const struct shard *s) {
        return s && membership_find(raft_membership(s->raft), s->node_id, s->incarnation);
}

/* Finds a shard that this node should hold but has not been added to yet. */
static bool find_missing_replica(const struct broker *b, const struct reason *why) {
        if (!is_member(broker_metadata(b)))
                return explain(why, "this node is catching up on shard %u", SHARD_METADATA);

        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (cluster_shard_has(c, b->shard_config.node_id) &&
                    !is_member(broker_find_shard(b, c->number)))
                        return explain(
                                why, "this node is catching up on shard %" PRIu64, c->number);
        }
        return false;
}

/* A node that lost its disk stays a voter under its old incarnation until the new one has caught up. */
static bool is_replaced(const struct cluster *c, const struct raft_member *m) {
        const struct cluster_node *n = cluster_node(c, m->node_id);

        return n && n->incarnation != 0 && n->incarnation != m->incarnation;
}

static unsigned voters_due(const struct cluster *c, uint64_t number) {
        const struct cluster_shard *placement = cluster_shard(c, number);
        unsigned n = 0, n_max = CLUSTER_METADATA_VOTERS_MAX;

        if (number != SHARD_METADATA)
                return placement ? placement->n_nodes : 0;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                n += node->state == NODE_ACTIVE && node->incarnation != 0 &&
                     node_labels_have_role(&node->labels, NODE_ROLE_METADATA);
                if (node->state != NODE_REMOVED && node->labels.rack[0])
                        n_max = 3; /* more could put half of the voters in one rack */
        }
        return MIN(n, n_max);
}

static bool
find_missing_voter(const struct cluster *c, const struct shard *s, const struct reason *why) {
        const struct raft_membership *m = raft_membership(s->raft);
        const unsigned n_due = voters_due(c, s->number);
        unsigned n_voters = 0;

        for (unsigned i = 0; i < m->n; i++)
                n_voters += (m->members[i].flags & RAFT_VOTER) && !is_replaced(c, m->members + i);
        if (n_voters < n_due)
                return explain(
                        why, "shard %" PRIu64 " has %u of %u voters", s->number, n_voters, n_due);
        if (membership_is_joint(m) || raft_committed_membership(s->raft)->index != m->index)
                return explain(why, "shard %" PRIu64 " is changing its members", s->number);
        return false;
}

static bool
find_lagging_member(const struct broker *b, const struct shard *s, const struct reason *why) {
        if (!shard_is_leader(s))
                return false;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;
                struct vitals_lag lag;

                raft_member_status(s->raft, i, &m);
                if (m.member.node_id == s->node_id)
                        continue;
                vitals_lag(&s->vitals,
                           io_now(b->io),
                           m.match_index,
                           shard_log_last_index(s->log),
                           /* n_bytes= */ 0,
                           &lag);
                if (!m.is_active || m.state == RAFT_SNAPSHOT || lag.usec > CLUSTER_LAG_USEC_MAX)
                        return explain(why,
                                       "node %" PRIu64 " is %s shard %" PRIu64,
                                       m.member.node_id,
                                       m.is_active ? "catching up on" : "not replicating",
                                       s->number);
        }
        return false;
}

static bool find_shortfall(const struct broker *b, const struct reason *why) {
        struct shortfall_search search = { .metadata = broker_metadata_state(b) };
        char text[SHORTFALL_TEXT_MAX];
        struct shortfall s;

        return shortfall_next(&search, &s) && explain(why, "%s", shortfall_format(&s, text));
}

static bool find_stuck_schedules(const struct broker *b, const struct reason *why) {
        const uint64_t n = b->metrics.n_schedules[SCHEDULE_BLOCKED] +
                           b->metrics.n_schedules[SCHEDULE_SUSPENDED];

        return n > 0 && explain(why, "%" PRIu64 " schedule%s cannot fire", n, n == 1 ? "" : "s");
}

/* It names no topic, because /health needs no login. */
static bool find_failing_mirrors(const struct broker *b, const struct reason *why) {
        struct mirror_status status;
        uint64_t n = 0;

        for (const struct topic *t = NULL; (t = mirror_next_status(b, t, &status));)
                n += status.problem[0] != '\0';
        return n > 0 &&
               explain(why, "%" PRIu64 " mirror%s not being copied", n, n == 1 ? " is" : "s are");
}

static bool find_overdue_transaction(const struct broker *b, const struct reason *why) {
        return transactions_count_overdue(b) > 0 &&
               explain(why,
                       "a transaction is past its timeout, and waits for a shard that has no leader");
}

/* A replica that is moving to or from this node hears no leader for a moment. */
static bool is_in_transit(const struct broker *b, const struct shard *s) {
        const struct cluster_shard *c =
                cluster_shard(&broker_metadata_state(b)->cluster, s->number);

        return s->number != SHARD_METADATA && c && has_no_leader(s) &&
               !(is_member(s) && cluster_shard_has(c, s->node_id)) &&
               vitals_no_quorum_usec(&s->vitals, io_now(b->io)) < CLUSTER_LAG_USEC_MAX;
}

/* Requires that no shard has trouble, so that each has its Raft instance. */
static bool find_degradation(const struct broker *b, const struct reason *why) {
        if (find_bad_data(b, why) || find_absent_node(b, why) || find_missing_replica(b, why))
                return true;

        for (size_t i = 0; i < b->n_shards; i++)
                if (find_missing_voter(&broker_metadata_state(b)->cluster, b->shards[i], why) ||
                    find_lagging_member(b, b->shards[i], why))
                        return true;
        return find_shortfall(b, why) || find_stuck_schedules(b, why) ||
               find_overdue_transaction(b, why) || find_failing_mirrors(b, why) ||
               cold_find_problem(b, why->dest, why->n_dest);
}

enum broker_condition broker_condition(const struct broker *b, char *dest, size_t n_dest) {
        const struct reason why = { dest, n_dest };

        assert(b);
        assert(dest && n_dest > 0);

        dest[0] = '\0';
        if (b->stage != BROKER_SERVING) {
                explain(&why,
                        "the node %s",
                        b->stage == BROKER_STARTING ? "is starting"
                        : b->stage == BROKER_FAILED ? "has failed"
                                                    : "is stopping");
                return BROKER_UNAVAILABLE;
        }
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const char *trouble = is_in_transit(b, s) ? NULL : shard_trouble(s);

                if (trouble) {
                        explain(&why, "shard %" PRIu64 " %s", s->number, trouble);
                        return has_no_leader(s) ? BROKER_NO_QUORUM : BROKER_UNAVAILABLE;
                }
        }
        return find_degradation(b, &why) || auth_find_problem(b, dest, n_dest) ? BROKER_DEGRADED
                                                                               : BROKER_HEALTHY;
}

bool broker_health(const struct broker *b, char *dest, size_t n_dest) {
        char why[BROKER_PROBLEM_MAX];
        const enum broker_condition condition = broker_condition(b, why, sizeof(why));

        assert(dest);

        (void) snprintf(dest,
                        n_dest,
                        "%s%s",
                        condition == BROKER_HEALTHY    ? "ok"
                        : condition == BROKER_DEGRADED ? "ok, but "
                                                       : "",
                        why);
        return condition <= BROKER_DEGRADED;
}

void handle_health(struct request *r) {
        char text[256];
        const struct health_response answer = {
                .is_well = broker_health(r->broker, text, sizeof(text)),
                .text = text,
        };

        request_answer(r, &answer, NULL, 0, NULL, 0);
}
