/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for batches. They store steps and read their results (steps/format.h). */

#include "drmq-gateway/api/batches.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/batches.h"
#include "api/jobs/job-lookup.h"
#include "api/jobs/results.h"
#include "api/queues.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/job-step.h"
#include "dlq/job-text.h"

#include "drmq-gateway/api/results.h"
#include "drmq-gateway/api/scan.h"
#include "drmq-gateway/server/areas.h"

#define WAIT_USEC_MAX USEC_PER_MINUTE
#define PAGE_JOBS_MAX 1000u
#define PAGE_BULK_REQUESTS 100u
/* Of each partition. */
#define ENDED_MAX 100u
#define ENDED_SCANNED_MAX 10000u
#define PAGE_BYTES ((size_t) 4 << 20)

int steps_fail(struct http_request *q, int error, const struct step_check *k, const char *what) {
        char text[1024];

        (void) snprintf(
                text, sizeof(text), "Cannot accept %s: %s. Nothing was done.", what, k->problem);
        return http_reply_problem(q, http_problem_of_errno(q, error, text));
}

/* Creates the queue if it is missing. Returns its number of partitions, or an error of libdrmq. */
static int queue_ensure(drmq_client *c, const char *topic, bool has_tasks) {
        static const struct drmq_topic_setting acked = { DRMQ_SETTING_CLEANUP, DRMQ_CLEANUP_ACKED };
        struct drmq_topic_info *t;
        int r, result;

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r != -ENOENT)
                return r < 0 ? r : (int) t->n_partitions;
        r = client_topics_create(c,
                                 &topic,
                                 1,
                                 1,
                                 /* if_missing= */ true,
                                 (struct topic_options){ .has_tasks = has_tasks },
                                 &acked,
                                 1,
                                 &result);
        return r < 0 ? r : 1;
}

int steps_create_queues(drmq_client *c, const struct step_topics *topics) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < topics->n; i++)
                r = queue_ensure(c, topics->names[i], topics->with_tasks >> i & 1);
        return r;
}

/* A plan has a range for each run of consecutive jobs, and must fit into a result. */
static int
batch_check_keys(struct http_request *q, drmq_client *c, const char *topic, const json_t *jobs) {
        for (size_t i = 0; i < json_array_size(jobs); i++)
                if (json_is_string(json_object_get(json_array_get(jobs, i), "key"))) {
                        const int n = queue_ensure(c, topic, step_jobs_are_tasks(jobs));

                        return n <= 1 ? n
                                      : http_fail(
                                                q,
                                                400,
                                                "The jobs of a batch cannot have keys, because topic %s has several partitions.",
                                                topic);
                }
        return 0;
}

int batch_check_follow_up(struct http_request *q, drmq_client *c, const json_t *batch) {
        const char *topic = json_string_value(json_object_get(batch, "topic"));

        if (MAX(strlen(topic), json_string_length(json_object_get(batch, "group"))) >
            STEP_ORIGIN_MAX)
                return http_fail(
                        q,
                        400,
                        "For a batch, the names of the topic and the group may have at most %zu characters.",
                        STEP_ORIGIN_MAX);
        return batch_check_keys(q, c, topic, json_object_get(batch, "jobs"));
}

/* ---- Sending ---- */

