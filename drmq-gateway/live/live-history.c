/* SPDX-License-Identifier: Apache-2.0 */

/* GET /admin/history: the sum of the nodes' figures for the last hour. The nodes keep them and apply the caller's
 * permissions, so the gateway needs neither memory nor a credential for it. */

#include "api/history.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "cli/connect.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/live/live-merge.h"
#include "drmq-gateway/server/areas.h"

#define POINT_MS 10000
/* An hour, and one point for a node whose clock is ahead. */
#define POINTS 361

struct point {
        struct meter rates;
        uint64_t log_bytes;
        uint32_t length_ms; /* 0: no node has figures */
        bool lacks_traffic;
};

struct sum {
        int64_t first_ms;
        struct point points[POINTS];
};

static void point_add(struct point *point, const struct history_slot *slot) {
        /* A slot that has just begun would give wild rates. */
        const double seconds = MAX(slot->length_ms, 1000u) / 1000.0;

        point->length_ms = MAX(point->length_ms, slot->length_ms);
        point->log_bytes += slot->log_bytes;
        point->lacks_traffic |= !slot->has_traffic;
        point->rates.counters[METER_DISK_WRITTEN] += (double) slot->written_bytes / seconds;
        for (size_t i = 0; i < METER_TOPIC_COUNTERS; i++)
                point->rates.counters[i] += (double) slot->traffic[i] / seconds;
        for (size_t i = 0; i < _METER_LATENCY_MAX; i++) {
                double n = 0;

                for (size_t k = 0; k <= HISTOGRAM_BOUNDS; k++) {
                        n += slot->buckets[i][k];
                        point->rates.buckets[i][k] += n;
                }
        }
}

/* Adds the figures of the client's node, and notes in @node when they begin. */
static int add_node(struct sum *sum, drmq_client *c, const char *topic, json_t *node) {
        const struct history_slot *slots;
        size_t n;
        const int r = history_get(c, topic, &slots, &n);

        if (r < 0 || n == 0)
                return r;
        if (sum->first_ms == 0)
                sum->first_ms =
                        MAX(slots[n - 1].start_ms, INT64_C(0)) - (int64_t) (POINTS - 2) * POINT_MS;
        for (const struct history_slot *s = slots; s < slots + n; s++) {
                const uint64_t i = ((uint64_t) s->start_ms - (uint64_t) sum->first_ms) / POINT_MS;

                if (i < POINTS)
                        point_add(sum->points + i, s);
        }
        (void) json_object_set_new(node, "since_ms", json_integer(slots->start_ms));
        return 0;
}

/* A node that fails is left out, which its "since_ms" shows. */
static void
add_other_node(struct http_request *q, struct sum *sum, const char *topic, json_t *node) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_node_info *info;

        if (now_monotonic_usec() < q->job.deadline_usec &&
            backend_open_node(q, live_string(node, "address"), &c) >= 0 &&
            drmq_status(c, &info) >= 0 && (json_int_t) info->node_id == live_number(node, "id"))
                (void) add_node(sum, c, topic, node);
}

static json_t *point_json(const struct point *s, int64_t start_ms) {
        /* clang-format off */
        json_t *point = json_pack("{sI sI sI sf so so so}",
                                  "time_ms", (json_int_t) start_ms + s->length_ms,
                                  "span_ms", (json_int_t) s->length_ms,
                                  "log_bytes", (json_int_t) s->log_bytes,
                                  "disk_bytes_written", s->rates.counters[METER_DISK_WRITTEN],
                                  "produce_ms", live_percentiles(&s->rates, METER_PRODUCE),
                                  "fetch_ms", live_percentiles(&s->rates, METER_FETCH),
                                  "sync_ms", live_percentiles(&s->rates, METER_SYNC));
        /* clang-format on */

        for (size_t i = 0; i < METER_TOPIC_COUNTERS; i++)
                (void) json_object_set_new(point,
                                           meter_counter_names[i],
                                           s->lacks_traffic ? json_null()
                                                            : json_real(s->rates.counters[i]));
        return point;
}

static int get_history(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) struct sum *sum = new0(struct sum, 1);
        json_auto_t *nodes = json_array(), *points = json_array();
        const char *topic = http_query(q, "topic");
        const struct drmq_cluster_info *cluster;
        json_int_t own;
        int r;

        if (http_query_allow(q, "topic") < 0)
                return -EINVAL;
        if (topic && !topic_name_is_valid(topic))
                return http_fail(q, 400, "\"topic\" is not a valid topic name.");
        if (!sum)
                return http_fail_errno(q, -ENOMEM, NULL);
        r = drmq_nodes(c, &cluster);
        if (r < 0)
                return r;
        own = (json_int_t) cluster->node_id;
        for (const struct drmq_cluster_node *n = cluster->nodes;
             n < cluster->nodes + cluster->n_nodes;
             n++)
                if (!streq(n->state, "removed") &&
                    (n->incarnation != 0 || n->node_id == cluster->node_id))
                        (void) json_array_append_new(nodes,
                                                     json_pack("{sI ss sn}",
                                                               "id",
                                                               (json_int_t) n->node_id,
                                                               "address",
                                                               n->address,
                                                               "since_ms"));

        for (size_t i = 0; i < json_array_size(nodes); i++) {
                json_t *node = json_array_get(nodes, i);

                if (live_number(node, "id") != own)
                        add_other_node(q, sum, topic, node);
                else if ((r = add_node(sum, c, topic, node)) < 0)
                        return r;
        }
        for (int64_t i = 0; i < POINTS; i++)
                if (sum->points[i].length_ms > 0 &&
                    json_array_append_new(
                            points, point_json(sum->points + i, sum->first_ms + i * POINT_MS)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        return http_reply_json(q, 200, json_pack("{sO sO}", "nodes", nodes, "points", points));
}

static const struct route routes[] = {
        { "GET", "/admin/history", .work = get_history },
        {},
};

const struct area history_area = { .routes = routes };
