/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Counters that are read again and again, and how fast they grow: those of one source, which are read
 * together, by name.
 *
 *     meters_begin(&m, now);
 *     meters_count(&m, "orders", METER_MESSAGES_IN, 4711);
 *     …
 *     meters_end(&m);
 *     meter_rate(&m, meter, METER_MESSAGES_IN);
 */

#include "base/map.h"
#include "base/time.h"

enum meter_kind {
        METER_MESSAGES_IN,
        METER_BYTES_IN,
        METER_MESSAGES_OUT,
        METER_BYTES_OUT,
        METER_ACKED,
        METER_HANDLED, /* messages that a group acknowledged, committed, retried or dead-lettered */
        _METER_KIND_MAX,
};

struct meter {
        struct map_node by_name;
        uint64_t counts[_METER_KIND_MAX], before[_METER_KIND_MAX];
        bool is_seen, is_new;
        char name[];
};

struct meters {
        struct map by_name; /* struct meter */
        usec_t at_usec;     /* of this reading; 0: there was none */
        usec_t passed_usec; /* since the one before; 0: there was none */
};

void meters_init(struct meters *m);
void meters_done(struct meters *m);

void meters_begin(struct meters *m, usec_t now);
/* Adds to what was counted of @name. Returns it, borrowed until meters_end(); NULL: no memory. */
const struct meter *
meters_count(struct meters *m, const char *name, size_t n_name, enum meter_kind kind, uint64_t n);
/* What is not there any more is forgotten. */
void meters_end(struct meters *m);

/* A second; 0 where it is not known, or fell: something was deleted, or began anew. */
double meter_rate(const struct meters *m, const struct meter *meter, enum meter_kind kind);

/**
 * meters_read() - take the traffic of all topics from what a node counts
 * @text: drmq_metrics()
 *
 * What the node counts without a name has an empty one. Return: 0; -ENOMEM.
 */
int meters_read(struct meters *m, const char *text, usec_t now);
/* Whose text that is; 0: it does not say. */
uint64_t metrics_node_id(const char *text);
