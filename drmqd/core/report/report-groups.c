/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node reports of consumer groups: of each group and topic, the sum of the partitions that this
 * node leads, so that the sum over all nodes is the whole. Those past METRICS_GROUPS_MAX are in one sample
 * without labels.
 */
#include "drmqd/core/report/report-groups.h"

#include "base/alloc.h"
#include "base/map.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

enum group_value {
        VALUE_LAG,
        VALUE_MEMBERS,
        VALUE_LEASES,
        VALUE_WAITING,
        VALUE_DELAYED,
        VALUE_REDELIVERED,
        VALUE_DEAD,
        VALUE_LOST,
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
};

struct key {
        const char *group, *topic;
};

static int series_compare(const void *key, const struct map_node *n) {
        const struct series *s = CONTAINER_OF(n, struct series, by_names);
        const struct key *k = key;
        int r = strcmp(k->group, s->group);

        return r != 0 ? r : strcmp(k->topic, s->topic);
}

static void series_add(struct series *s, struct group *g) {
        uint64_t n_done = g->next_offset > g->first_offset
                                  ? offsets_count(&g->done, g->first_offset, g->next_offset - 1)
                                  : 0;

        s->values[VALUE_LAG] += g->partition->next_offset - g->first_offset - n_done;
        s->values[VALUE_MEMBERS] = MAX(s->values[VALUE_MEMBERS], (uint64_t) g->members.n_nodes);
        s->values[VALUE_LEASES] += g->n_leased;
        s->values[VALUE_WAITING] += g->n_waiting[WAITING_READY];
        s->values[VALUE_DELAYED] += g->n_waiting[WAITING_DELAYED];
        s->values[VALUE_REDELIVERED] += g->n_redelivered;
        s->values[VALUE_DEAD] += g->n_dead;
        s->values[VALUE_LOST] += g->n_lost;
}

/* The one that it counts for: @all has room for METRICS_GROUPS_MAX, and the rest behind them. */
static struct series *series_of(struct map *by_names, struct series *all, struct key key) {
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
                                series_add(series_of(by_names,
                                                     all,
                                                     (struct key){ g->name, tp->topic->name }),
                                           g);
                }
        }
}

int report_groups(struct exposition *e, const struct broker *b) {
        _cleanup_(mem_freep) struct series *all = new0(struct series, METRICS_GROUPS_MAX + 1);
        struct map by_names;

        if (!all)
                return -ENOMEM;
        map_init(&by_names, series_compare);
        gather(b, &by_names, all);
        for (unsigned v = 0; v < _GROUP_VALUE_MAX; v++) {
                exposition_family(e, families[v].name, families[v].type, families[v].help);
                MAP_FOREACH(&by_names, n) {
                        const struct series *s = CONTAINER_OF(n, struct series, by_names);

                        exposition_number(e,
                                          (const struct label[]){ { "group", s->group },
                                                                  { "topic", s->topic } },
                                          2,
                                          s->values[v]);
                }
                exposition_number(e, NULL, 0, all[METRICS_GROUPS_MAX].values[v]);
        }
        return 0;
}
