/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>
#include <stdlib.h>

#include "api/jobs/run-history.h"
#include "api/topics.h"

#define MOVE_POLL_USEC (50 * USEC_PER_MSEC)

struct reading {
        drmq_client *client;
        Drmq__Proto__RunsRequest request;
        struct run_tail *tail;
        struct run_page page;
        struct map tasks, steps;
        size_t n_partitions; /* that the shards have reported on */
        uint64_t step_ms;    /* the longest one that a shard has reported */
        bool lacks_memory;
};

static void *keep(struct reading *x, const void *p, size_t n) {
        void *copy = client_keep(x->client, n);

        x->lacks_memory |= !copy;
        return copy && p ? memcpy(copy, p, n) : copy;
}

static const char *keep_text(struct reading *x, const void *p, size_t n) {
        char *copy = n > 0 ? keep(x, NULL, n + 1) : NULL;

        return copy ? run_text_format((struct run_text){ p, n }, copy, n + 1) : NULL;
}

static void add_run(struct reading *x, const Drmq__Proto__Run *m) {
        x->page.runs[x->page.n++] = (struct run_info){
                .topic = keep_text(x, m->topic, strlen(m->topic)) ?: "",
                .group = keep_text(x, m->group, strlen(m->group)),
                .task = keep_text(x, m->task.data, m->task.len),
                .id = keep_text(x, m->id.data, m->id.len),
                .worker = keep_text(x, m->worker.data, m->worker.len),
                .origin = keep_text(x, m->origin.data, m->origin.len),
                .error = keep_text(x, m->text.data, m->text.len),
                .job = { m->partition, m->offset },
                .first_job = { m->partition, m->first_offset },
                .end = (enum run_end)(m->outcome % _RUN_END_MAX),
                .stamp = m->stamp,
                .attempt = m->attempt,
                .n_retries = m->n_retries,
                .duration_usec = m->duration_usec,
                .due_ms = m->due_ms,
                .started_ms = m->started_ms,
                .ended_ms = m->ended_ms,
                .status = m->status,
        };
}

static int task_compare(const void *key, const struct map_node *n) {
        const struct task_info *a = key, *b = CONTAINER_OF(n, struct task_info, node);

        return strcmp(a->topic, b->topic) ?: strcmp(a->group, b->group) ?: strcmp(a->task ?: "", b->task ?: "");
}

static int step_compare(const void *key, const struct map_node *n) {
        return CMP(((const struct task_step *) key)->time_ms,
                   CONTAINER_OF(n, struct task_step, node)->time_ms);
}

/* Finds an item that begins with its node, or adds a copy of it. If an allocation fails, it returns @item. */
static void *item_get(struct reading *x, struct map *m, void *item, size_t size) {
        struct map_node *n = map_find(m, item);

        if (!n && (n = keep(x, item, size)))
                (void) map_insert(m, n, n, /* ret_existing= */ NULL);
        return n ?: item;
}

static const char *read_text(struct reading *x, struct byte_reader *b) {
        size_t n = 0;
        const void *p = byte_reader_blob(b, &n);

        return keep_text(x, p, n);
}

/* Returns false if the response is malformed. */
static bool add_statistics(struct reading *x, const Drmq__Proto__RunsResponse *m) {
        struct byte_reader tasks, steps;

        byte_reader_init(&tasks, m->tasks.data, m->tasks.len);
        while (byte_reader_left(&tasks) > 0) {
                struct task_info key = {}, *t;
                struct run_sums sums;

                key.topic = read_text(x, &tasks) ?: "";
                key.group = read_text(x, &tasks) ?: "";
                key.task = read_text(x, &tasks);
                sums = run_sums_read(&tasks);
                t = item_get(x, &x->tasks, &key, sizeof(key));
                run_sums_add(&t->sums, &sums);
                for (uint64_t n; (n = byte_reader_uleb(&tasks)) > 0;)
                        t->counts[byte_reader_u8(&tasks) % RUN_BUCKETS] += n;
        }
        byte_reader_init(&steps, m->steps.data, m->steps.len);
        while (byte_reader_left(&steps) > 0) {
                struct task_step key = { .time_ms = byte_reader_uleb(&steps) };
                struct task_step *step = item_get(x, &x->steps, &key, sizeof(key));
                const struct run_sums sums = run_sums_read(&steps);

                run_sums_add(&step->sums, &sums);
        }
        return !tasks.failed && !steps.failed;
}

