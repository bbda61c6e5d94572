/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The runs that this node has applied as a leader, by topic, group and task. */

#include "base/histogram.h"
#include "state/groups/jobs/history.h"

/* Further tasks share the series without labels. */
#define TASK_METRICS_MAX 200u
/* Stretches the buckets of struct histogram to range from 5 ms to 1000 s. */
#define TASK_HISTOGRAM_SCALE 100u

struct task_counts {
        uint64_t n_runs[_RUN_END_MAX];
        struct histogram times[2]; /* the duration, and the wait */
};

struct task_metric {
        uint64_t topic_id; /* that of its first partition */
        char group[RUN_TEXT_MAX + 1], task[RUN_TEXT_MAX + 1];
        struct task_counts counts;
};

/* Zero-initialize it. */
struct task_metrics {
        struct task_metric *all[TASK_METRICS_MAX]; /* sorted */
        size_t n;
        uint64_t n_partitions_gone;
        struct task_counts rest;
};

void task_metrics_add(struct task_metrics *m,
                      const struct state *metadata,
                      const struct run_key *key,
                      const struct run_record *r);
void task_metrics_done(struct task_metrics *m);
