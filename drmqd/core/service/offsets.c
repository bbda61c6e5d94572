/* SPDX-License-Identifier: Apache-2.0 */
/* Offsets by position and by time. A search by time may have to read: on the loop as far as the
 * page cache goes, else in a job, one query after the other. Searches by timestamp run in groups. */
#include "base/alloc.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/timestamps.h"

#define QUERIES_MAX 65536u
/* After so many searches of one request on the loop a job has the next one, and others their
 * turn. */
#define SEARCHES_IN_TURN_MAX 16u
#define GROUP_SEARCHES_MAX 256u

struct query {
        struct list all;
        struct request *request; /* NULL: the client is gone, a job still runs */
        struct broker *broker;
        struct io_job job;
        struct cold_waiter cold;
        struct log_read *read;
        struct timestamp_job group;         /* the searches by timestamp that have not ended */
        Drmq__Proto__OffsetsRequest *asked; /* message_free() */
        Drmq__Proto__OffsetAnswer *answers;
        Drmq__Proto__Error *errors;
        size_t at;   /* the query that is being answered */
        size_t next; /* the first one that has not begun */
        size_t n;
        unsigned n_searches;     /* on the loop, since others had their turn */
        enum drmq_error refusal; /* of all of it; NONE: there is none */
        uint64_t refusing_shard;
        bool lacks_cold; /* cold data is unavailable, so the whole request fails */
};

static struct query *query_free(struct query *q) {
        if (!q)
                return NULL;

        assert(!io_job_is_pending(&q->job));
        list_remove(&q->all);
        cold_waiter_cancel(&q->cold);
        log_read_free(q->read);
        for (size_t i = 0; i < q->group.n; i++)
                timestamp_search_done(q->group.searches + i);
        mem_free(q->group.searches);
        span_scan_free(q->group.scan);
        message_free(q->asked);
        mem_free(q->answers);
        mem_free(q->errors);
        return mem_free(q);
}
DEFINE_CLEANUP(struct query *, query_free)

static void query_on_gone(struct request *r) {
        struct query *q = r->userdata;

        q->request = NULL;
        if (!io_job_is_pending(&q->job))
                query_free(q);
        request_drop(r);
}

static void query_refuse(struct query *q, enum drmq_error code) {
        Drmq__Proto__Error *e = q->errors + q->at;

        error_init(e, q->broker, code, (char *) drmq_error_text(code));
        error_set_leader(e, q->request, q->asked->query[q->at]->partition_id);
        metrics_count_error(&q->broker->metrics, code);
        q->answers[q->at].error = e;
}

/* Of what is damaged here: where it can be had elsewhere, or later, the whole request is to be made
 * again. */
static void query_refuse_unreadable(struct query *q) {
        const uint64_t partition_id = q->asked->query[q->at]->partition_id;
        enum drmq_error error = broker_unreadable(q->broker, partition_id, q->read);

        if (drmq_error_is_retriable(error)) {
                q->refusal = error;
                q->refusing_shard = broker_shard_number(q->broker, partition_id);
        } else
                query_refuse(q, error);
}

static void query_answer(struct query *q) {
        _cleanup_(mem_freep) Drmq__Proto__OffsetAnswer **pointers =
                new (Drmq__Proto__OffsetAnswer *, q->n + 1);
        Drmq__Proto__OffsetsResponse answer = DRMQ__PROTO__OFFSETS_RESPONSE__INIT;
        struct request *r = TAKE_PTR(q->request);

        r->on_gone = NULL;
        if (q->lacks_cold)
                request_fail_cold(r);
        else if (q->refusal != DRMQ_ERROR_NONE)
                request_fail_of(r,
                                q->refusing_shard,
                                q->refusal,
                                "The requested data is corrupt on this node and is being repaired");
        else if (!pointers)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else {
                for (size_t i = 0; i < q->n; i++)
                        pointers[i] = q->answers + i;
                answer.answer = pointers;
                answer.n_answer = q->n;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        }
        query_free(q);
}

