/* SPDX-License-Identifier: Apache-2.0 */

/* The rates and the health that drmqctl and the live feed share, and how the feed combines reports that disagree. */

#include <stdio.h>

#include "api/health/inquiry.h"
#include "base/alloc.h"
#include "base/random.h"
#include "drmq-gateway/live/live-merge.h"
#include "tests/lib/test.h"

static double topic_rate(const struct meter *m, const char *topic) {
        return json_real_value(
                json_array_get(json_object_get(m->topics, topic), METER_MESSAGES_IN));
}

TEST(random_counters_are_summed_by_topic) {
        static const char *const topics[] = { "a", "b.c", "le" };
        struct random rng;

        random_init(&rng, 1);
        for (unsigned run = 0; run < 300; run++) {
                _cleanup_(meter_done) struct meter m = {};
                uint64_t sums[3] = {};
                char text[4096];
                int n = snprintf(text, sizeof(text), "drmq_messages_produced_total_x 9\n");

                for (unsigned i = 0; i < 20; i++) {
                        const uint64_t topic = random_below(&rng, 3),
                                       value = random_below(&rng, UINT32_MAX);

                        sums[topic] += value;
                        n += snprintf(
                                text + n,
                                sizeof(text) - (size_t) n,
                                "drmq_messages_produced_total{topic=\"%s\",partition=\"%u\"} %llu\n",
                                topics[topic],
                                i,
                                (unsigned long long) value);
                }
                ASSERT_OK(meter_parse(&m, text));
                ASSERT_EQ((uint64_t) m.counters[METER_MESSAGES_IN], sums[0] + sums[1] + sums[2]);
                for (size_t i = 0; i < 3; i++)
                        ASSERT_EQ((uint64_t) topic_rate(&m, topics[i]), sums[i]);
        }
}

TEST(rates_and_percentiles_cover_only_the_interval) {
        _cleanup_(meter_done) struct meter before = { .time_usec = USEC_PER_SEC }, after = {},
                                           rates = {};

        ASSERT_OK(meter_parse(&before,
                              "drmq_messages_produced_total{topic=\"busy\"} 100\n"
                              "drmq_messages_produced_total{topic=\"idle\"} 5\n"
                              "drmq_bytes_produced_total 900\n"
                              "drmq_produce_seconds_bucket{le=\"0.005\"} 1000\n"
                              "drmq_produce_seconds_bucket{le=\"0.01\"} 1000\n"
                              "drmq_produce_seconds_bucket{le=\"+Inf\"} 1000\n"));
        ASSERT_OK(meter_parse(&after,
                              "drmq_messages_produced_total{topic=\"busy\"} 300\n"
                              "drmq_messages_produced_total{topic=\"idle\"} 5\n"
                              "drmq_bytes_produced_total 1\n"
                              "drmq_produce_seconds_bucket{le=\"0.005\"} 1000\n"
                              "drmq_produce_seconds_bucket{le=\"0.01\"} 1090\n"
                              "drmq_produce_seconds_bucket{le=\"+Inf\"} 1100\n"));
        ASSERT_EQ(meter_advance(&before, &after, 3 * USEC_PER_SEC, &rates), 1);
        ASSERT_EQ((int) topic_rate(&rates, "busy"), 100);
        ASSERT_EQ((int) topic_rate(&rates, "idle"), 0);
        ASSERT_TRUE(rates.counters[METER_BYTES_IN] == 0);
        ASSERT_EQ((int) (meter_quantile(&rates, METER_PRODUCE, 0.45) * 10 + 0.5), 75);
        ASSERT_EQ((int) meter_quantile(&rates, METER_PRODUCE, 0.99), 10000);
        ASSERT_TRUE(meter_quantile(&rates, METER_FETCH, 0.5) < 0);
}

