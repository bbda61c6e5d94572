/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqd/core/node/task-metrics.h"
#include "base/alloc.h"
#include "base/text/text.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/state.h"

#define MS(n) ((n) *USEC_PER_MSEC)
#define SEC(n) ((n) *USEC_PER_SEC)
#define HOURS(n) (SEC(n) * 3600)
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"

const usec_t task_bounds_usec[TASK_BOUNDS] = {
        MS(5),     MS(10),    MS(25),   MS(50),   MS(100),  MS(250),  MS(500),   SEC(1),
        MS(2500),  SEC(5),    SEC(10),  SEC(25),  SEC(50),  SEC(100), SEC(250),  SEC(500),
        SEC(1000), SEC(1800), HOURS(1), HOURS(2), HOURS(4), HOURS(8), HOURS(24), HOURS(168),
};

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

/* Returns a series, or NULL and the index at which it belongs. */
static struct task_metric *series_find(const struct task_metrics *m,
                                       uint64_t topic_id,
                                       const char *group,
                                       const char *task,
                                       size_t *ret_index) {
        size_t low = 0, high = m->n;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;
                struct task_metric *x = m->all[middle];
                const int order = CMP(x->topic_id, topic_id) ?: strcmp(x->task, task) ?: strcmp(x->group, group);

                if (order == 0)
                        return x;
                if (order < 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        *ret_index = low;
        return NULL;
}

/* The series of one topic, which are adjacent. Those without a task come first. */
struct share {
        size_t first, n;
};

/* Removes the series with the fewest runs, if possible one with a task. Its counts are not added to another series, because
 * they would look like new runs there. */
static void share_shrink(struct task_metrics *m, struct share s) {
        uint64_t fewest = UINT64_MAX;
        size_t at = s.first;

        for (size_t i = s.first; i < s.first + s.n; i++) {
                uint64_t n = 0;

                for (size_t k = 0; k < _RUN_END_MAX; k++)
                        n += m->all[i]->counts.n_runs[k];
                if (m->all[i]->task[0] && n < fewest) {
                        fewest = n;
                        at = i;
                }
        }
        mem_free(m->all[at]);
        for (m->n--; at < m->n; at++)
                m->all[at] = m->all[at + 1];
}

/* Returns whether the topic may add a series. One without a task may replace one of the topic's own tasks. */
static bool make_room(struct task_metrics *m, uint64_t topic_id, bool has_task) {
        struct share own = {}, largest = {}, s = {};

        if (m->n < TASK_METRICS_MAX)
                return true;
        for (size_t i = 0; i < m->n; i++) {
                if (m->all[i]->topic_id != m->all[s.first]->topic_id)
                        s = (struct share){ .first = i };
                if (++s.n > largest.n)
                        largest = s;
                if (m->all[i]->topic_id == topic_id)
                        own = s;
        }
        if (largest.n > own.n + 1)
                share_shrink(m, largest);
        else if (!has_task && own.n > 0 && m->all[own.first + own.n - 1]->task[0])
                share_shrink(m, own);
        return m->n < TASK_METRICS_MAX;
}

/* Returns NULL if there is no room. */
static struct task_counts *
counts_get(struct task_metrics *m, uint64_t topic_id, const char *group, const char *task) {
        size_t at = 0;
        struct task_metric *x = series_find(m, topic_id, group, task, &at);

        if (x)
                return &x->counts;
        x = make_room(m, topic_id, task[0]) ? new0(struct task_metric, 1) : NULL;
        if (!x)
                return NULL;
        x->topic_id = topic_id;
        run_text_format(run_text_of(group), x->group, sizeof(x->group));
        run_text_format(run_text_of(task), x->task, sizeof(x->task));
        (void) series_find(
                m, topic_id, group, task, &at); /* making room may have moved its place */
        for (size_t i = m->n++; i > at; i--)
                m->all[i] = m->all[i - 1];
        m->all[at] = x;
        return &x->counts;
}

static void add_time(struct task_histogram *h, usec_t usec) {
        size_t i = 0;

        while (i < TASK_BOUNDS && usec > task_bounds_usec[i])
                i++;
        h->counts[i]++;
        h->sum_usec += usec;
}

/* Accepts names such as shop.send_mail, Mail::Send and mail/send, but no sentence, mail address or URL. */
static bool is_identifier(const char *s) {
        return strspn(s, LETTERS) > 0 && !s[strspn(s, LETTERS "0123456789.:/-")] &&
               !strstr(s, "//");
}

/* Task workers hold their leases through a gateway. A member such as drmq-recv only repeats what the job says, and so does
 * the job's record, whose text the run borrows if no name was reported. */
static bool
is_from_task_worker(const struct groups *gs, const struct run_key *key, uint64_t offset) {
        const struct job_record *job = job_record_named(&gs->ids, key->partition_id, offset);
        const struct group *g = groups_find(gs, key->partition_id, key->group);
        const struct lease *l = g ? group_lease(g, offset) : NULL;

        return l && l->until_ms > 0 && !(job && job->task == key->task.p);
}

void task_metrics_add(struct task_metrics *m,
                      const struct state *metadata,
                      const struct groups *groups,
                      const struct run_key *key,
                      const struct run_record *r) {
        const struct topic_partition *tp = state_topic_partition(metadata, key->partition_id);
        char task[RUN_TEXT_MAX + 1] = "";
        struct task_counts *c = &m->rest;

        /* A cluster can have far more schedules than there is room for tasks here. */
        if (run_text_compare(r->origin, run_text_of(RUN_ORIGIN_SCHEDULE)) != 0)
                (void) text_blank_controls(run_text_format(key->task, task, sizeof(task)));
        /* The field "task" of a job can be private text, and metrics need no right to read the job. */
        if (task[0] && !is_identifier(task) && !is_from_task_worker(groups, key, r->offset))
                task[0] = '\0';
        forget_deleted(m, metadata);
        if (tp) {
                const uint64_t id = tp->topic->partitions[0]->id;

                c = counts_get(m, id, key->group, task) ?: counts_get(m, id, key->group, "") ?: c;
        }
        c->n_runs[r->end]++;
        if (r->duration_usec > 0)
                add_time(c->times, r->duration_usec);
        if (r->due_ms > 0)
                add_time(c->times + 1, (r->started_ms - r->due_ms) * USEC_PER_MSEC);
}