static int on_response(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__RunsResponse *m = (const void *) answer;
        struct reading *x = userdata;

        if (r < 0)
                return r;
        if (m->n_run > x->request.limit || !add_statistics(x, m))
                return client_no_sense(x->client);
        for (size_t i = 0; i < m->n_run; i++)
                add_run(x, m->run[i]);
        for (size_t i = 0; x->tail && i < m->n_partition; i++) {
                uint64_t *stamp = x->tail->stamps + m->partition[i] % ELEMENTSOF(x->tail->stamps);

                *stamp = MAX(*stamp, m->stamp);
        }
        x->n_partitions += m->n_partition;
        x->page.has_more |= m->has_more;
        x->page.is_off |= m->is_off;
        x->page.is_incomplete |= m->is_incomplete;
        x->page.complete_since_ms = MAX(x->page.complete_since_ms, m->complete_since_ms);
        x->step_ms = MAX(x->step_ms, m->step_ms);
        return x->lacks_memory ? client_no_memory(x->client) : 0;
}

static void
reading_init(struct reading *x, drmq_client *c, const struct run_filter *f, size_t limit) {
        Drmq__Proto__RunsRequest *q = &x->request;

        *x = (struct reading){ .client = c, .request = DRMQ__PROTO__RUNS_REQUEST__INIT };
        map_init(&x->tasks, task_compare);
        map_init(&x->steps, step_compare);
        q->topic = (char *) (f->topic ?: "");
        q->group = (char *) (f->group ?: "");
        q->task = (ProtobufCBinaryData){ run_text_of(f->task).n, (uint8_t *) f->task };
        q->id = (ProtobufCBinaryData){ run_text_of(f->id).n, (uint8_t *) f->id };
        q->since_ms = (uint64_t) f->since_ms;
        q->until_ms = (uint64_t) f->until_ms;
        q->outcomes = f->outcomes;
        q->min_duration_usec = f->min_duration_usec;
        q->has_job = f->has_job;
        q->partition = f->job.partition == DRMQ_PARTITION_ANY ? 0 : f->job.partition;
        q->offset = f->job.offset;
        q->with_jobs = f->with_jobs;
        q->before = f->before;
        q->before_partition = f->before_partition;
        q->limit = (uint32_t) limit;
}

/* A split can complete after the shards were chosen and before the old one responds, which then reports no move. Returns 1
 * if a partition is now on a shard that was not asked. */
static int has_missed_shard(drmq_client *c, const bool was_asked[static ROSTER_SHARDS_MAX]) {
        struct topics ts;
        int r;

        r = client_ask_topics(c, /* name= */ NULL, &ts);
        if (r < 0)
                return r;
        for (size_t i = 0; i < ts.n; i++)
                for (size_t k = 0; k < ts.topics[i].n_partitions; k++)
                        if (!was_asked[ts.topics[i].partitions[k].shard % ROSTER_SHARDS_MAX])
                                return 1;
        return 0;
}

static int ask_shards_once(struct reading *x, const struct run_filter *f) {
        Drmq__Proto__RunsRequest *q = &x->request;
        bool is_wanted[ROSTER_SHARDS_MAX] = {};
        size_t n_shards = 0, n_partitions = 0;
        drmq_client *c = x->client;
        struct topics ts;
        int r;

        if (!f->keeps_results)
                client_forget(c);
        r = client_ask_topics(c, f->topic, &ts);
        if (r < 0)
                return r;
        for (size_t i = 0; i < ts.n; i++)
                for (size_t k = 0; k < ts.topics[i].n_partitions; k++, n_partitions++) {
                        bool *wanted =
                                is_wanted + ts.topics[i].partitions[k].shard % ROSTER_SHARDS_MAX;

                        n_shards += !*wanted;
                        *wanted = true;
                }
        if (f->has_job && f->job.partition == DRMQ_PARTITION_ANY && n_partitions > 1) {
                client_say(
                        c,
                        "the topic has several partitions, so name the job as PARTITION:%" PRIu64,
                        f->job.offset);
                return -EINVAL;
        }
        if (x->tail && x->tail->is_following) {
                q->after = x->tail->stamps;
                q->n_after = MIN(n_partitions, ELEMENTSOF(x->tail->stamps));
        }
        x->page.runs = keep(x, NULL, (n_shards * q->limit + 1) * sizeof(*x->page.runs));
        if (!x->page.runs)
                return client_no_memory(c);
        for (; r >= 0 && q->shard < ROSTER_SHARDS_MAX; q->shard++)
                if (is_wanted[q->shard])
                        r = client_call_to(c, q->shard, FRAME_RUNS, q, on_response, x);
        if (r < 0 || q->n_after > 0 || (q->topic[0] && x->n_partitions >= n_partitions))
                return r;
        /* Without a topic, a shard reports only a partition that has just left it. */
        if (!q->topic[0] && x->n_partitions == 0) {
                r = has_missed_shard(c, is_wanted);
                if (r <= 0)
                        return r;
        }
        client_say(c, "a partition moved during the request; try again");
        return -EAGAIN;
}