static int query_job_run(struct io_job *job) {
        struct query *q = CONTAINER_OF(job, struct query, job);

        if (q->read)
                return log_read_run(q->read, /* may_block= */ true);
        timestamp_job_run(&q->group);
        return 0;
}

/* If the log is ahead of the clock, an append time does not prove that the batch came after the wanted time. */
static void query_correct_time(struct query *q, struct shard *s) {
        Drmq__Proto__OffsetAnswer *a = q->answers + q->at;
        const int64_t time_ms = shard_wall_time_ms(s, a->append_time_ms);

        if (time_ms == a->append_time_ms ||
            time_ms + CLOCK_SKEW_MS_MAX >= q->asked->query[q->at]->time_ms) {
                a->append_time_ms = MAX(time_ms, INT64_C(0));
                return;
        }
        query_refuse(q, DRMQ_ERROR_INVALID_ARGUMENT);
        a->error->text =
                (char *) "a search by time is not possible, because the append times are in the future: a clock is or was wrong. Use an offset";
}

static void query_on_read(struct query *q, int r) {
        Drmq__Proto__OffsetAnswer *a = q->answers + q->at;
        const struct log_read_slice *slices;
        uint64_t first, next;
        struct shard *s;
        size_t n = 0;

        if (cold_is_unavailable(r))
                q->lacks_cold = true;
        else if (r == -EBADMSG || r == -EIO)
                query_refuse_unreadable(q);
        else if (r < 0)
                query_refuse(q, drmq_error_from_errno(r));
        else if (r > 0) {
                const enum drmq_error error =
                        partition_bounds(q->broker, a->partition_id, &first, &next);

                /* Without the partition's first offset, the offset that was found might be below
                 * it, so the query fails. */
                if (error != DRMQ_ERROR_NONE)
                        query_refuse(q, error);
                slices = log_read_slices(q->read, &n);
                assert(n > 0);
                a->offset = slices[0].base_offset;
                a->append_time_ms = slices[0].append_time_ms;
                if (broker_route(q->broker, a->partition_id, &s) == DRMQ_ERROR_NONE &&
                    state_partition(s->state, a->partition_id)) {
                        const struct partition *p = state_partition(s->state, a->partition_id);

                        a->offset = MAX(a->offset,
                                        source_offset_at(p, q->asked->query[q->at]->time_ms));
                        a->append_time_ms = source_time_of(p, a->offset, a->append_time_ms);
                        query_correct_time(q, s);
                        first = partition_next_live(p, a->offset);
                }
                if (a->offset < first) { /* it is about to go: nobody can fetch it any more */
                        a->offset = first;
                        a->append_time_ms = 0;
                }
        }
        q->read = log_read_free(q->read);
}

static void query_on_cold(struct cold_waiter *w);

static void
query_end_search(struct query *q, struct timestamp_search *t, enum drmq_error error, int r) {
        Drmq__Proto__OffsetAnswer *a = q->answers + t->number;

        q->at = t->number;
        if (error != DRMQ_ERROR_NONE)
                query_refuse(q, error);
        a->offset = t->offset;
        a->timestamp_ms = t->found_ms;
        a->append_time_ms = 0;
        q->read = TAKE_PTR(t->read);
        query_on_read(q, r);
        timestamp_search_done(t);
}

