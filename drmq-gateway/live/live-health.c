/* SPDX-License-Identifier: Apache-2.0 */

/* Merges the problems that the probes have read. Unlike client_cluster_problems(), it waits for no node. */

#include <ctype.h>

#include "drmq-gateway/live/live-merge.h"
#include "drmq-gateway/server/problems.h"

/* A node that is cut off reports all others as down, so the one with the most links speaks for the cluster. */
static const struct live_report *best_connected(const json_t *cluster,
                                                const struct live_reports *reports) {
        const struct live_report *best = NULL;
        size_t n_best = 0;

        for (size_t i = 0; i < reports->n; i++) {
                const struct live_report *r = reports->all[i];
                const size_t n = json_array_size(json_object_get(
                        live_find(cluster, "nodes", live_number(r->view, "id")), "links"));

                if (!best || n > n_best) {
                        best = r;
                        n_best = n;
                }
        }
        return best;
}

static bool is_leader(const json_t *shards, json_int_t node_id) {
        for (size_t i = 0; i < json_array_size(shards); i++)
                if (live_number(json_array_get(shards, i), "leader") == node_id)
                        return true;
        return false;
}

static json_t *sentence(const struct problem_list *l, size_t n_nodes) {
        char text[PROBLEM_TEXT_MAX + 32];

        if (l->severity == SEVERITY_NONE && n_nodes == 1)
                return json_string("The only node is up and accepts messages.");
        if (l->severity == SEVERITY_NONE)
                return json_sprintf(
                        "All %zu nodes are up, every shard has a leader, and all replicas are in sync.",
                        n_nodes);
        (void) problem_list_format(l, text, sizeof(text));
        text[0] = (char) toupper((unsigned char) text[0]);
        return json_sprintf("%s.", text);
}

void live_add_health(json_t *cluster, const struct live_reports *reports) {
        const json_t *nodes = json_object_get(cluster, "nodes"),
                     *shards = json_object_get(cluster, "shards");
        _cleanup_(problem_list_done) struct problem_list l = {};
        const struct live_report *first = best_connected(cluster, reports);
        const char *state;

        problem_list_merge(&l, &first->problems, /* is_first= */ true, /* here= */ 0);
        for (size_t i = 0; i < reports->n; i++)
                if (reports->all[i] != first)
                        problem_list_merge(&l,
                                           &reports->all[i]->problems,
                                           /* is_first= */ false,
                                           /* here= */ 0);
        for (size_t i = 0; i < json_array_size(shards); i++)
                if (live_number(json_array_get(shards, i), "leader") == 0)
                        problem_add_no_leader(
                                &l, (uint64_t) live_number(json_array_get(shards, i), "id"));
        for (size_t i = 0; i < json_array_size(nodes); i++) {
                const json_t *node = json_array_get(nodes, i);

                if (streq(live_string(node, "status"), "up") &&
                    !json_is_object(json_object_get(node, "details")))
                        problem_add_unreachable(&l,
                                                (uint64_t) live_number(node, "id"),
                                                is_leader(shards, live_number(node, "id")));
        }

        state = problem_list_is_healthy(&l)          ? "healthy"
                : l.severity == SEVERITY_UNAVAILABLE ? "no-quorum"
                                                     : "degraded";
        (void) json_object_set_new(cluster, "problems", problems_to_json(&l));
        (void) json_object_set_new(
                cluster,
                "health",
                json_pack("{ssso}", "state", state, "text", sentence(&l, json_array_size(nodes))));
}
