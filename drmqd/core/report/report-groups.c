/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node reports of consumer groups: of each group and topic, the sum of the partitions that this
 * node leads, so that the sum over all nodes is the whole. Those past METRICS_GROUPS_MAX are in one sample
 * without labels. A gauge is omitted if a shard without a quorum would make that sum too low.
 */
#include "drmqd/core/report/report-groups.h"

#include "base/alloc.h"
#include "base/map.h"
#include "drmqd/core/groups/ages.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/lag.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "state/groups/dead-letter.h"
#include "state/groups/group-keys.h"

enum group_value {
        VALUE_LAG,
        VALUE_MEMBERS,
        VALUE_LEASES,
        VALUE_WAITING,
        VALUE_DELAYED,
        VALUE_RETRYING,
        VALUE_PRIORITIZED,
        VALUE_KEY_BLOCKED,
        VALUE_KEYS_FULL,
        VALUE_REDELIVERED,
        VALUE_DEAD,
        VALUE_LOST,
        VALUE_THROTTLED,
        VALUE_DUE, /* from here on, for every kind of group */
        VALUE_OLDEST_DUE,
        _GROUP_VALUE_MAX,
};

static const struct {
        const char *name, *type, *help;
} families[_GROUP_VALUE_MAX] = {
        [VALUE_LAG] = { "drmq_group_lag_messages",
                        "gauge",
                        "Messages that the consumer group has not finished processing." },
        [VALUE_MEMBERS] = { "drmq_group_members",
                            "gauge",
                            "Members of the consumer group, counted on the partition that "
                            "has the most." },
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

struct series {
        struct map_node by_names;
        const char *group, *topic; /* the state's */
        uint64_t values[_GROUP_VALUE_MAX];
        bool is_unknown;
};

struct series_key {
        const char *group, *topic;
};

static int series_compare(const void *key, const struct map_node *n) {
        const struct series *s = CONTAINER_OF(n, struct series, by_names);
        const struct series_key *k = key;
        int r = strcmp(k->group, s->group);

        return r != 0 ? r : strcmp(k->topic, s->topic);
}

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

/* Marks the series whose topic has a partition without a quorum. The one without labels may be of any topic. */
static void mark_unknown(const struct broker *b, const struct map *by_names, struct series *all) {
        const struct state *metadata = broker_metadata_state(b);
        bool is_lost[SHARD_NUMBER_MAX + 1] = {}, has_lost = false;

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const uint64_t number = CONTAINER_OF(i, struct cluster_shard, by_number)->number;

                is_lost[number] = number != SHARD_METADATA && lacks_quorum(b, number);
                has_lost = has_lost || is_lost[number];
        }
        all[METRICS_GROUPS_MAX].is_unknown = has_lost;
        for (size_t i = 0; has_lost && i < by_names->n_nodes; i++) {
                const struct topic *t = state_topic(metadata, all[i].topic);

                for (uint32_t k = 0; t && k < t->n_partitions && !all[i].is_unknown; k++)
                        all[i].is_unknown = t->partitions[k]->shard <= SHARD_NUMBER_MAX &&
                                            is_lost[t->partitions[k]->shard];
        }
}

static void series_add_due(struct series *s, uint64_t n, uint64_t age_ms) {
        s->values[VALUE_DUE] += n;
        s->values[VALUE_OLDEST_DUE] = MAX(s->values[VALUE_OLDEST_DUE], age_ms / 1000);
}

static void series_add(struct series *s, const struct shard *shard, struct group *g) {
        const struct job_counts counts = shard_job_counts(shard, g);

        s->values[VALUE_LAG] += job_counts_sum(&counts);
        s->values[VALUE_MEMBERS] = MAX(s->values[VALUE_MEMBERS], (uint64_t) g->members.n_nodes);
        s->values[VALUE_LEASES] += g->n_leased;
        s->values[VALUE_WAITING] +=
                g->n_waiting[WAITING_READY] + (group_moves_ahead(g) ? 0 : group_n_due(g));
        s->values[VALUE_DELAYED] += counts.n_delayed + counts.n_retrying;
        s->values[VALUE_RETRYING] += counts.n_retrying;
        s->values[VALUE_PRIORITIZED] += group_n_above_level(g, 0);
        s->values[VALUE_KEY_BLOCKED] += group_keys_n_blocked(g);
        s->values[VALUE_KEYS_FULL] += group_keys_are_stalled(g);
        s->values[VALUE_REDELIVERED] += g->n_redelivered;
        s->values[VALUE_DEAD] += g->n_dead;
        s->values[VALUE_THROTTLED] += g->limits.is_queued && counts.n_ready > 0;
        s->values[VALUE_LOST] += g->n_lost;
        /* The backlog of that group consists of dead letters, which have an alert of their own. */
        if (counts.n_ready > 0 && !streq(g->name, REDRIVE_GROUP))
                series_add_due(s,
                               counts.n_ready,
                               ages_of_group_ms(coordinator_ages(shard->coordinator), g));
}

