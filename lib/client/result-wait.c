/* SPDX-License-Identifier: Apache-2.0 */
#include "client/result-wait.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "client/long-poll.h"

/* The pause after a declined request is an eighth of the time that has been waited so far, within
 * these bounds. */
static constexpr usec_t PAUSE_MIN_USEC = 2 * USEC_PER_MSEC;
static constexpr usec_t PAUSE_MAX_USEC = 500 * USEC_PER_MSEC;
/* Once the results that were read have this size, no more are read. The owner must wait again for
 * the other jobs. */
static constexpr size_t VALUES_BYTES_MAX = (size_t) 1 << 20;

struct job {
        struct awaited_result outcome;
        uint32_t partition;
        uint64_t offset, shard, partition_id;
        bool must_be_read;
};

/* The request to one leader, for the @n jobs from @first on. */
struct hold {
        struct call call;
        struct result_wait *wait;
        struct job *first;
        size_t n;
        /* Whether the jobs have been checked once. Until then, the request does not wait, because
         * the leader lists some jobs only when a request ends. */
        bool is_checked;
};

struct lookup {
        struct call call;
        struct result_wait *wait;
        struct job *job;
};

struct result_wait {
        struct roster *roster;
        char *topic, *group;
        usec_t begin_usec, end_usec, timeout_usec;
        int result;
        char text[CALL_TEXT_MAX];

        struct call metadata;
        struct io_timer pause;
        struct lookup lookups[RESULT_READS_MAX];
        struct hold *holds;
        size_t n_holds;
        bool is_declined;
        size_t n_ended, n_value_bytes;
        size_t next; /* no job before this one must be read */
        size_t n;
        struct job jobs[] _counted_by_(n); /* by shard, partition and offset */
};

static usec_t now_of(const struct result_wait *w) {
        return io_now(roster_io(w->roster));
}

static usec_t time_left(const struct result_wait *w) {
        return usec_sub(w->end_usec, now_of(w));
}

static usec_t deadline(const struct result_wait *w) {
        return usec_add(now_of(w), w->timeout_usec);
}

static void cancel_requests(struct result_wait *w) {
        io_timer_cancel(roster_io(w->roster), &w->pause);
        call_cancel(&w->metadata);
        for (size_t i = 0; i < RESULT_READS_MAX; i++)
                call_cancel(&w->lookups[i].call);
        for (size_t i = 0; i < w->n_holds; i++)
                call_cancel(&w->holds[i].call);
}

static void finish(struct result_wait *w, int result, const char *text) {
        (void) snprintf(w->text, sizeof(w->text), "%s", text);
        w->result = result;
        cancel_requests(w);
}

static void fail_job(struct result_wait *w, struct job *job, int error, const char *text) {
        job->outcome.result = error;
        finish(w, error, text);
}

static void fail_invalid(struct result_wait *w) {
        finish(w, -EPROTO, "invalid response from the node");
}

static void advance(struct result_wait *w);

/* ---- Reading jobs ---- */

static void mark_for_reading(struct result_wait *w, struct job *job) {
        job->must_be_read = job->outcome.result == DRMQ__PROTO__RESULT_STATE__RESULT_PENDING;
        w->next = MIN(w->next, (size_t) (job - w->jobs));
}

static void outcome_clear(struct awaited_result *x) {
        slice_done(&x->value);
        x->status = mem_free(x->status);
        x->last_error = mem_free(x->last_error);
}

static void take_response(struct result_wait *w,
                          struct job *job,
                          const Drmq__Proto__ResultGetResponse *m,
                          struct slice body) {
        struct awaited_result *x = &job->outcome;

        /* The leader forgets the earlier positions of a job that is replaced very often. */
        job->offset = MAX(job->offset, m->offset);
        if (m->state != DRMQ__PROTO__RESULT_STATE__RESULT_PENDING) {
                w->n_ended++;
                w->n_value_bytes += body.size;
        } else if (w->n > 1)
                return;
        outcome_clear(x);
        *x = (struct awaited_result){
                .number = x->number,
                .result = (int) m->state,
                .value = slice_ref(body),
                .is_too_large = m->is_too_large,
                .exit_status = m->exit_status,
                .attempt = m->attempt,
                .n_snoozes = m->n_snoozes,
                .status = mem_strdup(m->status),
                .last_error = mem_strdup(m->last_error),
        };
}

static void
on_read(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ResultGetResponse *m = (const void *) answer;
        const struct lookup *l = userdata;

        if (r < 0 && (c->code == DRMQ_ERROR_OFFSET_OUT_OF_RANGE || c->code == DRMQ_ERROR_DAMAGED))
                fail_job(l->wait, l->job, r, text);
        else if (r < 0)
                finish(l->wait, r, text);
        else if ((unsigned) m->state > DRMQ__PROTO__RESULT_STATE__RESULT_GONE)
                fail_invalid(l->wait);
        else {
                take_response(l->wait, l->job, m, c->body);
                advance(l->wait);
        }
}

