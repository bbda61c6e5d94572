/* SPDX-License-Identifier: Apache-2.0 */

/* The cluster's health in the live feed. */

#include <ctype.h>

#include "drmq-gateway/live/live-merge.h"
#include "drmq-gateway/server/problems.h"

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

void live_add_health(json_t *cluster,
                     const struct live_reports *reports,
                     const json_t *previous,
                     usec_t now,
                     usec_t *settling_usec) {
        const json_t *nodes = json_object_get(cluster, "nodes");
        _cleanup_(problem_list_done) struct problem_list l = {};
        const struct inquiry *all[LIVE_REPORTS_MAX] = {};
        const char *state;

        for (size_t i = 0; i < reports->n; i++)
                all[i] = reports->all[i]->inquiry;
        *settling_usec = inquiries_merge(all, reports->n, &l) ? *settling_usec ?: now : 0;
        if (*settling_usec > 0 && now - *settling_usec < HEALTH_SETTLE_USEC &&
            json_object_get(previous, "health")) {
                (void) json_object_set(cluster, "problems", json_object_get(previous, "problems"));
                (void) json_object_set(cluster, "health", json_object_get(previous, "health"));
                return;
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