TEST(a_deleted_topic_counts_for_its_node_and_a_restart_has_no_rates) {
        static const struct {
                const char *labels;
                int cpu, total, is_known, rate;
        } readings[] = {
                { "{topic=\"t\"}", 5, 100, false, 0 },
                { "{deleted=\"yes\"}", 6, 130, true, 30 },
                { "", 1, 500, false, 0 },
                { "", 1, 507, true, 7 },
        };
        _cleanup_(meter_done) struct meter last = {}, reading = {}, rates = {};
        char text[128];

        for (size_t i = 0; i < ELEMENTSOF(readings); i++) {
                (void) snprintf(
                        text,
                        sizeof(text),
                        "drmq_process_cpu_seconds_total %d\ndrmq_messages_produced_total%s %d\n",
                        readings[i].cpu,
                        readings[i].labels,
                        readings[i].total);
                ASSERT_OK(meter_parse(&reading, text));
                ASSERT_EQ(meter_advance(&last, &reading, (i + 1) * USEC_PER_SEC, &rates),
                          readings[i].is_known);
                ASSERT_EQ((int) rates.counters[METER_MESSAGES_IN], readings[i].rate);
        }
        ASSERT_EQ((int) topic_rate(&rates, ""), 7);
}

TEST(a_sample_names_only_the_busiest_topics) {
        _cleanup_(live_report_done) struct live_report report = { .has_rates = true };
        const struct live_report *all[] = { &report };
        json_t *sample, *topics;

        for (unsigned i = 1; i <= 5000; i++) {
                char line[64];

                (void) snprintf(line,
                                sizeof(line),
                                "drmq_messages_produced_total{topic=\"t%u\"} %u\n",
                                i,
                                i);
                ASSERT_OK(meter_parse(&report.rates, line));
        }
        sample = live_merge_sample(&(struct live_reports){ all, 1 }, 0);
        topics = json_object_get(sample, "topics");
        ASSERT_EQ(json_array_size(topics), 100);
        ASSERT_STREQ(live_string(json_array_get(topics, 0), "name"), "t5000");
        json_decref(sample);
}

/* One node's view of a cluster of three with one shard. */
struct view {
        usec_t time_usec; /* 0: the node does not respond */
        const char *links, *role;
        int leader, term;
};

static struct live_report report_of(int id, const struct view *v) {
        json_t *nodes = json_array(), *replicas = json_array();
        Drmq__Proto__ShardsResponse first = DRMQ__PROTO__SHARDS_RESPONSE__INIT;
        Drmq__Proto__NodesResponse members = DRMQ__PROTO__NODES_RESPONSE__INIT;
        Drmq__Proto__ShardView shard = DRMQ__PROTO__SHARD_VIEW__INIT, *shards = &shard;
        Drmq__Proto__ProblemList none = DRMQ__PROTO__PROBLEM_LIST__INIT;
        Drmq__Proto__ClusterNode rows[3], *pointers[] = { rows, rows + 1, rows + 2 };
        struct inquiry *x = new0(struct inquiry, 1);

        for (int i = 1; i <= 3; i++) {
                drmq__proto__cluster_node__init(rows + i - 1);
                rows[i - 1].id = (uint64_t) i;
                rows[i - 1].state = "active";
                rows[i - 1].is_up = i == id || strchr(v->links, '0' + i);
                if (!rows[i - 1].is_up)
                        problem_add(&x->own,
                                    PROBLEM_NODE_DOWN,
                                    (uint64_t) i,
                                    PROBLEM_NO_SHARD,
                                    "node %d is down",
                                    i);
                json_array_append_new(
                        nodes,
                        json_pack("{sisb}", "id", i, "linked", strchr(v->links, '0' + i) != NULL));
                json_array_append_new(replicas,
                                      json_pack("{sisbsb}", "id", i, "voter", 1, "active", 1));
        }
        shard.role = (char *) v->role;
        shard.leader_node_id = (uint64_t) v->leader;
        shard.term = (uint64_t) v->term;
        first.node_id = (uint64_t) id;
        first.problems = &none;
        first.shard = &shards;
        first.n_shard = 1;
        members.node = pointers;
        members.n_node = 3;
        ASSERT_OK(inquiry_keep(0, &first.base, (void *) &x->first));
        ASSERT_OK(inquiry_keep(0, &members.base, (void *) &x->nodes));
        return (struct live_report){
                .time_usec = v->time_usec,
                .status = json_object(),
                .inquiry = x,
                .view = json_pack("{sisos[{sisssisiso}]}",
                                  "id",
                                  id,
                                  "nodes",
                                  nodes,
                                  "shards",
                                  "id",
                                  0,
                                  "role",
                                  v->role,
                                  "leader",
                                  v->leader,
                                  "term",
                                  v->term,
                                  "replicas",
                                  replicas),
        };
}