/* After a split, the metadata names a partition's old shard for a moment. */
static int ask_shards(struct reading *x, const struct run_filter *f) {
        const usec_t deadline_usec = client_deadline(x->client);
        const struct reading start = *x;
        drmq_client *c = x->client;

        for (;; *x = start) {
                int r = ask_shards_once(x, f);
                const usec_t next_usec = usec_add(io_now(c->io), MOVE_POLL_USEC);

                if (r != -EAGAIN || x->request.n_after > 0 || next_usec >= deadline_usec)
                        return r;
                while ((r = client_run(c, next_usec)) >= 0)
                        ;
                if (r != -ETIMEDOUT)
                        return r;
        }
}

static int run_compare(const void *a, const void *b) {
        const struct run_info *x = a, *y = b;

        return CMP(y->stamp, x->stamp) ?: CMP(y->job.partition, x->job.partition) ?: strcmp(x->topic, y->topic);
}

int client_list_runs(drmq_client *c,
                     const struct run_filter *f,
                     size_t limit,
                     struct run_tail *tail,
                     struct run_page *ret) {
        struct reading x;
        int r;

        reading_init(&x, c, f, limit);
        x.tail = tail;
        r = ask_shards(&x, f);
        if (r < 0)
                return r;
        *ret = x.page;
        if (ret->n > 1)
                qsort(ret->runs, ret->n, sizeof(*ret->runs), run_compare);
        if (x.request.n_after == 0 && ret->n > limit) {
                ret->n = limit;
                ret->has_more = true;
        }
        return 0;
}

static int total_compare(const void *a, const void *b) {
        const struct task_info *x = *(struct task_info *const *) a,
                               *y = *(struct task_info *const *) b;

        return CMP(y->sums.total_usec, x->sums.total_usec) ?: task_compare(x, &y->node);
}

/* Gives all steps the length of the longest. */
static void merge_steps(struct reading *x) {
        struct task_step *last = NULL;

        x->step_ms = MAX(x->step_ms, (uint64_t) x->request.step_ms);
        MAP_FOREACH(&x->steps, n) {
                struct task_step *step = CONTAINER_OF(n, struct task_step, node);

                step->time_ms -= step->time_ms % x->step_ms;
                if (last && last->time_ms == step->time_ms) {
                        run_sums_add(&last->sums, &step->sums);
                        map_remove(&x->steps, n);
                } else
                        last = step;
        }
}

int client_report_tasks(drmq_client *c, const struct run_filter *f, struct task_report *ret) {
        struct reading x;
        int r;

        reading_init(&x, c, f, 1);
        x.request.step_ms = f->since_ms > io_wall_ms(c->io) - (int64_t) RUN_SHORT_KEEP_MS
                                    ? RUN_SHORT_STEP_MS
                                    : RUN_LONG_STEP_MS;
        r = ask_shards(&x, f);
        if (r < 0)
                return r;
        merge_steps(&x);
        *ret = (struct task_report){ .steps = x.steps,
                                     .step_ms = x.step_ms,
                                     .complete_since_ms = x.page.complete_since_ms,
                                     .is_off = x.page.is_off,
                                     .is_incomplete = x.page.is_incomplete };
        ret->tasks = keep(&x, NULL, (x.tasks.n_nodes + 1) * sizeof(void *));
        if (!ret->tasks)
                return client_no_memory(c);
        MAP_FOREACH(&x.tasks, n)
                ret->tasks[ret->n++] = CONTAINER_OF(n, struct task_info, node);
        qsort((void *) ret->tasks, ret->n, sizeof(void *), total_compare);
        return 0;
}
