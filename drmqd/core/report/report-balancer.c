/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/report-balancer.h"

#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship.h"

static void gauge(struct exposition *e, const char *name, const char *help, uint64_t value) {
        exposition_family(e, name, "gauge", help);
        exposition_number(e, NULL, 0, value);
}

void report_balancer(const struct broker *b, struct exposition *e) {
        struct balancer_stats stats;

        balancer_stats(b->balancer, &stats);
        gauge(e,
              "drmq_balancer_paused",
              "1 while balancing is paused.",
              broker_metadata_state(b)->cluster.is_balancer_paused);
        gauge(e, "drmq_balancer_planned_moves", "Moves that have not started.", stats.n_planned);
        gauge(e, "drmq_balancer_running_moves", "Moves in progress.", stats.n_running);
        gauge(e,
              "drmq_balancer_dead_nodes",
              "Nodes that have been unreachable for cluster.replace_after.",
              stats.n_dead_nodes);
        gauge(e,
              "drmq_balancer_crowded_shards",
              "Shards with several replicas in one rack.",
              stats.n_crowded_shards);

        exposition_family(
                e, "drmq_balancer_moves_total", "counter", "Moves that this node has started.");
        for (unsigned i = 0; i <= BALANCE_LOAD; i++)
                exposition_number(
                        e,
                        &(struct label){ "reason", balance_reason_name((enum balance_reason) i) },
                        1,
                        stats.n_started[i]);
        exposition_family(e,
                          "drmq_catch_up_sent_bytes_total",
                          "counter",
                          "Bytes sent under cluster.catch_up_bytes_per_second.");
        exposition_number(e, NULL, 0, ships_sent_bytes(b->ships));
}