/* The one that it counts for: @all has room for METRICS_GROUPS_MAX, and the rest behind them. */
static struct series *series_of(struct map *by_names, struct series *all, struct series_key key) {
        struct map_node *n = map_find(by_names, &key);
        struct series *s;

        if (n)
                return CONTAINER_OF(n, struct series, by_names);
        if (by_names->n_nodes == METRICS_GROUPS_MAX)
                return all + METRICS_GROUPS_MAX;

        s = all + by_names->n_nodes;
        s->group = key.group;
        s->topic = key.topic;
        (void) map_insert(by_names, &key, &s->by_names, NULL); /* not there: looked before */
        return s;
}

static void gather(const struct broker *b, struct map *by_names, struct series *all) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (!s->state || !shard_is_writable(s))
                        continue;
                MAP_FOREACH(&s->state->groups.by_id, n) {
                        struct group *g = CONTAINER_OF(n, struct group, by_id);
                        const struct topic_partition *tp =
                                state_topic_partition(broker_metadata_state(b), g->partition->id);

                        if (tp) /* else it is being deleted */
                                series_add(
                                        series_of(by_names,
                                                  all,
                                                  (struct series_key){ g->name, tp->topic->name }),
                                        s,
                                        g);
                }
        }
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
static void report_ordered(struct exposition *e, const struct broker *b) {
        const struct ordered_counters *counters = ordered_counters(b->ordered);
        const bool is_known = !lacks_quorum(b, SHARD_METADATA);
        uint64_t n_groups = 0, n_members = 0, n_partitions = 0, n_revoked = 0;

        if (b->n_shards > 0 && shard_is_writable(broker_metadata(b)))
                MAP_FOREACH(&broker_metadata_state(b)->ordered.by_name, n) {
                        const struct ordered_group *g =
                                CONTAINER_OF(n, struct ordered_group, by_name);

                        n_groups++;
                        n_members += g->members.n_nodes;
                        n_partitions += g->partitions.n_nodes;
                        MAP_FOREACH(&g->members, i)
                                n_revoked +=
                                        CONTAINER_OF(i, struct ordered_member, by_name)->n_revoked;
                }
        report_gauge(
                e, "drmq_ordered_groups", "Ordered groups that have members.", is_known, n_groups);
        report_gauge(e, "drmq_ordered_members", "Members of ordered groups.", is_known, n_members);
        report_gauge(e,
                     "drmq_ordered_partitions",
                     "Partitions that members of ordered groups own.",
                     is_known,
                     n_partitions);
        report_gauge(e,
                     "drmq_ordered_revoked_partitions",
                     "Partitions whose owner has yet to give them up.",
                     is_known,
                     n_revoked);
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
                          const struct map *by_names,
                          const struct series *all,
                          enum group_value v) {
        const bool is_gauge = streq(families[v].type, "gauge");

        MAP_FOREACH(by_names, n) {
                const struct series *s = CONTAINER_OF(n, struct series, by_names);

                if (is_gauge && s->is_unknown)
                        continue;
                exposition_number(
                        e,
                        (const struct label[]){ { "group", s->group }, { "topic", s->topic } },
                        2,
                        s->values[v]);
        }
        if (!is_gauge || !all[METRICS_GROUPS_MAX].is_unknown)
                exposition_number(e, NULL, 0, all[METRICS_GROUPS_MAX].values[v]);
}

static void gather_positions(const struct broker *b,
                             const struct shard *s,
                             struct map *by_names,
                             struct series *all) {
        MAP_FOREACH(&s->state->positions, n) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(b), p->partition_id);
                const struct partition *partition = state_partition(s->state, p->partition_id);

                if (tp)
                        series_of(by_names, all, (struct series_key){ p->group, tp->topic->name })
                                ->values[VALUE_LAG] += shard_offset_lag(s, partition, p->offset);
        }
}