/* Advances the group. Return: 1 all its searches have ended; 0 it is in a job, or awaits cold data. */
static int query_search(struct query *q) {
        struct timestamp_job *g = &q->group;
        bool needs_job = false;
        size_t i, n_left = 0, held_bytes = 0;

        for (i = 0; i < g->n && !q->lacks_cold && held_bytes < TIMESTAMP_JOB_BYTES; i++) {
                struct timestamp_search *t = g->searches + i;
                struct shard *s;
                const enum drmq_error error = broker_route(q->broker, t->partition_id, &s);
                const int r = error == DRMQ_ERROR_NONE ? timestamp_search_step(q->broker, s, t) : 0;

                /* Only one search at a time loads cold data, so that the searches do not evict each
                 * other's data from the cache. */
                if (needs_job ? r == -EREMOTE : cold_await(q->broker, &q->cold, r, query_on_cold))
                        break;
                needs_job |= r > 0;
                held_bytes += r > 0 && t->read ? log_read_bytes(t->read) : 0;
                if (r > 0)
                        g->searches[n_left++] = *t;
                else
                        query_end_search(q, t, error, r);
        }
        while (i < g->n)
                g->searches[n_left++] = g->searches[i++];
        g->n = n_left;

        if (needs_job && !q->lacks_cold) {
                timestamp_job_prepare(q->broker, g);
                io_submit(q->broker->io, IO_LANE_READ, &q->job);
        }
        return g->n == 0 || q->lacks_cold;
}

/* Return: 1 the query at hand is answered, or has joined the group; 0 it is in a job, or awaits cold data. */
static int query_step(struct query *q) {
        const Drmq__Proto__OffsetQuery *asked = q->asked->query[q->at];
        Drmq__Proto__OffsetAnswer *a = q->answers + q->at;
        const struct partition *p;
        enum drmq_error error;
        struct shard *s;
        uint64_t first, next;
        int64_t time_ms;
        int r;

        drmq__proto__offset_answer__init(a);
        a->partition_id = asked->partition_id;
        error = broker_route(q->broker, asked->partition_id, &s);
        if (error != DRMQ_ERROR_NONE) {
                query_refuse(q, error);
                return 1;
        }

        partition_bounds(q->broker, asked->partition_id, &first, &next);
        p = state_partition(s->state, asked->partition_id);
        if (p && !asked->uncommitted)
                next = partition_stable_offset(p);
        a->offset = next;
        a->append_time_ms = p ? source_time_of(p, p->next_offset - 1, p->last_append_ms) : 0;
        switch (asked->kind) {
        case DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING:
                a->offset = first;
                break;
        case DRMQ__PROTO__OFFSET_KIND__OFFSET_END:
                if (!shard_knows_its_end(s))
                        /* the offset says how far it can be read */
                        query_refuse_unreadable(q);
                break;
        case DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME:
                time_ms = shard_search_time_ms(s, asked->time_ms);
                if (first == next || (p && p->last_append_ms < time_ms))
                        break;
                r = shard_log_find_time(s->log, asked->partition_id, time_ms, next, &q->read);
                if (r >= 0)
                        r = cold_fill(q->broker, s, q->read);
                if (cold_await(q->broker, &q->cold, r, query_on_cold)) {
                        q->read = log_read_free(q->read);
                        return 0;
                }
                if (r == 0)
                        r = q->n_searches++ < SEARCHES_IN_TURN_MAX
                                    ? log_read_run(q->read, /* may_block= */ false)
                                    : -EAGAIN;
                if (r == -EAGAIN) {
                        q->n_searches = 0;
                        io_submit(q->broker->io, IO_LANE_READ, &q->job);
                        return 0;
                }
                query_on_read(q, r);
                return 1;
        case DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP:
        case DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP:
                q->group.searches[q->group.n++] = (struct timestamp_search){
                        .number = q->at,
                        .partition_id = asked->partition_id,
                        .time_ms = MAX(asked->time_ms, INT64_C(0)),
                        .wants_highest =
                                asked->kind == DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP,
                        .end_offset = next,
                };
                break;
        default:
                query_refuse(q, DRMQ_ERROR_INVALID_ARGUMENT);
        }

        return 1;
}

static bool is_by_timestamp(const Drmq__Proto__OffsetQuery *asked) {
        return asked->kind == DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP ||
               asked->kind == DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP;
}

