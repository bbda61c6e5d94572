/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics of tasks and their history. Only a leader counts a run, so the sum over all nodes is the total. */
#include "drmqd/core/report/report-tasks.h"

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

/* Writes the counters of all tasks, or if @histogram is not negative, that one of task_counts.times. */
static void put_samples(struct exposition *e, const struct broker *b, int histogram) {
        const struct task_metrics *m = &b->metrics.tasks;

        for (size_t i = 0; i <= m->n; i++) {
                const struct task_metric *x = i < m->n ? m->all[i] : NULL;
                const struct topic_partition *tp =
                        x ? state_topic_partition(broker_metadata_state(b), x->topic_id) : NULL;
                const struct task_counts *c = x ? &x->counts : &m->rest;
                struct label labels[4] = { { "topic", tp ? tp->topic->name : "" },
                                           { "group", x ? x->group : "" },
                                           { "task", x ? x->task : "" } };
                const size_t n = x ? 3 : 0;

                if (x && !tp)
                        continue;
                if (histogram >= 0)
                        exposition_buckets(e,
                                           labels,
                                           n,
                                           task_bounds_usec,
                                           TASK_BOUNDS,
                                           c->times[histogram].counts,
                                           c->times[histogram].sum_usec);
                for (size_t k = 0; histogram < 0 && k < _RUN_END_MAX; k++) {
                        labels[n] = (struct label){ "outcome", run_end_names[k] };
                        exposition_number(e, labels, n + 1, c->n_runs[k]);
                }
        }
}

void report_tasks(struct exposition *e, const struct broker *b) {
        uint64_t n_bytes = 0, n_dropped = 0;

        exposition_family(
                e, "drmq_task_runs_total", "counter", "Attempts at jobs that have ended.");
        put_samples(e, b, -1);
        exposition_family(e,
                          "drmq_task_duration_seconds",
                          "histogram",
                          "Durations of the attempts, as their workers report them.");
        put_samples(e, b, 0);
        exposition_family(e,
                          "drmq_task_wait_seconds",
                          "histogram",
                          "Time from when an attempt was due until it started.");
        put_samples(e, b, 1);
        for (size_t i = 0; i < b->n_shards; i++) {
                n_bytes += b->shards[i]->state->groups.history.n_bytes;
                n_dropped += b->shards[i]->state->groups.history.n_dropped;
        }
        exposition_family(
                e, "drmq_history_bytes", "gauge", "Size of the history of runs on this node.");
        exposition_number(e, NULL, 0, n_bytes);
        exposition_family(
                e,
                "drmq_history_dropped_runs",
                "gauge",
                "Records that the shards on this node have ever dropped for lack of space.");
        exposition_number(e, NULL, 0, n_dropped);
}