static int store_part(struct http_request *q, drmq_client *c) {
        const json_t *jobs = json_object_get(q->json, "jobs");
        const struct step_topics topics = { .names = { q->topic },
                                            .n = 1,
                                            .with_tasks = step_jobs_are_tasks(jobs) };
        char token[(PART_PIECES_MAX + 1) * JOB_ID_SIZE], key[STEP_ID_SIZE], id[JOB_ID_SIZE];
        _cleanup_(mem_freep) char *text = NULL;
        struct step_check k = {};
        size_t size, n;
        int r;

        r = step_check_jobs(&k, jobs, 0);
        if (r < 0)
                return steps_fail(q, r, &k, "the part");
        if (k.n_jobs == 0)
                return http_fail(q, 400, "\"jobs\" must be an array with at least one job.");
        text = step_dump(jobs);
        if (!text)
                return http_fail_errno(q, -ENOMEM, NULL);
        size = strlen(text);
        if (size > STEP_TEXT_BYTES_MAX)
                return http_fail(q, 413, "The jobs have more than 7M as JSON. Send smaller parts.");
        r = steps_create_queues(c, &topics);
        if (r >= 0)
                r = batch_check_keys(q, c, q->topic, jobs);
        if (r < 0)
                return r;

        n = (size_t) snprintf(token, sizeof(token), "%zu", k.n_jobs);
        for (size_t at = 0; at < size; at += RESULT_BYTES_MAX) {
                _cleanup_(mem_freep) char *piece =
                        mem_asprintf("%c%.*s", STEP_PART_MARK, (int) RESULT_BYTES_MAX, text + at);
                struct drmq_job_id place;

                if (!piece || step_make_id(key) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
                r = client_append_step(
                        c, q->group, q->topic, key, /* fingerprint= */ 0, piece, &topics, &place);
                if (r < 0)
                        return r;
                n += (size_t) snprintf(
                        token + n, sizeof(token) - n, "/%s", job_id_format(place, id));
        }
        return http_reply_json(q, 200, json_pack("{ss}", "part", token));
}

static int add_to_checksum(const char *text, size_t n, void *userdata) {
        *(uint32_t *) userdata = crc32c(*(uint32_t *) userdata, text, n);
        return 0;
}

/* The parts are only counted, because they get new tokens when a client stores them again. */
static uint64_t fingerprint_of(json_t *batch, int total) {
        json_auto_t *rest = json_copy(batch);
        uint32_t crc = 0;

        (void) json_object_del(rest, "parts");
        return json_dump_callback(rest, add_to_checksum, &crc, JSON_COMPACT | JSON_SORT_KEYS) < 0
                       ? 0
                       : ((uint64_t) total + 1) << 32 | crc;
}

static int store_batch(struct http_request *q, drmq_client *c) {
        const char *key = http_header(q, "Idempotency-Key");
        struct step_topics topics = { .names = { q->topic },
                                      .n = 1,
                                      .with_tasks = step_jobs_are_tasks(
                                              json_object_get(q->json, "jobs")) };
        struct step_check k = { .topics = &topics };
        _cleanup_(mem_freep) char *text = NULL;
        struct drmq_job_id place;
        char id[JOB_ID_SIZE];
        int total, r;

        if (!key || !*key || strlen(key) > DRMQ_IDEMPOTENCY_KEY_MAX)
                return http_fail(q,
                                 400,
                                 "A batch needs an Idempotency-Key of 1 to %u bytes.",
                                 DRMQ_IDEMPOTENCY_KEY_MAX);
        total = step_check_batch(&k, q->json, /* has_queue= */ false);
        r = total < 0 ? total : step_from_batch(&k, q->json, &text);
        if (r < 0)
                return steps_fail(q, r, &k, "the batch");
        r = steps_create_queues(c, &topics);
        if (r >= 0)
                r = batch_check_keys(q, c, q->topic, json_object_get(q->json, "jobs"));
        if (r >= 0)
                r = client_append_step(c,
                                       q->group,
                                       q->topic,
                                       key,
                                       fingerprint_of(q->json, total),
                                       text,
                                       &topics,
                                       &place);
        if (r < 0)
                return r;
        return http_reply_json(q,
                               200,
                               json_pack("{ss si so*}",
                                         "batch",
                                         job_id_format(place, id),
                                         "total",
                                         total,
                                         "content_differs",
                                         r > 0 ? json_true() : NULL));
}

/* The body is parsed on the event loop, which accounts for its memory. */
static int start_storing(struct http_request *q, const char *fields, http_work_t work) {
        if (http_check_quota(q, DRMQ_QUOTA_PRODUCE) < 0 || http_query_allow(q, "") < 0 ||
            http_json_large(q, fields) < 0)
                return -EINVAL;
        return http_work(q, work);
}

static int post_part(struct http_request *q) {
        return start_storing(q, "jobs", store_part);
}

static int post_batch(struct http_request *q) {
        return start_storing(q, "parts jobs then on_failure keep_ms", store_batch);
}

/* ---- Reading ---- */

static int fail_unknown(struct http_request *q) {
        return http_fail(q,
                         404,
                         "Topic %s has no batch %.40s, or it has expired.",
                         q->topic,
                         http_param(q, "batch"));
}

struct found {
        int state;
        char *text;
        uint64_t stored_ms;
};

static bool on_step_found(_unused_ size_t i, const struct job_report *report, void *userdata) {
        struct found *f = userdata;

        f->state = (int) report->state;
        f->stored_ms = report->stored_ms;
        f->text = report->state == RESULT_PENDING
                          ? mem_strdup(report->last_error)
                          : mem_asprintf("%.*s", (int) report->size, (const char *) report->value);
        return true;
}

/* Returns RESULT_PENDING or RESULT_DONE. The caller frees @ret_text, which is the result of the step @id, or the memo of a
 * pending one. */
static int look_up(struct http_request *q,
                   drmq_client *c,
                   const char *id,
                   char **ret_text,
                   uint64_t *ret_stored_ms) {
        char name[STEP_NAME_SIZE];
        struct job_query place;
        struct found f = {};
        int r;

        if (!place_parse(id, &place))
                return fail_unknown(q);
        r = client_query_jobs(c, step_name(q->topic, name), NULL, &place, 1, on_step_found, &f);
        *ret_text = f.text;
        *ret_stored_ms = f.stored_ms;
        if (r >= 0)
                r = f.text ? f.state : client_no_memory(c);
        return r > RESULT_DONE || r == -ERANGE || r == -ENOENT ? fail_unknown(q) : r;
}

/* Leaves *@ret NULL while the jobs are being sent. */
static int find_plan(struct http_request *q, drmq_client *c, json_t **ret) {
        _cleanup_(mem_freep) char *text = NULL;
        const int r = look_up(q, c, http_param(q, "batch"), &text, &(uint64_t){});

        if (r != RESULT_DONE)
                return r;
        *ret = text ? plan_load(text, strlen(text)) : NULL;
        return *ret ? 0 : fail_unknown(q);
}

static bool add_unfinished(_unused_ size_t i, const struct job_report *report, void *userdata) {
        *(uint64_t *) userdata += report->n_unfinished;
        return true;
}

static int take_counts(const struct batch_info *b, void *userdata) {
        *(struct memo *) userdata = (struct memo){ b->total - b->n_pending, b->n_succeeded };
        return 0;
}

static int
reply_running(struct http_request *q, drmq_client *c, const json_t *plan, const char *reason) {
        const uint64_t total = (uint64_t) json_integer_value(json_object_get(plan, "total"));
        struct job_query ranges[BATCH_PARTS_MAX + 1];
        uint64_t n_pending = 0;
        struct memo counted = { .done = UINT64_MAX };
        struct job_query watch;
        size_t n;
        int r;

        r = place_parse(text_of(plan, "watch"), &watch)
                    ? client_find_batch(c, q->topic, watch, take_counts, &counted)
                    : 0;
        if (r < 0)
                return r;
        if (counted.done <= total)
                return http_reply_json(
                        q,
                        200,
                        plan_summary(plan, &counted, total - counted.done, /* has_ended= */ false));

        /* The leader has no counts for the batch, as after an election. The jobs are therefore
         * queried, starting from the progress that the step's memo has recorded. */
        memo_parse(reason, &counted);
        n = plan_list(plan, counted.done, /* as_ranges= */ true, ranges, ELEMENTSOF(ranges));
        r = client_query_jobs(c,
                              q->topic,
                              json_string_value(json_object_get(plan, "group")),
                              ranges,
                              n,
                              add_unfinished,
                              &n_pending);
        if (r == -EPERM) /* the caller may not see the group */
                n_pending = total - MIN(total, counted.done);
        else if (r < 0)
                return r;
        return http_reply_json(
                q, 200, plan_summary(plan, &counted, n_pending, /* has_ended= */ false));
}

/* Adds to @summary what has become of the batch's dead letters that were retried. The batch's own
 * outcome does not change with a retry. Errors are ignored, because the summary is usable without
 * these counts. */
static void add_retries(struct http_request *q,
                        drmq_client *c,
                        const json_t *plan,
                        uint64_t ended_ms,
                        json_t *summary) {
        struct job_query ranges[BATCH_PARTS_MAX + 1];
        const size_t n =
                plan_list(plan, /* from= */ 0, /* as_ranges= */ true, ranges, ELEMENTSOF(ranges));
        struct retry_counts counts = {};

        for (size_t i = 0, next; i < n; i = next) {
                const struct drmq_job_id first = { ranges[i].partition, ranges[i].offset };
                uint64_t n_jobs = 0;

                for (next = i; next < n && ranges[next].partition == first.partition &&
                               ranges[next].offset == first.offset + n_jobs;
                     next++)
                        n_jobs += ranges[next].n_jobs;
                if (client_count_retries(c,
                                         q->topic,
                                         text_of(plan, "group") ?: "",
                                         first,
                                         n_jobs,
                                         ended_ms,
                                         &counts) < 0)
                        return;
        }
        if (counts.n_pending + counts.n_succeeded + counts.n_failed == 0)
                return;
        /* clang-format off */
        (void) json_object_set_new(summary, "retried", json_pack("{sI sI sI}",
                "pending", (json_int_t) counts.n_pending,
                "succeeded", (json_int_t) counts.n_succeeded,
                "failed", (json_int_t) counts.n_failed));
        /* clang-format on */
}

static int describe(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) char *text = NULL;
        json_auto_t *plan = NULL;
        uint64_t ended_ms = 0;
        json_t *summary;
        int r;

        r = find_plan(q, c, &plan);
        if (r < 0)
                return r;
        if (!plan)
                return http_reply_json(q,
                                       200,
                                       json_pack("{ss ss ss}",
                                                 "batch",
                                                 http_param(q, "batch"),
                                                 "queue",
                                                 q->topic,
                                                 "state",
                                                 "sending"));
        r = look_up(q, c, json_string_value(json_object_get(plan, "watch")), &text, &ended_ms);
        if (r != RESULT_DONE)
                return r < 0 ? r : reply_running(q, c, plan, text);
        summary = json_loads(text, 0, NULL);
        if (number_of(summary, "failed") > 0 && ended_ms > 0)
                add_retries(q, c, plan, ended_ms, summary);
        return summary ? http_reply_json(q, 200, summary) : fail_unknown(q);
}

