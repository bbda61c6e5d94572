/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metrics of consumer groups (group-sums.h). Each node reports the partitions that it leads, so that the sum over
 * all nodes is the whole. A gauge is omitted if a shard without a quorum would make that sum too low.
 *
 * A gauge without labels is reported only if it stands for some group, because its 0 would read as "no backlog". A
 * counter without labels is always reported, so that an alert sees its first increase.
 */
#include "drmqd/core/report/report-groups.h"

#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/node/route.h"

static const struct {
        const char *name, *type, *help;
} families[_GROUP_VALUE_MAX] = {
        [VALUE_LAG] = { "drmq_group_lag_messages",
                        "gauge",
                        "Messages that the consumer group has not finished processing." },
        [VALUE_MEMBERS] = { "drmq_group_members",
                            "gauge",
                            "Workers of the consumer group, on the partitions that this node leads." },
        [VALUE_LEASES] = { "drmq_group_leases_messages",
                           "gauge",
                           "Messages currently leased to members." },
        [VALUE_WAITING] = { "drmq_group_waiting_messages",
                            "gauge",
                            "Messages waiting for redelivery to the next member with "
                            "free capacity." },
        [VALUE_DELAYED] = { "drmq_group_delayed_messages",
                            "gauge",
                            "Messages scheduled for later delivery, because of a retry back-off "
                            "or their own delay." },
        [VALUE_RETRYING] = { "drmq_group_retrying_messages",
                             "gauge",
                             "Delayed messages that are in a retry back-off." },
        [VALUE_DUE] = { "drmq_group_due_messages",
                        "gauge",
                        "Messages that are due and wait for a consumer, in any kind of group." },
        [VALUE_OLDEST_DUE] = { "drmq_group_oldest_due_seconds",
                               "gauge",
                               "How long the oldest of the due messages has been due." },
        [VALUE_THROTTLED] = { "drmq_group_throttled_partitions",
                              "gauge",
                              "Partitions whose messages wait for the consumer group's rate or "
                              "concurrency limit." },
        [VALUE_PRIORITIZED] = { "drmq_group_priority_messages",
                                "gauge",
                                "Messages with a priority above 0 that are due and wait for their "
                                "first delivery." },
        [VALUE_KEY_BLOCKED] = { "drmq_group_key_blocked_messages",
                                "gauge",
                                "Messages that wait for another message with the same key." },
        [VALUE_KEYS_FULL] = { "drmq_group_key_stalled_partitions",
                              "gauge",
                              "Partitions with so many messages blocked by their key that later "
                              "messages wait too, whatever their key." },
        [VALUE_REDELIVERED] = { "drmq_group_redelivered_total",
                                "counter",
                                "Redeliveries of previously delivered messages." },
        [VALUE_DEAD] = { "drmq_group_dead_total", "counter", "Messages that became dead letters." },
        [VALUE_LOST] = { "drmq_group_lost_total",
                         "counter",
                         "Messages that the consumer group skipped because retention removed them, "
                         "or because they are corrupt on every replica." },
};

struct outage {
        bool is_lost[SHARD_NUMBER_MAX + 1]; /* the shard has no quorum */
        bool has_lost;
};

/* Without a replica of the shard, this node can tell only from the nodes that are up. */
static bool lacks_quorum(const struct broker *b, uint64_t number) {
        const struct shard *s = broker_find_shard(b, number);
        const struct cluster_shard *c;
        unsigned n_up = 0;

        if (s)
                return !s->raft || raft_leader(s->raft) == 0;
        c = cluster_shard(&broker_metadata_state(b)->cluster, number);
        if (!c || !cluster_shard_is_made(c))
                return false;
        for (unsigned i = 0; i < c->n_nodes; i++)
                n_up += c->nodes[i] == b->shard_config.node_id ||
                        peers_is_up(b->peers, c->nodes[i]);
        return 2 * n_up <= c->n_nodes;
}

static void find_outage(const struct broker *b, struct outage *o) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const uint64_t number = CONTAINER_OF(i, struct cluster_shard, by_number)->number;

                o->is_lost[number] = number != SHARD_METADATA && lacks_quorum(b, number);
                o->has_lost = o->has_lost || o->is_lost[number];
        }
}

static bool is_unknown(const struct broker *b, const struct outage *o, const char *topic) {
        const struct topic *t = o->has_lost ? state_topic(broker_metadata_state(b), topic) : NULL;

        for (uint32_t i = 0; t && i < t->n_partitions; i++)
                if (t->partitions[i]->shard <= SHARD_NUMBER_MAX &&
                    o->is_lost[t->partitions[i]->shard])
                        return true;
        return false;
}

static void report_total(
        struct exposition *e, const char *name, const char *type, const char *help, uint64_t n) {
        exposition_family(e, name, type, help);
        exposition_number(e, NULL, 0, n);
}