static int lookup_start(struct lookup *l, struct job *job) {
        Drmq__Proto__ResultGetRequest q = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        struct result_wait *w = l->wait;

        l->job = job;
        job->must_be_read = false;
        q.partition_id = job->partition_id;
        q.offset = job->offset;
        q.group = w->group;
        q.knows_too_large = true;
        return call_start(&l->call, w->roster, job->shard, FRAME_RESULT_GET, &q, deadline(w));
}

/* Returns the number of reads in flight, or -ENOMEM. */
static int start_reads(struct result_wait *w) {
        int n = 0;

        for (struct lookup *l = w->lookups; l < w->lookups + RESULT_READS_MAX; l++) {
                while (w->next < w->n && !w->jobs[w->next].must_be_read)
                        w->next++;
                if (!call_is_pending(&l->call) && w->next < w->n &&
                    w->n_value_bytes < VALUES_BYTES_MAX && lookup_start(l, w->jobs + w->next) < 0)
                        return -ENOMEM;
                n += call_is_pending(&l->call);
        }
        return n;
}

/* ---- Held requests ---- */

static void
on_held(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ResultWaitResponse *m = (const void *) answer;
        struct hold *h = userdata;
        struct result_wait *w = h->wait;

        if (r < 0 && c->code != DRMQ_ERROR_UNKNOWN_TYPE) {
                finish(w, r, text);
                return;
        }
        h->is_checked = true;
        w->is_declined |= r < 0 || m->is_declined;
        for (size_t i = 0; r >= 0 && i < m->n_job; i++) {
                if (m->job[i] >= h->n) {
                        fail_invalid(w);
                        return;
                }
                mark_for_reading(w, h->first + m->job[i]);
        }
        if (w->n == 1 && time_left(w) == 0) /* I1 */
                mark_for_reading(w, w->jobs);
        advance(w);
}

/* Returns how long the leader should hold a request. As with a reader's long poll, that time starts
 * short and grows, so that a leader that has vanished is noticed soon. */
static uint32_t hold_ms(const struct result_wait *w) {
        const usec_t so_far = usec_sub(now_of(w), w->begin_usec);
        const usec_t usec = MIN(MAX(so_far, LONG_POLL_MS_MIN * USEC_PER_MSEC),
                                LONG_POLL_MS_MAX * USEC_PER_MSEC);

        return (uint32_t) ((MIN(usec, time_left(w)) + USEC_PER_MSEC - 1) / USEC_PER_MSEC);
}

static int hold_start(struct hold *h) {
        Drmq__Proto__ResultWaitRequest q = DRMQ__PROTO__RESULT_WAIT_REQUEST__INIT;
        uint64_t ids[RESULT_WAIT_JOBS_MAX], offsets[RESULT_WAIT_JOBS_MAX];
        struct result_wait *w = h->wait;

        for (size_t i = 0; i < h->n; i++) {
                ids[i] = h->first[i].partition_id;
                offsets[i] = h->first[i].offset;
        }
        q.shard = h->first->shard;
        q.partition_id = ids;
        q.offset = offsets;
        q.n_partition_id = q.n_offset = h->n;
        q.group = w->group;
        q.wait_ms = h->is_checked ? hold_ms(w) : 0;
        h->call.patience_usec = q.wait_ms * USEC_PER_MSEC;
        return call_start(&h->call,
                          w->roster,
                          q.shard,
                          FRAME_RESULT_WAIT,
                          &q,
                          usec_add(deadline(w), h->call.patience_usec));
}

/* Returns the number of requests in flight, or -ENOMEM. */
static int start_holds(struct result_wait *w) {
        int n = 0;

        for (struct hold *h = w->holds; h < w->holds + w->n_holds; h++) {
                if (!call_is_pending(&h->call) && (!h->is_checked || time_left(w) > 0) &&
                    hold_start(h) < 0)
                        return -ENOMEM;
                n += call_is_pending(&h->call);
        }
        return n;
}

/* Return: 1; -ENOMEM. */
static int start_pause(struct result_wait *w) {
        const usec_t usec =
                MIN(PAUSE_MIN_USEC + usec_sub(now_of(w), w->begin_usec) / 8, PAUSE_MAX_USEC);

        cancel_requests(w);
        return io_timer_set(roster_io(w->roster), &w->pause, now_of(w) + MIN(usec, time_left(w))) <
                               0
                       ? -ENOMEM
                       : 1;
}

/* Starts what comes next, or ends the wait. */
static void advance(struct result_wait *w) {
        int n = start_reads(w);

        if (n == 0 && w->n_ended == 0)
                n = w->is_declined ? start_pause(w) : start_holds(w);
        if (n < 0)
                finish(w, n, "out of memory");
        else if (n == 0)
                finish(w, w->jobs->outcome.result, "");
}

/* ---- Finding the leaders ---- */

static int job_compare(const void *a, const void *b) {
        const struct job *x = a, *y = b;

        return CMP(x->shard, y->shard) ?: CMP(x->partition, y->partition) ?: CMP(x->offset, y->offset) ?: CMP(x->outcome.number, y->outcome.number);
}