static void drop_operation(struct http_request *q) {
        q->userdata = drmq_operation_free(q->userdata);
}

static void on_interrupted(struct http_request *q, enum http_wakeup why) {
        drop_operation(q);
        if (why != HTTP_CLIENT_GONE && q->gateway->is_stopping)
                (void) http_work(q, describe);
        else
                (void) http_fail(q, 503, "The request was interrupted before the batch had ended.");
}

static void on_step_ended(void *userdata);

/* Waits for the step @id on the event loop. In the end, describe() replies, also with any error. */
static int await_step(struct http_request *q, const char *id) {
        char topic[STEP_NAME_SIZE];
        struct job_query place;
        drmq_operation *op;
        usec_t wait_usec = 0;

        if (http_query_wait(q, WAIT_USEC_MAX, &wait_usec) < 0 ||
            http_admit_result_wait(q, wait_usec) < 0)
                return -EINVAL;
        wait_usec = usec_sub(q->begin_usec + wait_usec, now_monotonic_usec());
        if (wait_usec == 0 || !place_parse(id, &place) ||
            operation_await_result(http_client(q),
                                   step_name(q->topic, topic),
                                   place.partition,
                                   place.offset,
                                   wait_usec,
                                   &op) < 0)
                return http_work(q, describe);
        q->userdata = op;
        q->on_free = drop_operation;
        (void) drmq_operation_set_ready_callback(op, on_step_ended, q);
        if (http_watch(q, wait_usec + 3 * q->gateway->config.timeout_usec, on_interrupted) < 0)
                drop_operation(q);
        return 0;
}

