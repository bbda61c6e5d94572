/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Combines the reports of all nodes into the messages of the live feed. Nothing here does I/O. The messages
 * are described in drmq-gateway(8), and their types are in web/src/telemetry.ts.
 */

#include "drmq-gateway/live/live-probe.h"

#define LIVE_REPORTS_MAX 128u

/* The current reports, one per node. */
struct live_reports {
        const struct live_report **all;
        size_t n;
};

/* Removes the reports of nodes that have died since: those that claim links which newer reports all deny. */
void live_reports_prune(struct live_reports *reports);

/* Returns a new "cluster" message without its health, or NULL if out of memory. @reports is not empty. */
json_t *live_merge_cluster(const struct live_reports *reports);
/* Returns a new "sample" message, or NULL if no node has rates yet. */
json_t *live_merge_sample(const struct live_reports *reports, int64_t time_ms);
/* Returns a new {p50, p95, p99}, or null if nothing was timed. */
json_t *live_percentiles(const struct meter *m, enum meter_latency which);
/* Inserts @event into @events by time, unless another node has reported it. Returns whether it did. */
bool live_merge_event(json_t *events, json_t *event);

/* live-health.c: adds "health" and "problems" to the message of live_merge_cluster(). While the cluster is settling,
 * it repeats those of @previous, which may be NULL. @settling_usec keeps the time at which that began, or 0. */
void live_add_health(json_t *cluster,
                     const struct live_reports *reports,
                     const json_t *previous,
                     usec_t now,
                     usec_t *settling_usec);