/* Returns false if the wait has failed. */
static bool place_job(struct result_wait *w, struct job *job, const Drmq__Proto__Topic *t) {
        const Drmq__Proto__Partition *p =
                job->partition < t->n_partition ? t->partition[job->partition] : nullptr;

        if (job->partition_id != 0 && (!p || p->id != job->partition_id))
                finish(w, -ENOENT, "the topic was deleted");
        else if (!p)
                fail_job(w, job, -ENXIO, "the topic has no such partition");
        else if (p->shard >= ROSTER_SHARDS_MAX)
                fail_invalid(w);
        else {
                job->shard = p->shard;
                job->partition_id = p->id;
        }
        return w->result == -EINPROGRESS;
}

/* Makes a hold for each shard. With @reads_all, the jobs are read first. Return: 0; -ENOMEM. */
static int plan_holds(struct result_wait *w, bool reads_all) {
        size_t n = 1;

        qsort(w->jobs, w->n, sizeof(w->jobs[0]), job_compare);
        for (size_t i = 1; i < w->n; i++)
                n += w->jobs[i].shard != w->jobs[i - 1].shard;
        mem_free(w->holds);
        w->holds = new(struct hold, n);
        w->n_holds = 0;
        if (!w->holds)
                return -ENOMEM;

        for (struct job *job = w->jobs; job < w->jobs + w->n; job++) {
                if (job == w->jobs || job->shard != job[-1].shard) {
                        struct hold *h = w->holds + w->n_holds++;

                        *h = (struct hold){ .wait = w, .first = job, .is_checked = reads_all };
                        call_init(&h->call, on_held, h);
                }
                w->holds[w->n_holds - 1].n++;
                job->must_be_read = reads_all;
        }
        w->next = 0;
        return 0;
}

static void on_metadata(
        struct call *, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        const Drmq__Proto__Topic *t = r >= 0 && m->n_topic == 1 ? m->topic[0] : nullptr;
        struct result_wait *w = userdata;

        if (r < 0)
                finish(w, r, text);
        else if (!t)
                fail_invalid(w);
        else if (t->error && t->error->code != DRMQ_ERROR_NONE)
                finish(w,
                       drmq_error_to_errno(t->error->code),
                       t->error->text[0] ? t->error->text : drmq_error_text(t->error->code));
        if (!t || w->result != -EINPROGRESS)
                return;

        for (size_t i = 0; i < w->n; i++)
                if (!place_job(w, w->jobs + i, t))
                        return;
        r = plan_holds(w, /* reads_all= */ w->n == 1 || w->is_declined);
        w->is_declined = false;
        if (r < 0)
                finish(w, r, "out of memory");
        else
                advance(w);
}

static int request_metadata(struct result_wait *w) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;

        q.topic = &w->topic;
        q.n_topic = 1;
        q.current = true;
        return call_start(&w->metadata, w->roster, ROSTER_ANY, FRAME_METADATA, &q, deadline(w));
}

static void on_pause_end(struct io_timer *, void *userdata) {
        if (request_metadata(userdata) < 0)
                finish(userdata, -ENOMEM, "out of memory");
}

int result_wait_new(struct roster *roster,
                    const struct result_wait_config *config,
                    struct result_wait **ret) {
        struct result_wait *w = mem_alloc0(sizeof(*w) + config->n * sizeof(w->jobs[0]));

        assert(config->n > 0 && config->n <= RESULT_WAIT_JOBS_MAX);

        if (!w)
                return -ENOMEM;
        w->n = config->n;
        w->roster = roster;
        w->topic = mem_strdup(config->topic);
        w->group = mem_strdup(config->group ?: "");
        w->begin_usec = now_of(w);
        w->end_usec = usec_add(w->begin_usec, config->wait_usec);
        w->timeout_usec = config->timeout_usec;
        w->result = -EINPROGRESS;
        w->pause = (struct io_timer){ .on_timer = on_pause_end, .userdata = w };
        call_init(&w->metadata, on_metadata, w);
        for (struct lookup *l = w->lookups; l < w->lookups + RESULT_READS_MAX; l++) {
                l->wait = w;
                call_init(&l->call, on_read, l);
        }
        for (size_t i = 0; i < w->n; i++)
                w->jobs[i] = (struct job){ .outcome.number = i,
                                           .partition = config->jobs[i].partition,
                                           .offset = config->jobs[i].offset };

        if (!w->topic || !w->group || request_metadata(w) < 0) {
                result_wait_free(w);
                return -ENOMEM;
        }
        *ret = w;
        return 0;
}

struct result_wait *result_wait_free(struct result_wait *w) {
        if (!w)
                return nullptr;
        cancel_requests(w);
        for (size_t i = 0; i < w->n; i++)
                outcome_clear(&w->jobs[i].outcome);
        mem_free(w->holds);
        mem_free(w->topic);
        mem_free(w->group);
        return mem_free(w);
}

int result_wait_result(const struct result_wait *w) {
        return w->result;
}

const char *result_wait_error(const struct result_wait *w) {
        return w->text;
}

const struct awaited_result *result_wait_job(const struct result_wait *w, size_t i) {
        assert(i < w->n);

        return &w->jobs[i].outcome;
}