static void on_step_ended(void *userdata) {
        struct http_request *q = userdata;
        json_auto_t *plan = NULL;
        struct job_report report;

        if (drmq_operation_wait(q->userdata) == RESULT_DONE) {
                operation_job_report(q->userdata, &report);
                plan = plan_load(report.value, report.size);
        }
        drop_operation(q);
        http_unwatch(q);
        (void) await_step(q, json_string_value(json_object_get(plan, "watch")));
}

static int get_batch(struct http_request *q) {
        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 || http_query_allow(q, "wait wait_ms") < 0)
                return -EINVAL;
        return await_step(q, http_param(q, "batch"));
}

struct page {
        struct job_query jobs[PAGE_JOBS_MAX + 1]; /* those that have an item are skipped */
        json_t *items[PAGE_JOBS_MAX];
        size_t n, n_bytes;
        size_t at; /* the job that a request for several results begins with */
        bool lacks_memory;
};

static void page_done(struct page *p) {
        for (size_t i = 0; i < p->n; i++)
                json_decref(p->items[i]);
}

static bool has_room(const struct page *p) {
        return !p->lacks_memory && p->n_bytes < PAGE_BYTES;
}

static bool add_result(size_t i, const struct job_report *report, void *userdata) {
        struct page *p = userdata;
        char id[JOB_ID_SIZE];

        job_id_format((struct drmq_job_id){ p->jobs[i].partition, p->jobs[i].offset }, id);
        p->items[i] = job_report_to_json(report);
        p->jobs[i].is_skipped = true;
        p->lacks_memory |= json_object_set_new(p->items[i], "job", json_string(id)) < 0;
        if (report->n_retries > 0)
                p->lacks_memory |= json_object_set_new(p->items[i],
                                                       "retries",
                                                       json_integer(report->n_retries)) < 0;
        p->n_bytes += report->size;
        return has_room(p);
}

