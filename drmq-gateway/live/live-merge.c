/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/live/live-merge.h"

#include <stdlib.h>

#include "base/alloc.h"

/* A sample names only the busiest topics, so its size does not depend on the number of topics. */
#define SAMPLE_TOPICS_MAX 100u
#define EVENTS_MAX 100u
#define LAG_EVENTS_KEPT 10u
/* Reports of the same change by two nodes are at most this far apart. */
#define SAME_EVENT_MS 3000

static json_int_t id_of(const struct live_report *report) {
        return live_number(report->view, "id");
}

static const struct live_report *report_of(const struct live_reports *reports, json_int_t id) {
        for (size_t i = 0; i < reports->n; i++)
                if (id_of(reports->all[i]) == id)
                        return reports->all[i];
        return NULL;
}

static bool has_link(const struct live_report *from, json_int_t to) {
        return id_of(from) != to && live_flag(live_find(from->view, "nodes", to), "linked");
}

static bool is_linked(const struct live_reports *reports, json_int_t id) {
        for (size_t i = 0; i < reports->n; i++)
                if (has_link(reports->all[i], id))
                        return true;
        return false;
}

static bool is_outdated(const struct live_reports *reports, const struct live_report *report) {
        bool is_denied = false;

        for (size_t i = 0; i < reports->n; i++) {
                const struct live_report *other = reports->all[i];

                if (other->time_usec <= report->time_usec)
                        continue;
                if (has_link(other, id_of(report)))
                        return false;
                is_denied |= has_link(report, id_of(other));
        }
        return is_denied;
}

void live_reports_prune(struct live_reports *reports) {
        for (size_t i = reports->n; i-- > 0;)
                if (is_outdated(reports, reports->all[i]))
                        reports->all[i] = reports->all[--reports->n];
}

/* ---- Nodes and shards ---- */

static const char *
node_status(const struct live_reports *reports, const json_t *node, size_t n_nodes) {
        const json_int_t id = live_number(node, "id");
        const struct live_report *own = report_of(reports, id);
        const json_t *other;
        size_t i;

        if (is_linked(reports, id))
                return "up";
        if (!own)
                return live_flag(node, "expected") ? "expected" : "down";
        json_array_foreach(json_object_get(own->view, "nodes"),
                           i,
                           other) if (has_link(own, live_number(other, "id"))) return "up";
        return n_nodes > 1 && reports->n > 1 ? "isolated" : "up";
}

static json_t *merge_node(const struct live_reports *reports, const json_t *node, size_t n_nodes) {
        const json_int_t id = live_number(node, "id");
        const struct live_report *own = report_of(reports, id);
        json_t *links = json_array();
        const json_t *other;
        size_t i;

        json_array_foreach(own ? json_object_get(own->view, "nodes") : NULL,
                           i,
                           other) if (has_link(own, live_number(other, "id")))(void)
                json_array_append_new(links,
                                      json_pack("{sIsI}",
                                                "id",
                                                live_number(other, "id"),
                                                "rtt_usec",
                                                live_number(other, "rtt_usec")));
        /* clang-format off */
        return json_pack("{sI ss ss ss so sO?}",
                         "id", id,
                         "address", live_string(node, "address"),
                         "state", live_string(node, "state"),
                         "status", node_status(reports, node, n_nodes),
                         "links", links,
                         "details", own ? own->status : NULL);
        /* clang-format on */
}

/* Returns the best view of a shard: the leader's, or else one from the highest term. The shard has no
 * leader if most replicas in that term know none. */
static const json_t *
best_view(const struct live_reports *reports, json_int_t id, json_int_t *ret_leader) {
        const json_t *best = NULL;
        json_int_t best_rank = -1;
        int votes = 0;

        for (size_t i = 0; i < reports->n; i++) {
                const json_t *view = live_find(reports->all[i]->view, "shards", id);
                const json_int_t leader = live_number(view, "leader");
                const json_int_t rank = live_number(view, "term") * 4 +
                                        (live_string(view, "role")[0] != '\0') + (leader != 0) +
                                        (leader == id_of(reports->all[i]));

                if (view && rank > best_rank) {
                        best = view;
                        best_rank = rank;
                }
        }
        for (size_t i = 0; i < reports->n; i++) {
                const json_t *view = live_find(reports->all[i]->view, "shards", id);

                if (live_string(view, "role")[0] &&
                    live_number(view, "term") == live_number(best, "term"))
                        votes += live_number(view, "leader") != 0 ? 1 : -1;
        }
        *ret_leader = votes >= 0 ? live_number(best, "leader") : 0;
        return best;
}

