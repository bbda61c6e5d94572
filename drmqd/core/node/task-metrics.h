/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The runs that this node has applied as a leader, by topic, group and task. */

#include "base/time.h"
#include "state/groups/jobs/history.h"

/* When all series are in use, a topic takes one from the topic that has the most. Tasks beyond a topic's share use its
 * series without a task, and topics beyond this number use the series without labels. */
#define TASK_METRICS_MAX 200u
#define TASK_BOUNDS 24u

struct groups;

extern const usec_t task_bounds_usec[TASK_BOUNDS];

struct task_histogram {
        uint64_t counts[TASK_BOUNDS + 1];
        usec_t sum_usec;
};

struct task_counts {
        uint64_t n_runs[_RUN_END_MAX];
        struct task_histogram times[2]; /* the duration, and the wait */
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

/* Call it while the run has its lease in @groups. */
void task_metrics_add(struct task_metrics *m,
                      const struct state *metadata,
                      const struct groups *groups,
                      const struct run_key *key,
                      const struct run_record *r);
void task_metrics_done(struct task_metrics *m);