static bool add_results(_unused_ size_t i, const struct job_report *report, void *userdata) {
        struct page *p = userdata;
        const struct job_query *first = p->jobs + p->at;
        size_t used = 0;

        if (report->n_neighbors == 0)
                return add_result(p->at, report, p);
        for (size_t k = 0; k + 1 < report->n_neighbors; k += 2) {
                const uint64_t offset = le64_get(report->neighbors[k]),
                               size = le64_get(report->neighbors[k + 1]),
                               at = p->at + (offset - first->offset);

                if (size > report->size - used)
                        break;
                if (at < p->n && !p->jobs[at].is_skipped && p->jobs[at].offset == offset &&
                    p->jobs[at].partition == first->partition)
                        (void) add_result(
                                at,
                                &(struct job_report){ .state = RESULT_DONE,
                                                      .value = (const char *) report->value + used,
                                                      .size = size },
                                p);
                used += size;
        }
        return true;
}

/* Results are stored roughly in the order of their jobs, so a few requests get most of them. */
static int page_fill(struct page *p, drmq_client *c, const char *topic) {
        int r = 0;

        for (unsigned n = 0; r >= 0 && p->at < p->n && n < PAGE_BULK_REQUESTS && has_room(p);
             p->at++) {
                struct job_query query = p->jobs[p->at];

                if (query.is_skipped)
                        continue;
                query.n_jobs = p->n - p->at;
                r = client_query_jobs(c, topic, NULL, &query, 1, add_results, p);
                n++;
        }
        return r >= 0 && has_room(p)
                       ? client_query_jobs(c, topic, NULL, p->jobs, p->n, add_result, p)
                       : r;
}

static int list_results(struct http_request *q, drmq_client *c) {
        json_auto_t *plan = NULL, *results = json_array();
        uint64_t from = 0, limit = PAGE_JOBS_MAX;
        _cleanup_(page_done) struct page p = {};
        size_t n, n_listed;
        int r;

        if (http_query_allow(q, "from limit") < 0 ||
            http_query_uint(q, "from", 0, BATCH_JOBS_MAX, &from) < 0 ||
            http_query_uint(q, "limit", 1, PAGE_JOBS_MAX, &limit) < 0)
                return -EINVAL;
        r = find_plan(q, c, &plan);
        if (r < 0)
                return r;
        if (!plan)
                return http_fail(q, 503, "The jobs of the batch are still being sent.");
        n = plan_list(plan, from, /* as_ranges= */ false, p.jobs, limit + 1);
        p.n = MIN(n, (size_t) limit);
        r = page_fill(&p, c, q->topic);
        if (r < 0)
                return r;
        for (size_t i = 0; i < p.n && p.items[i]; i++)
                p.lacks_memory |= json_array_append(results, p.items[i]) < 0;
        if (p.lacks_memory)
                return http_fail_errno(q, -ENOMEM, NULL);
        n_listed = json_array_size(results);
        return http_reply_json(
                q,
                200,
                json_pack("{sO so}",
                          "results",
                          results,
                          "next",
                          n_listed < n ? json_integer((json_int_t) from + (json_int_t) n_listed)
                                       : json_null()));
}

static int add_batch(const struct batch_info *b, void *userdata) {
        /* clang-format off */
        json_t *row = json_pack("{so so ss sI sI sI sI sI ss so}",
                "batch", b->id ? json_lossy_string(b->id) : json_null(),
                "group", json_lossy_string(b->group),
                "state", b->state,
                "total", (json_int_t) b->total,
                "pending", (json_int_t) b->n_pending,
                "succeeded", (json_int_t) b->n_succeeded,
                "failed", (json_int_t) b->n_failed,
                "since", (json_int_t) b->time_ms,
                "step", b->step,
                "problem", b->problem ? json_lossy_string(b->problem) : json_null());
        /* clang-format on */

        return json_array_append_new(userdata, row) < 0 ? -ENOMEM : 0;
}

