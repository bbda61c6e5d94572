/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Turns two readings of a node's metrics into rates and latency percentiles for the live feed.
 */

#include <jansson.h>

#include "base/histogram.h"

enum live_counter {
        LIVE_MESSAGES_IN,
        LIVE_BYTES_IN,
        LIVE_MESSAGES_OUT,
        LIVE_BYTES_OUT,
        LIVE_DISK_WRITTEN,
        LIVE_CPU_SECONDS,
        _LIVE_COUNTER_MAX,
};
/* The first counters are also kept per topic. */
#define LIVE_TOPIC_COUNTERS 4u

enum live_latency {
        LIVE_PRODUCE,
        LIVE_FETCH,
        LIVE_SYNC,
        _LIVE_LATENCY_MAX,
};

/* Either the totals since a node started, or their growth per second. */
struct live_meter {
        double counters[_LIVE_COUNTER_MAX];
        double buckets[_LIVE_LATENCY_MAX][HISTOGRAM_BOUNDS + 1]; /* cumulative, as in Prometheus */
        double group_lag;                                        /* a gauge */
        json_t *topics; /* name -> array of LIVE_TOPIC_COUNTERS numbers; may be NULL */
};

/* The JSON field of each counter's rate. */
extern const char *const live_counter_names[_LIVE_COUNTER_MAX];

void live_meter_done(struct live_meter *m);

/* Adds the samples in @text, from drmq_metrics(), to @m. Ignores other lines. Return: 0; -ENOMEM. */
int live_meter_parse(struct live_meter *m, const char *text);
/* Adds to @rates the growth per second from @before to @after. A counter that fell, because the node
 * restarted or a topic was deleted, adds nothing. Idle topics are left out. Return: 0; -ENOMEM. */
int live_meter_rates(struct live_meter *rates,
                     const struct live_meter *before,
                     const struct live_meter *after,
                     double seconds);
/* Return: 0; -ENOMEM. */
int live_meter_add(struct live_meter *sum, const struct live_meter *m);
/* Estimates a quantile in milliseconds by interpolating within its bucket. Negative if nothing was timed. */
double live_meter_quantile(const struct live_meter *m, enum live_latency which, double quantile);