static void
report_gauge(struct exposition *e, const char *name, const char *help, bool is_known, uint64_t n) {
        exposition_family(e, name, "gauge", help);
        if (is_known)
                exposition_number(e, NULL, 0, n);
}

/* The gauges are 0 except on the coordinator, so that the sum over all nodes is the whole. */
static void
report_ordered(struct exposition *e, const struct broker *b, const struct group_sums *sums) {
        const struct ordered_counters *counters = ordered_counters(b->ordered);
        const bool is_known = !lacks_quorum(b, SHARD_METADATA);

        report_gauge(e,
                     "drmq_ordered_groups",
                     "Ordered groups that have members.",
                     is_known,
                     sums->n_ordered_groups);
        report_gauge(e,
                     "drmq_ordered_members",
                     "Members of ordered groups.",
                     is_known,
                     sums->n_ordered_members);
        report_gauge(e,
                     "drmq_ordered_partitions",
                     "Partitions that members of ordered groups own.",
                     is_known,
                     sums->n_ordered_partitions);
        report_gauge(e,
                     "drmq_ordered_revoked_partitions",
                     "Partitions whose owner has yet to give them up.",
                     is_known,
                     sums->n_revoked);
        report_total(e,
                     "drmq_ordered_rebalances_total",
                     "counter",
                     "New assignments that this node computed.",
                     counters->n_rebalances);
        report_total(e,
                     "drmq_ordered_expelled_total",
                     "counter",
                     "Members that this node expelled for missing their heartbeats.",
                     counters->n_expelled);
        report_total(e,
                     "drmq_ordered_stale_commits_total",
                     "counter",
                     "Commits rejected because the member did not own the partition.",
                     counters->n_stale_commits);
}

static void report_series(struct exposition *e,
                          const struct broker *b,
                          const struct outage *o,
                          const struct series_table *t,
                          enum group_value v) {
        MAP_FOREACH(&t->by_names, n) {
                const struct group_series *s = CONTAINER_OF(n, struct group_series, by_names);

                if ((v >= VALUE_DUE ? s->has_due : s->has_rest) &&
                    !(streq(families[v].type, "gauge") && is_unknown(b, o, s->topic)))
                        exposition_number(e,
                                          (const struct label[]){ { "group", s->group },
                                                                  { "topic", s->topic } },
                                          2,
                                          s->values[v]);
        }
}

static void report_offset_groups(struct exposition *e,
                                 const struct broker *b,
                                 const struct outage *o,
                                 const struct series_table *t) {
        exposition_family(e,
                          "drmq_offset_group_lag_messages",
                          "gauge",
                          "Messages that a Kafka group, an ordered group or a standalone consumer "
                          "has not committed.");
        report_series(e, b, o, t, VALUE_LAG);
        if (!o->has_lost && t->others.has_rest)
                exposition_number(e, NULL, 0, t->others.values[VALUE_LAG]);
        exposition_family(
                e,
                "drmq_offset_group_members",
                "gauge",
                "Members of a Kafka group or an ordered group that subscribe to the topic.");
        if (lacks_quorum(b, SHARD_METADATA)) /* members are state of shard 0 */
                return;
        report_series(e, b, &(const struct outage){}, t, VALUE_MEMBERS);
        if (t->others.has_rest)
                exposition_number(e, NULL, 0, t->others.values[VALUE_MEMBERS]);
}

void report_groups(struct exposition *e, const struct broker *b, const struct group_sums *sums) {
        struct outage o = {};
        uint64_t n_idle = 0;

        find_outage(b, &o);
        for (enum group_value v = 0; v < _GROUP_VALUE_MAX; v++) {
                const uint64_t leased = sums->leases.others.values[v];
                const uint64_t committed = v >= VALUE_DUE ? sums->offsets.others.values[v] : 0;
                const bool has_others = sums->leases.others.has_rest ||
                                        (v >= VALUE_DUE && sums->offsets.others.has_rest);

                exposition_family(e, families[v].name, families[v].type, families[v].help);
                report_series(e, b, &o, &sums->leases, v);
                if (v >= VALUE_DUE)
                        report_series(e, b, &o, &sums->offsets, v);
                if ((!o.has_lost && has_others) || !streq(families[v].type, "gauge"))
                        exposition_number(e,
                                          NULL,
                                          0,
                                          v == VALUE_OLDEST_DUE ? MAX(leased, committed)
                                                                : leased + committed);
        }
        report_ordered(e, b, sums);
        report_offset_groups(e, b, &o, &sums->offsets);

        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->coordinator)
                        n_idle += idle_sweeper_count(
                                coordinator_idle_sweeper(b->shards[i]->coordinator));
        report_total(e,
                     "drmq_idle_group_partitions",
                     "gauge",
                     "Idle groups, counted once for each partition (groups.idle_after).",
                     n_idle);
}
