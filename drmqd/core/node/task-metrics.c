/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqd/core/node/task-metrics.h"
#include "base/alloc.h"
#include "base/text/text.h"
#include "state/state.h"

void task_metrics_done(struct task_metrics *m) {
        while (m->n > 0)
                mem_free(m->all[--m->n]);
}

static void forget_deleted(struct task_metrics *m, const struct state *metadata) {
        const uint64_t n_gone = metadata->next_partition_id - metadata->topic_partitions.n_nodes;
        size_t n = 0;

        if (m->n_partitions_gone == n_gone)
                return;
        for (size_t i = 0; i < m->n; i++)
                if (state_topic_partition(metadata, m->all[i]->topic_id))
                        m->all[n++] = m->all[i];
                else
                        mem_free(m->all[i]);
        m->n = n;
        m->n_partitions_gone = n_gone;
}

static struct task_counts *
counts_get(struct task_metrics *m, uint64_t topic_id, const struct run_key *key) {
        char task[RUN_TEXT_MAX + 1];
        size_t low = 0, high = m->n;
        struct task_metric *x;

        (void) text_blank_controls(run_text_format(key->task, task, sizeof(task)));
        while (low < high) {
                const size_t middle = low + (high - low) / 2;
                int order;

                x = m->all[middle];
                order = CMP(x->topic_id, topic_id) ?: strcmp(x->task, task) ?: strcmp(x->group, key->group);
                if (order == 0)
                        return &x->counts;
                if (order < 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        x = m->n < TASK_METRICS_MAX ? new0(struct task_metric, 1) : NULL;
        if (!x)
                return &m->rest;
        x->topic_id = topic_id;
        run_text_format(run_text_of(key->group), x->group, sizeof(x->group));
        run_text_format(run_text_of(task), x->task, sizeof(x->task));
        for (size_t i = m->n++; i > low; i--)
                m->all[i] = m->all[i - 1];
        m->all[low] = x;
        return &x->counts;
}

static void add_time(struct histogram *h, usec_t usec) {
        const usec_t scaled = (usec + TASK_HISTOGRAM_SCALE - 1) / TASK_HISTOGRAM_SCALE;

        histogram_add(h, scaled);
        h->sum_usec += usec - scaled;
}

void task_metrics_add(struct task_metrics *m,
                      const struct state *metadata,
                      const struct run_key *key,
                      const struct run_record *r) {
        const struct topic_partition *tp = state_topic_partition(metadata, key->partition_id);
        struct run_key labels = *key;
        struct task_counts *c;

        /* A cluster can have far more schedules than there is room for tasks here. */
        if (run_text_compare(r->origin, run_text_of(RUN_ORIGIN_SCHEDULE)) == 0)
                labels.task = (struct run_text){};
        forget_deleted(m, metadata);
        c = tp ? counts_get(m, tp->topic->partitions[0]->id, &labels) : &m->rest;
        c->n_runs[r->end]++;
        if (r->duration_usec > 0)
                add_time(c->times, r->duration_usec);
        if (r->due_ms > 0)
                add_time(c->times + 1, (r->started_ms - r->due_ms) * USEC_PER_MSEC);
}
