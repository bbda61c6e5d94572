/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Turns two readings of a node's metrics into rates and latency percentiles for drmqctl top and the dashboard.
 */

#include <jansson.h>
#include <sys/types.h>

#include "base/histogram.h"

enum meter_counter {
        METER_MESSAGES_IN,
        METER_BYTES_IN,
        METER_MESSAGES_OUT,
        METER_BYTES_OUT,
        METER_DISK_WRITTEN,
        METER_CPU_SECONDS,
        _METER_COUNTER_MAX,
};
/* The first counters are also kept per topic. */
#define METER_TOPIC_COUNTERS 4u

enum meter_latency {
        METER_PRODUCE,
        METER_FETCH,
        METER_SYNC,
        _METER_LATENCY_MAX,
};

/* Either the totals since a node started, or their growth per second. */
struct meter {
        double counters[_METER_COUNTER_MAX];
        double buckets[_METER_LATENCY_MAX][HISTOGRAM_BOUNDS + 1]; /* cumulative, as in Prometheus */
        double group_lag;                                         /* a gauge */
        json_t *topics;   /* name -> array of METER_TOPIC_COUNTERS numbers; may be NULL */
        uint64_t node_id; /* of totals; 0 if unknown */
        usec_t time_usec; /* of totals; 0 before the first meter_advance() */
};

struct meter_topic {
        const char *name; /* empty for the partitions that have no series of their own */
        double rates[METER_TOPIC_COUNTERS];
};

/* The JSON field of each counter's rate. */
extern const char *const meter_counter_names[_METER_COUNTER_MAX];

void meter_done(struct meter *m);

/* Adds the samples in @text, from drmq_metrics(), to @m. Ignores other lines. Return: 0; -ENOMEM. */
int meter_parse(struct meter *m, const char *text);
/* Returns the growth per second, or 0 if the counter fell. */
double meter_rate(double before, double after, usec_t passed_usec);
/* Replaces @rates by the growth from @last to @reading, and moves @reading into @last.
 * Return: 1; 0 if the rates are unknown, because this is the first reading of the node's process; -ENOMEM. */
int meter_advance(struct meter *last, struct meter *reading, usec_t now, struct meter *rates);
/* Return: 0; -ENOMEM. */
int meter_add(struct meter *sum, const struct meter *m);
/* Lists the topics that are not internal, by name or busiest first. @ret is for mem_free(), and borrows the names.
 * Return: their number; -ENOMEM. */
ssize_t meter_topics(const struct meter *m, bool by_name, struct meter_topic **ret);
/* Estimates a quantile in milliseconds by interpolating within its bucket. Negative if nothing was timed. */
double meter_quantile(const struct meter *m, enum meter_latency which, double quantile);