TEST(reports_that_disagree_are_merged) {
        /* clang-format off */
        static const struct {
                struct view views[3];
                int leader;
                const char *state, *text;
        } cases[] = {
                { { { 1, "23", "leader", 1, 2 }, { 2, "13", "follower", 1, 2 }, { 3, "12", "follower", 1, 2 } },
                  1, "healthy", "All 3 nodes are up, every shard has a leader, and all replicas are in sync." },
                /* The last report of a killed leader is still fresh. */
                { { { 1, "23", "leader", 1, 2 }, { 2, "3", "pre-candidate", 0, 2 }, { 3, "2", "follower", 0, 2 } },
                  0, "no-quorum", "Shard 0 has no leader, node 1 is down." },
                /* A leader that is cut off does not know yet that it was replaced. */
                { { { 3, "", "leader", 1, 2 }, { 1, "3", "leader", 2, 3 }, { 2, "2", "follower", 2, 3 } },
                  2, "degraded", "Node 1 is down." },
                { { { 1, "23", "leader", 1, 2 }, { 2, "13", "follower", 1, 2 }, {} },
                  1, "healthy", "Node 3 is unreachable from here." },
                { { {}, { 1, "", "pre-candidate", 0, 2 }, {} },
                  0, "no-quorum", "Shard 0 has no leader, node 1 is down, node 3 is down." },
        };
        /* clang-format on */

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct live_report storage[3] = {};
                const struct live_report *all[3];
                struct live_reports reports = { .all = all };
                json_auto_t *previous = json_pack("{sb}", "health", true);
                json_t *cluster, *health;
                usec_t since = 0;

                for (int k = 0; k < 3; k++)
                        if (cases[i].views[k].time_usec > 0) {
                                storage[k] = report_of(k + 1, &cases[i].views[k]);
                                all[reports.n++] = &storage[k];
                        }
                live_reports_prune(&reports);
                cluster = live_merge_cluster(&reports);
                /* An election shows only if it lasts. */
                live_add_health(cluster, &reports, previous, 1, &since);
                ASSERT_EQ(live_flag(cluster, "health"), cases[i].leader == 0);
                live_add_health(cluster, &reports, previous, 1 + HEALTH_SETTLE_USEC, &since);
                health = json_object_get(cluster, "health");
                ASSERT_STREQ(live_string(health, "text"), cases[i].text);
                ASSERT_STREQ(live_string(health, "state"), cases[i].state);
                ASSERT_EQ(live_number(live_find(cluster, "shards", 0), "leader"), cases[i].leader);
                json_decref(cluster);
                for (int k = 0; k < 3; k++)
                        live_report_done(&storage[k]);
        }
}

static void add_event(json_t *events, const char *kind, int observer, int time_ms) {
        json_t *event = json_pack("{sssnsisisisi}",
                                  "kind",
                                  kind,
                                  "shard",
                                  "node",
                                  3,
                                  "term",
                                  0,
                                  "observer",
                                  observer,
                                  "time_ms",
                                  time_ms);

        (void) live_merge_event(events, event);
        json_decref(event);
}

TEST(an_event_that_several_nodes_report_is_listed_once) {
        json_t *events = json_array();

        add_event(events, "node-down", 1, 1020);
        add_event(events, "node-up", 1, 1500);
        add_event(events, "node-down", 1, 2000);
        add_event(events, "node-down", 1, 2000);
        add_event(events, "node-down", 2, 1000);
        ASSERT_EQ(json_array_size(events), 3);
        ASSERT_EQ(live_number(json_array_get(events, 0), "time_ms"), 1000);
        for (int i = 0; i < 200; i++)
                add_event(events, "lag", 1, 3000 + i);
        ASSERT_EQ(json_array_size(events), 100);
        ASSERT_STREQ(live_string(json_array_get(events, 0), "kind"), "node-down");
        json_decref(events);
}