static int add_ended(const drmq_message *m, _unused_ size_t hit, void *userdata) {
        const json_int_t ms = drmq_message_timestamp_ms(m);
        size_t n, n_key, at = 0;
        const char *value = drmq_message_value(m, &n), *key = drmq_message_key(m, &n_key);
        json_auto_t *summary = json_loadb(value, n, 0, NULL);

        if (!text_of(summary, "batch") || !text_of(summary, "state"))
                return 0;
        while (number_of(json_array_get(userdata, at), "since") > (uint64_t) ms)
                at++;
        return json_object_update_new(
                       summary,
                       json_pack("{sI ss% sn}", "since", ms, "step", key ?: "", n_key, "problem")) <
                                       0 ||
                               json_array_insert(userdata, at, summary) < 0
                       ? -ENOMEM
                       : 0;
}

/* The summary of a batch is the result of its last step. Return: as client_list_batches(). */
static int list_ended(struct http_request *q, drmq_client *c, json_t *batches) {
        const usec_t timeout_usec = q->gateway->config.timeout_usec;
        char steps[STEP_NAME_SIZE], name[RESULT_NAME_SIZE];
        _cleanup_(mem_freep) struct drmq_partition_info *partitions = NULL;
        struct search text;
        const struct scan_query query = { .client = c,
                                          .topic = result_topic_name(step_name(q->topic, steps),
                                                                     name),
                                          .filter.text = &text,
                                          .is_backward = true,
                                          .hits_max = ENDED_MAX,
                                          .bytes_max = UINT64_MAX,
                                          .timeout_usec = timeout_usec };
        const struct drmq_topic_info *t;
        bool has_more = false;
        int r;

        r = drmq_topic_describe(c, q->topic, &t);
        if (r < 0 || strlen(q->topic) > STEP_ORIGIN_MAX)
                return MIN(r, 0);
        r = drmq_topic_describe(c, name, &t);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        partitions = mem_dup(t->partitions, t->n_partitions * sizeof(*partitions));
        if (!partitions)
                return http_fail_errno(q, -ENOMEM, NULL);
        (void) search_init(&text, "\"pending\":0,\"succeeded\":");
        for (uint32_t i = 0, n = (uint32_t) t->n_partitions; r >= 0 && i < n; i++) {
                struct scan s = { .partition = i,
                                  .begin = partitions[i].first_offset,
                                  .end = partitions[i].next_offset,
                                  .position = partitions[i].next_offset };

                r = scan_run(&query, &s, ENDED_SCANNED_MAX, q->begin_usec + timeout_usec);
                if (r >= 0 && s.n_hits > 0)
                        r = scan_fetch(&query, &s, s.n_hits, add_ended, batches);
                has_more |= s.position > s.begin;
                mem_free(s.hits);
        }
        return r < 0 ? r : has_more;
}

static int list_batches(struct http_request *q, drmq_client *c) {
        const char *state = http_query(q, "state");
        json_auto_t *batches = json_array();
        int r = http_query_allow(q, "state");

        if (r >= 0 && state && !streq(state, "ended"))
                return http_fail(q, 400, "\"state\" must be ended, or be left out.");
        if (r >= 0)
                r = state ? list_ended(q, c, batches)
                          : client_list_batches(c, q->topic, add_batch, batches);
        return r < 0 ? r
                     : http_reply_json(
                               q,
                               200,
                               json_pack("{sO sb}", "batches", batches, "complete", r == 0));
}

static int approve_step(struct http_request *q, drmq_client *c) {
        struct drmq_job_id step;
        int r;

        if (http_query_allow(q, "") < 0)
                return -EINVAL;
        if (job_id_parse(http_param(q, "step"), &step) < 0)
                return http_fail(q, 400, "A step has the form PARTITION:OFFSET.");
        r = client_approve_step(c, q->topic, step);
        return r < 0 ? r : http_reply_json(q, 200, json_object());
}

static const struct route routes[] = {
        { "POST", "/consumer-groups/{group}/topics/{topic}/batches", .handle = post_batch },
        { "POST", "/consumer-groups/{group}/topics/{topic}/batches/parts", .handle = post_part },
        { "GET", "/topics/{topic}/batches", .work = list_batches },
        { "GET", "/topics/{topic}/batches/{batch}", .handle = get_batch },
        { "GET", "/topics/{topic}/batches/{batch}/results", .work = list_results },
        { "POST", "/topics/{topic}/steps/{step}/approve", .work = approve_step },
        {},
};

const struct area batches_area = { .routes = routes };