static const char *replica_role(const struct live_reports *reports,
                                json_int_t shard,
                                const json_t *replica,
                                json_int_t leader) {
        const json_int_t node = live_number(replica, "id");
        const struct live_report *own = report_of(reports, node);

        if (node == leader)
                return "leader";
        if (!own && !is_linked(reports, node))
                return "offline";
        if (own && strstr(live_string(live_find(own->view, "shards", shard), "role"), "candidate"))
                return "candidate";
        return live_flag(replica, "voter") ? "follower" : "learner";
}

static json_t *merge_shard(const struct live_reports *reports, json_int_t id) {
        json_int_t leader;
        const json_t *view = best_view(reports, id, &leader);
        json_t *replicas = json_array(), *replica;
        bool is_from_leader;
        size_t i;

        if (!report_of(reports, leader) && !is_linked(reports, leader))
                leader = 0;
        is_from_leader = leader != 0 && streq(live_string(view, "role"), "leader");
        json_array_foreach(json_object_get(view, "replicas"), i, replica)
                /* clang-format off */
                (void) json_array_append_new(replicas, json_pack(
                        "{sI ss sO?}",
                        "id", live_number(replica, "id"),
                        "role", replica_role(reports, id, replica, leader),
                        "progress", is_from_leader ? replica : NULL));
        return json_pack("{sI so? sI sI so}",
                         "id", id,
                         "leader", leader != 0 ? json_integer(leader) : NULL,
                         "term", live_number(view, "term"),
                         "commit_index", live_number(view, "commit_index"),
                         "replicas", replicas);
        /* clang-format on */
}

/* Returns the report with the newest metadata. */
static const struct live_report *best_informed(const struct live_reports *reports) {
        const struct live_report *best = reports->all[0];

        for (size_t i = 1; i < reports->n; i++)
                if (live_number(live_find(reports->all[i]->view, "shards", 0), "commit_index") >
                    live_number(live_find(best->view, "shards", 0), "commit_index"))
                        best = reports->all[i];
        return best;
}

json_t *live_merge_cluster(const struct live_reports *reports) {
        const struct live_report *best = best_informed(reports);
        const json_t *known = json_object_get(best->view, "nodes"), *element;
        json_t *nodes = json_array(), *shards = json_array();
        size_t i;

        json_array_foreach(known, i, element)(void)
                json_array_append_new(nodes, merge_node(reports, element, json_array_size(known)));
        json_array_foreach(json_object_get(best->view, "shards"), i, element)(void)
                json_array_append_new(shards, merge_shard(reports, live_number(element, "id")));
        /* clang-format off */
        return json_pack("{ss ss sI sI so so}",
                         "type", "cluster",
                         "cluster_id", live_string(best->view, "cluster_id"),
                         "topics", live_number(best->status, "topics"),
                         "partitions", live_number(best->status, "partitions"),
                         "nodes", nodes,
                         "shards", shards);
        /* clang-format on */
}

/* ---- Rates ---- */

static json_t *busiest_topics(const struct meter *sum) {
        _cleanup_(mem_freep) struct meter_topic *all = NULL;
        const ssize_t n = meter_topics(sum, /* by_name= */ false, &all);
        json_t *topics = n < 0 ? NULL : json_array();

        for (ssize_t i = 0; i < n && json_array_size(topics) < SAMPLE_TOPICS_MAX; i++) {
                const double *rates = all[i].rates;
                json_t *topic;

                if (!all[i].name[0] || rates[METER_MESSAGES_IN] + rates[METER_MESSAGES_OUT] <= 0)
                        continue;
                topic = json_pack("{ss}", "name", all[i].name);
                for (size_t k = 0; k < METER_TOPIC_COUNTERS; k++)
                        (void) json_object_set_new(
                                topic, meter_counter_names[k], json_real(rates[k]));
                (void) json_array_append_new(topics, topic);
        }
        return topics;
}

static json_t *with_rates(json_t *object, const struct meter *m) {
        for (size_t i = 0; i < _METER_COUNTER_MAX; i++)
                (void) json_object_set_new(
                        object, meter_counter_names[i], json_real(m->counters[i]));
        return object;
}

