/* SPDX-License-Identifier: Apache-2.0 */

/* The blocking calls of api/jobs/results.h, and drmq_result_wait(). */

#include "api/jobs/results.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/text/job-step.h"
#include "client/result-wait.h"

/* NOLINTNEXTLINE(misc-redundant-expression) */
static_assert(DRMQ_RESULT_MAX == RESULT_BYTES_MAX, "the header states the limit");
static_assert((int) DRMQ_RESULT_GONE == (int) RESULT_GONE, "the states are the same");

_public_ int drmq_result_wait(drmq_client *c,
                              const char *topic,
                              uint32_t partition,
                              uint64_t offset,
                              uint64_t wait_usec,
                              const void **ret_value,
                              size_t *ret_size) {
        drmq_operation *op = NULL;
        struct job_report report;
        bool is_nonblocking;
        char *copy;
        int r;

        assert_return(c && topic && ret_value && ret_size, -EINVAL);

        is_nonblocking = c->is_nonblocking;
        c->is_nonblocking = false; /* for this call */
        r = operation_await_result(c, topic, partition, offset, wait_usec, &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        c->is_nonblocking = is_nonblocking;
        if (r >= 0)
                operation_job_report(op, &report);
        if (r >= 0 && report.is_too_large) {
                client_say(c, "%s", job_report_explain(&report));
                r = -EMSGSIZE;
        } else if (r >= 0) {
                client_forget(c);
                copy = client_keep(c, report.size + 1);
                if (copy) {
                        *(char *) mempcpy(copy, report.value, report.size) = '\0';
                        *ret_value = copy;
                        *ret_size = report.size;
                } else
                        r = client_no_memory(c);
        }
        drmq_operation_free(op);
        return r;
}

const char *job_report_explain(const struct job_report *r) {
        if (r->is_too_large)
                return "the job is done, but " RESULT_TOO_LARGE_TEXT;
        if (r->state == RESULT_CANCELLED)
                return "it was cancelled";
        if (streq(r->status, RESULT_STATUS_EXPIRED))
                return "it expired before an attempt had succeeded";
        return "its worker stored none, the job or its result has expired, or the job was removed";
}

/* ---- Many jobs ---- */

struct lookup {
        drmq_client *client;
        struct call call;
        int result;
        struct job_report report;
        size_t number; /* of its query */
        struct slice value, table;
        char *status, *last_error;
};

static void lookup_clear(struct lookup *l) {
        slice_done(&l->value);
        slice_done(&l->table);
        l->status = mem_free(l->status);
        l->last_error = mem_free(l->last_error);
}

static void on_looked_up(struct call *call,
                         int r,
                         const char *text,
                         const ProtobufCMessage *answer,
                         void *userdata) {
        const Drmq__Proto__ResultGetResponse *m = (const void *) answer;
        struct lookup *l = userdata;

        l->result = r;
        if (r < 0) {
                client_say_of_call(l->client, call, text);
                return;
        }
        l->value = slice_ref(call->body);
        l->table = slice_ref(call->table);
        l->status = mem_strdup(m->status);
        l->last_error = mem_strdup(m->last_error);
        if (!l->status || !l->last_error)
                l->result = client_no_memory(l->client);
        else if ((unsigned) m->state > RESULT_GONE)
                l->result = client_no_sense(l->client);
        l->report = (struct job_report){
                .state = (enum result_state) m->state,
                .value = l->value.data ?: (const void *) "",
                .size = l->value.size,
                .is_too_large = m->is_too_large,
                .exit_status = m->exit_status,
                .attempt = m->attempt,
                .n_snoozes = m->n_snoozes,
                .n_retries = m->n_retries,
                .is_letter_deleted = m->is_letter_deleted,
                .stored_ms = m->stored_ms,
                .status = l->status,
                .last_error = l->last_error,
                .n_unfinished = m->n_unfinished,
                .neighbors = (const le64_t *) l->table.data,
                .n_neighbors = l->table.size / sizeof(le64_t),
        };
}

static int lookup_start(struct lookup *l,
                        const struct drmq_topic_info *t,
                        const char *group,
                        const struct job_query *query) {
        Drmq__Proto__ResultGetRequest q = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        drmq_client *c = l->client;

        if (query->partition >= t->n_partitions) {
                client_say(c, "topic %s has no partition %u", t->name, query->partition);
                return -ERANGE;
        }
        q.partition_id = t->partitions[query->partition].id;
        q.offset = query->offset;
        q.n_jobs = query->n_jobs;
        q.knows_too_large = true;
        q.group = (char *) (group ?: "");
        lookup_clear(l);
        if (call_start(&l->call,
                       c->roster,
                       t->partitions[query->partition].shard,
                       FRAME_RESULT_GET,
                       &q,
                       client_deadline(c)) < 0)
                return client_no_memory(c);
        return 0;
}

static int await_call(drmq_client *c, const struct call *call) {
        int r = 0;

        while (r >= 0 && call_is_pending(call))
                r = client_run(c, USEC_INFINITY); /* the call has a deadline */
        return r;
}

int client_query_jobs(drmq_client *c,
                      const char *topic,
                      const char *group,
                      const struct job_query *queries,
                      size_t n,
                      job_visitor_t visit,
                      void *userdata) {
        struct lookup lookups[RESULT_READS_MAX] = {};
        struct drmq_topic_info *t;
        size_t n_started = 0, next = 0;
        int r;

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        for (struct lookup *l = lookups; l < lookups + RESULT_READS_MAX; l++) {
                l->client = c;
                call_init(&l->call, on_looked_up, l);
        }
        for (size_t n_ended = 0; r >= 0; n_ended++) {
                struct lookup *l;

                for (; r >= 0 && next < n && n_started < n_ended + RESULT_READS_MAX; next++) {
                        if (queries[next].is_skipped)
                                continue;
                        l = lookups + n_started++ % RESULT_READS_MAX;
                        l->number = next;
                        r = lookup_start(l, t, group, queries + next);
                }
                if (r < 0 || n_ended == n_started)
                        break;
                l = lookups + n_ended % RESULT_READS_MAX;
                r = await_call(c, &l->call);
                if (r >= 0)
                        r = l->result;
                if (r >= 0 && !visit(l->number, &l->report, userdata))
                        break;
        }
        for (struct lookup *l = lookups; l < lookups + RESULT_READS_MAX; l++) {
                call_done(&l->call);
                lookup_clear(l);
        }
        return MIN(r, 0);
}

/* ---- Steps ---- */

struct append {
        drmq_client *client;
        struct drmq_job_id *place;
        int result;
};

static void on_appended(struct call *call,
                        int r,
                        const char *text,
                        const ProtobufCMessage *answer,
                        void *userdata) {
        const Drmq__Proto__StepAppendResponse *m = (const void *) answer;
        struct append *a = userdata;

        a->result = r < 0 ? r : m->content_differs;
        if (r >= 0)
                *a->place = (struct drmq_job_id){ m->partition, m->offset };
        else
                client_say_of_call(a->client, call, text);
}

int client_append_step(drmq_client *c,
                       const char *group,
                       const char *topic,
                       const char *key,
                       uint64_t fingerprint,
                       const char *step,
                       const struct step_topics *topics,
                       struct drmq_job_id *ret) {
        Drmq__Proto__StepRequest q = DRMQ__PROTO__STEP_REQUEST__INIT;
        _cleanup_(slice_done) struct slice body = {};
        struct append a = { .client = c, .place = ret };
        const size_t size = strlen(step);
        struct drmq_topic_info *t;
        struct call call;
        struct buf *b;
        int r;

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r < 0)
                return r;
        b = buf_new(size);
        if (!b)
                return client_no_memory(c);
        body = slice_of(b, memcpy(b->data, step, size), size);
        buf_unref(b);

        q.topic = (char **) topics->names;
        q.n_topic = topics->n;
        q.partition_id = t->partitions[0].id;
        q.group = (char *) group;
        q.key = (char *) key;
        q.fingerprint = fingerprint;
        call_init(&call, on_appended, &a);
        call.sent_body = body;
        r = call_start(&call,
                       c->roster,
                       t->partitions[0].shard,
                       FRAME_STEP_APPEND,
                       &q,
                       client_deadline(c));
        r = r < 0 ? client_no_memory(c) : await_call(c, &call);
        call_done(&call);
        return r < 0 ? r : a.result;
}

void client_set_waits_for_space(drmq_client *c, bool on) {
        roster_set_waits_for_space(c->roster, on);
}