static void query_go_on(struct query *q) {
        while (!q->lacks_cold && (q->next < q->n || q->group.n > 0)) {
                if (q->group.n > 0 && (q->next == q->n || q->group.n == GROUP_SEARCHES_MAX ||
                                       q->group.searches->is_started)) {
                        if (query_search(q) == 0)
                                return;
                        continue;
                }
                q->at = q->next;
                if (query_step(q) == 0)
                        return;
                q->next++;
        }
        query_answer(q);
}

static void query_on_cold(struct cold_waiter *w) {
        query_go_on(CONTAINER_OF(w, struct query, cold));
}

static void query_job_done(struct io_job *job, int r) {
        struct query *q = CONTAINER_OF(job, struct query, job);
        struct broker *b = q->broker;

        timestamp_job_finish(b, &q->group);
        if (!q->request)
                query_free(q);
        else {
                if (q->read) {
                        query_on_read(q, r);
                        q->next++;
                }
                query_go_on(q);
        }
        broker_settle(b);
}

void offsets_free_all(struct broker *b) {
        LIST_FOREACH(&b->all_queries, q, struct query, all) {
                io_cancel(b->io, &q->job);
                query_free(q);
        }
        spans_forget(b);
}

/* An end is what was acknowledged before it was asked for, wherever it is asked; a time may be behind it. A
 * beginning waits only where its partition is not known yet. */
static bool query_awaits(struct request *r, const Drmq__Proto__OffsetsRequest *asked) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, asked->n_query + 1);
        size_t n = 0;

        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        for (size_t i = 0; i < asked->n_query; i++) {
                const uint64_t id = asked->query[i]->partition_id;

                if (asked->query[i]->kind != DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING ||
                    broker_shard_number(r->broker, id) == 0)
                        ids[n++] = id;
        }
        return request_await_partitions(r, ids, n, handle_offsets);
}

/* Who shares a topic joins shard by shard, and asks this of all of them before. Return: whether one of the
 * partitions is in the way; the request is answered then. */
static bool refuse_single(struct request *r, const Drmq__Proto__OffsetsRequest *asked) {
        uint64_t offset;
        struct shard *s;

        for (size_t i = 0; asked->group[0] && i < asked->n_query; i++) {
                const uint64_t id = asked->query[i]->partition_id;

                if (broker_route(r->broker, id, &s) != DRMQ_ERROR_NONE ||
                    !state_position(s->state, asked->group, id, &offset))
                        continue;
                ordered_fail_committed(r, asked->group, id);
                return true;
        }
        return false;
}

void handle_offsets(struct request *r) {
        _cleanup_(query_freep) struct query *q = NULL;
        struct query *running;
        size_t n_searches = 0;

        q = new0(struct query, 1);
        if (!q) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        list_init(&q->all);
        q->broker = r->broker;
        q->job.run = query_job_run;
        q->job.done = query_job_done;
        if (!request_unpack(r, &drmq__proto__offsets_request__descriptor, (void **) &q->asked))
                return;
        if (q->asked->n_query > QUERIES_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The offsets request is malformed");
                return;
        }

        if (query_awaits(r, q->asked) || refuse_single(r, q->asked))
                return;

        q->n = q->asked->n_query;
        q->answers = new0(Drmq__Proto__OffsetAnswer, q->n + 1);
        q->errors = new0(Drmq__Proto__Error, q->n + 1);
        for (size_t i = 0; i < q->n && n_searches < GROUP_SEARCHES_MAX; i++)
                n_searches += is_by_timestamp(q->asked->query[i]);
        q->group.searches = new (struct timestamp_search, n_searches + 1);
        if (!q->answers || !q->errors || !q->group.searches) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        q->request = r;
        r->userdata = q;
        r->on_gone = query_on_gone;
        list_append(&r->broker->all_queries, &q->all);
        running = TAKE_PTR(q);
        query_go_on(running);
}