json_t *live_percentiles(const struct meter *m, enum meter_latency which) {
        const double median = meter_quantile(m, which, 0.5);

        if (median < 0)
                return json_null();
        return json_pack("{sfsfsf}",
                         "p50",
                         median,
                         "p95",
                         meter_quantile(m, which, 0.95),
                         "p99",
                         meter_quantile(m, which, 0.99));
}

/* Only the leader of a shard reports its groups, so the sum is known only if every leader has reported. */
static json_t *group_lag(const struct live_reports *reports, const struct meter *sum) {
        const json_t *shards = json_object_get(best_informed(reports)->view, "shards");

        for (size_t i = 0; i < json_array_size(shards); i++) {
                const json_int_t id = live_number(json_array_get(shards, i), "id");
                const struct live_report *report;
                json_int_t leader;

                (void) best_view(reports, id, &leader);
                report = leader != 0 ? report_of(reports, leader) : NULL;
                if (id != 0 && (!report || !report->has_rates))
                        return json_null();
        }
        return json_integer((json_int_t) MIN(sum->group_lag, 9e18));
}

json_t *live_merge_sample(const struct live_reports *reports, int64_t time_ms) {
        _cleanup_(meter_done) struct meter sum = {};
        json_t *nodes = json_array(), *point;
        json_int_t log_bytes = 0;

        for (size_t i = 0; i < reports->n; i++) {
                const struct live_report *report = reports->all[i];

                log_bytes += live_number(report->status, "log_bytes");
                if (report->has_rates && meter_add(&sum, &report->rates) >= 0)
                        (void) json_array_append_new(
                                nodes,
                                with_rates(json_pack("{sI}", "id", id_of(report)), &report->rates));
        }
        if (json_array_size(nodes) == 0) {
                json_decref(nodes);
                return NULL;
        }
        /* clang-format off */
        point = json_pack("{sI sI so so so so}",
                          "time_ms", (json_int_t) time_ms,
                          "log_bytes", log_bytes,
                          "group_lag", group_lag(reports, &sum),
                          "produce_ms", live_percentiles(&sum, METER_PRODUCE),
                          "fetch_ms", live_percentiles(&sum, METER_FETCH),
                          "sync_ms", live_percentiles(&sum, METER_SYNC));
        return json_pack("{ss so so so}",
                         "type", "sample",
                         "point", with_rates(point, &sum),
                         "nodes", nodes,
                         "topics", busiest_topics(&sum));
        /* clang-format on */
}

/* ---- Events ---- */

static bool has_same(const json_t *a, const json_t *b, const char *key) {
        return json_equal(json_object_get(a, key), json_object_get(b, key));
}

static bool is_same_event(const json_t *a, const json_t *b) {
        if (!has_same(a, b, "kind") || !has_same(a, b, "shard") || !has_same(a, b, "node"))
                return false;
        if (streq(live_string(a, "kind"), "leader"))
                return has_same(a, b, "term");
        if (has_same(a, b, "observer"))
                return has_same(a, b, "time_ms");
        return llabs(live_number(a, "time_ms") - live_number(b, "time_ms")) < SAME_EVENT_MS;
}

/* Reports of lag are dropped first, so that they cannot push out elections and failures. */
static size_t least_important(const json_t *events) {
        size_t oldest = 0, n = 0;

        for (size_t i = json_array_size(events); i-- > 0;) {
                const char *kind = live_string(json_array_get(events, i), "kind");

                if (streq(kind, "lag") || streq(kind, "caught-up")) {
                        oldest = i;
                        n++;
                }
        }
        return n > LAG_EVENTS_KEPT ? oldest : 0;
}

bool live_merge_event(json_t *events, json_t *event) {
        const json_t *known;
        size_t i, position = 0;

        json_array_foreach(events, i, known) {
                const bool is_earlier =
                        live_number(known, "time_ms") <= live_number(event, "time_ms");

                if (is_same_event(known, event)) {
                        if (is_earlier)
                                return false;
                        /* The first node to notice has the best time. */
                        (void) json_array_remove(events, i);
                        break;
                }
                if (is_earlier)
                        position = i + 1;
        }
        if (json_array_insert(events, position, event) < 0)
                return false;
        if (json_array_size(events) > EVENTS_MAX)
                (void) json_array_remove(events, least_important(events));
        return true;
}