static void
gather_members(const struct ordered_group *g, struct map *by_names, struct series *all) {
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                for (size_t i = 0; i < m->n_topics; i++)
                        series_of(by_names, all, (struct series_key){ g->name, m->topics[i] })
                                ->values[VALUE_MEMBERS]++;
        }
}

/* The groups that commit offsets. @all is reused. */
static void report_offset_groups(struct exposition *e, const struct broker *b, struct series *all) {
        const bool lacks_coordinator = lacks_quorum(b, SHARD_METADATA);
        struct map by_names;

        memset(all, 0, (METRICS_GROUPS_MAX + 1) * sizeof(*all));
        map_init(&by_names, series_compare);
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (!s->state || !shard_is_writable(s))
                        continue;
                MAP_FOREACH(&s->state->ordered.by_name, n)
                        gather_members(
                                CONTAINER_OF(n, struct ordered_group, by_name), &by_names, all);
                gather_positions(b, s, &by_names, all);
        }
        mark_unknown(b, &by_names, all);
        exposition_family(e,
                          "drmq_offset_group_lag_messages",
                          "gauge",
                          "Messages after the committed offsets of a Kafka group, an ordered group "
                          "or a standalone consumer.");
        report_series(e, &by_names, all, VALUE_LAG);
        exposition_family(
                e,
                "drmq_offset_group_members",
                "gauge",
                "Members of a Kafka group or an ordered group that subscribe to the topic.");
        for (size_t i = 0; i <= METRICS_GROUPS_MAX; i++) /* members are state of shard 0 */
                all[i].is_unknown = lacks_coordinator;
        report_series(e, &by_names, all, VALUE_MEMBERS);
}

struct due_readers {
        struct broker *broker;
        const struct shard *shard;
        struct map *by_names;
        struct series *all;
};

static void add_due_reader(const struct due_readers *d,
                           const char *group,
                           uint64_t partition_id,
                           uint64_t offset) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(d->broker), partition_id);
        const struct partition *p = state_partition(d->shard->state, partition_id);
        const uint64_t n = shard_offset_lag(d->shard, p, offset);
        struct ages *ages = coordinator_ages(d->shard->coordinator);

        if (tp)
                series_add_due(series_of(d->by_names,
                                         d->all,
                                         (struct series_key){ group, tp->topic->name }),
                               n,
                               n > 0 ? ages_of_offset_ms(ages, group, p, offset) : 0);
}

static void
add_uncommitted(const char *group, const struct partition *p, bool is_kafka, void *userdata) {
        const struct due_readers *d = userdata;

        add_due_reader(
                d, group, p->id, is_kafka ? starts_estimate(d->broker, p, group) : p->first_offset);
}

/* Adds the groups that commit offsets to the series of the lease groups. */
static void gather_due(const struct broker *b, struct map *by_names, struct series *all) {
        for (size_t i = 0; i < b->n_shards; i++) {
                struct due_readers d = { (struct broker *) b, b->shards[i], by_names, all };

                if (!d.shard->state || !shard_is_writable(d.shard))
                        continue;
                MAP_FOREACH(&d.shard->state->positions, n) {
                        const struct position *p = CONTAINER_OF(n, struct position, by_key);

                        add_due_reader(&d, p->group, p->partition_id, p->offset);
                }
                each_uncommitted(b, d.shard, add_uncommitted, &d);
        }
        mark_unknown(b, by_names, all);
}

int report_groups(struct exposition *e, const struct broker *b) {
        _cleanup_(mem_freep) struct series *all = new0(struct series, METRICS_GROUPS_MAX + 1);
        struct map by_names;

        if (!all)
                return -ENOMEM;
        map_init(&by_names, series_compare);
        gather(b, &by_names, all);
        mark_unknown(b, &by_names, all);
        for (unsigned v = 0; v < _GROUP_VALUE_MAX; v++) {
                if (v == VALUE_DUE)
                        gather_due(b, &by_names, all);
                exposition_family(e, families[v].name, families[v].type, families[v].help);
                report_series(e, &by_names, all, (enum group_value) v);
        }
        report_ordered(e, b);
        report_offset_groups(e, b, all);
        return 0;
}
