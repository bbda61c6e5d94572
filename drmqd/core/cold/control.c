/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A call serves one request, in steps. Each step is a job that uses the bucket, or a request to all other nodes.
 *
 *     status, clean           ask the nodes, and merge their reports
 *     flush                   log the request in the shards that this node leads; continue as for the status
 *     take over               list what would be lost; rewrite the marker, or end a conflict between copies
 *     check                   verify the marker and write a probe; the other nodes read and rewrite it; delete it
 *
 * The probe has a new key each time, so a node that has only a copy of a directory does not pass the check.
 */
#include "drmqd/core/cold/control.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "drmqd/core/cold/claim.h"
#include "drmqd/core/cold/status.h"
#include "drmqd/core/cold/takeover.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "log/store/cold-marker.h"
#include "proto/message.h"

#define CALLS_IN_PROGRESS_MAX 256u
/* A bucket that hangs must be reported before a client's default timeout. */
#define JOB_USEC (20 * USEC_PER_SEC)
#define PEER_USEC (22 * USEC_PER_SEC)
#define REPORT_USEC (5 * USEC_PER_SEC)
#define PROBE_PREFIX "probe-"

struct call;
typedef void (*step_t)(struct call *c);

struct other_node {
        struct peer_call peer_call;
        uint64_t node_id;
        bool is_down;
        Drmq__Proto__ColdResponse *response;
        char failure[IO_BUCKET_ERROR_MAX + 64];
};

/* A request for a flush that a shard is logging. */
struct flush {
        struct waiter waiter;
        struct call *call;
        struct shard *shard; /* NULL once the waiter has been called */
};

struct call {
        struct list link; /* broker.cold_calls */
        struct broker *broker;
        struct request *request;
        Drmq__Proto__ColdRequest *message;
        void (*handler)(struct request *r); /* of the request that waits for a check */
        step_t next;

        struct other_node *others;
        size_t n_others;

        struct flush *flushes;
        size_t n_flushes, n_unlogged;
        enum drmq_error flush_error;

        struct io_job job;
        struct io_timer timer;
        /* A job uses only these. */
        struct io_bucket *bucket;
        struct io_bucket_error error;
        uint8_t cluster_id[16];
        char key[COLD_KEY_MAX];
        bool is_first; /* no topic of the cluster has been tiered */
        struct cold_marker marker;
        size_t marker_at; /* the cluster whose keys are being listed */
        struct io_bucket_page page;
        struct takeover takeover;
};

static void call_free(struct call *c) {
        list_remove(&c->link);
        io_timer_cancel(c->broker->io, &c->timer);
        io_cancel(c->broker->io, &c->job);
        for (size_t i = 0; i < c->n_others; i++) {
                peers_call_cancel(&c->others[i].peer_call);
                message_free(c->others[i].response);
        }
        mem_free(c->others);
        for (size_t i = 0; i < c->n_flushes; i++)
                if (c->flushes[i].shard)
                        list_remove(&c->flushes[i].waiter.link);
        mem_free(c->flushes);
        io_bucket_page_done(&c->page);
        takeover_done(&c->takeover);
        message_free(c->message);
        mem_free(c);
}

void cold_calls_free(struct broker *b) {
        LIST_FOREACH(&b->cold_calls, c, struct call, link) {
                request_drop(c->request);
                call_free(c);
        }
}

static void fail_for_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

/* Returns NULL if it has failed the request. */
static struct call *call_new(struct request *r) {
        struct broker *b = r->broker;
        unsigned n = 0;
        struct call *c;

        LIST_FOREACH(&b->cold_calls, other, struct call, link)
                n++;
        if (n >= CALLS_IN_PROGRESS_MAX) {
                request_fail(r, DRMQ_ERROR_BUSY, "Too many requests for cold storage are waiting");
                return NULL;
        }
        c = new0(struct call, 1);
        if (!c) {
                fail_for_memory(r);
                return NULL;
        }
        *c = (struct call){ .broker = b, .request = r, .bucket = b->io->bucket };
        memcpy(c->cluster_id, datadir_identity(b->datadir)->cluster_id, sizeof(c->cluster_id));
        list_append(&b->cold_calls, &c->link);
        return c;
}

static uint64_t own_id(const struct call *c) {
        return datadir_identity(c->broker->datadir)->node_id;
}

static bool has_failed(const struct call *c) {
        return c->error.cause != IO_BUCKET_OK;
}

static void answer_outcome(struct call *c) {
        const Drmq__Proto__ColdResponse response = DRMQ__PROTO__COLD_RESPONSE__INIT;

        if (has_failed(c))
                request_fail(c->request, DRMQ_ERROR_BUCKET, "%s", c->error.text);
        else
                request_answer(c->request, &response, NULL, 0, NULL, 0);
        call_free(c);
}

/* ---- Steps ---- */

static void go_on(struct call *c) {
        struct broker *b = c->broker;

        c->next(c);
        broker_settle(b);
}

static void on_job_done(struct io_job *job, int r) {
        struct call *c = CONTAINER_OF(job, struct call, job);

        io_timer_cancel(c->broker->io, &c->timer);
        if (r >= 0)
                c->error = (struct io_bucket_error){ 0 };
        go_on(c);
}

static void on_job_timeout(_unused_ struct io_timer *t, void *userdata) {
        struct call *c = userdata;

        io_cancel(c->broker->io, &c->job);
        (void) io_bucket_fail(&c->error, IO_BUCKET_TIMEOUT, "%s does not respond", c->bucket->url);
        go_on(c);
}

static void run_job(struct call *c, int (*run)(struct io_job *job), step_t next) {
        struct io *io = c->broker->io;

        c->next = next;
        c->job = (struct io_job){ .run = run, .done = on_job_done };
        c->timer = (struct io_timer){ .on_timer = on_job_timeout, .userdata = c };
        if (!c->bucket)
                (void) io_bucket_fail(&c->error, IO_BUCKET_NO_BUCKET, COLD_NO_BUCKET_TEXT);
        else if (io_timer_set(io, &c->timer, usec_add(io_now(io), JOB_USEC)) < 0)
                (void) io_bucket_fail(&c->error, IO_BUCKET_LOCAL, "out of memory");
        else {
                /* Long uploads may occupy all threads of the other lane. */
                io_submit(io, IO_LANE_DOWNLOAD, &c->job);
                return;
        }
        next(c);
}

static bool waits_for_nodes(const struct call *c) {
        for (size_t i = 0; i < c->n_others; i++)
                if (peer_call_is_pending(&c->others[i].peer_call))
                        return true;
        return false;
}

static void node_fail(struct other_node *m, const char *text) {
        (void) snprintf(m->failure, sizeof(m->failure), "%s", text);
}

static void on_response(struct peer_call *p, int error, const struct frame *f) {
        struct other_node *m = CONTAINER_OF(p, struct other_node, peer_call);
        _cleanup_(message_freep) Drmq__Proto__ErrorResponse *e = NULL;
        struct call *c = p->userdata;

        m->is_down = error < 0;
        if (m->is_down)
                node_fail(m, "it does not respond");
        else if (f->type != FRAME_COLD) {
                (void) message_unpack(
                        &drmq__proto__error_response__descriptor, f->header, (void **) &e);
                node_fail(m, e && e->error ? e->error->text : "its response is malformed");
        } else if (message_unpack(
                           response_descriptor(FRAME_COLD), f->header, (void **) &m->response) < 0)
                node_fail(m, "its response is malformed");
        if (!waits_for_nodes(c))
                c->next(c);
}

static void
ask_nodes(struct call *c, const Drmq__Proto__ColdRequest *q, usec_t timeout_usec, step_t next) {
        const struct map *nodes = &broker_metadata_state(c->broker)->cluster.nodes;

        c->next = next;
        c->others = new0(struct other_node, nodes->n_nodes + 1);
        if (!c->others) {
                fail_for_memory(c->request);
                call_free(c);
                return;
        }
        MAP_FOREACH(nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                struct other_node *m = c->others + c->n_others;

                if (n->id == own_id(c) || n->state == NODE_REMOVED || n->incarnation == 0)
                        continue;
                c->n_others++;
                m->node_id = n->id;
                m->peer_call = (struct peer_call){ .on_done = on_response, .userdata = c };
                m->is_down = peers_call(c->broker->peers,
                                        n->id,
                                        &m->peer_call,
                                        FRAME_COLD,
                                        q,
                                        /* table= */ NULL,
                                        /* table_bytes= */ 0,
                                        timeout_usec) < 0;
                if (m->is_down)
                        node_fail(m, "it is down");
        }
        if (!waits_for_nodes(c))
                next(c);
}

/* ---- The check ---- */

/* Listing needs a permission of its own, and only a listing shows that the addressing is wrong. */
static int put_and_list_probe(struct call *c) {
        /* The first listing keeps a failed check from leaving its probe behind. */
        if (io_bucket_list(c->bucket, c->key, /* after= */ "", &c->page, &c->error) < 0 ||
            io_bucket_put_bytes(c->bucket, c->key, "probe\n", 6, &c->error) < 0 ||
            io_bucket_list(c->bucket, c->key, /* after= */ "", &c->page, &c->error) < 0)
                return IO_BUCKET_FAILED;
        if (c->page.n_objects > 0)
                return 0;
        return io_bucket_fail(
                &c->error,
                IO_BUCKET_SERVICE,
                "%s does not list an object that was just written. Check cold.addressing",
                c->bucket->url);
}

static int job_write_probe(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);
        int r;

        r = cold_marker_check(c->bucket, c->cluster_id, /* ret= */ NULL, &c->error);
        if (r < 0 && c->error.cause == IO_BUCKET_NO_KEY && c->is_first) {
                memcpy(c->marker.ids[c->marker.n_ids++], c->cluster_id, sizeof(c->cluster_id));
                r = cold_marker_save(c->bucket, &c->marker, &c->error);
        }
        return r < 0 ? r : put_and_list_probe(c);
}

static int job_rewrite_probe(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);
        char text[6];
        const int r = io_bucket_get(c->bucket, c->key, text, sizeof(text), /* pos= */ 0, &c->error);

        if (r < 0 && c->error.cause == IO_BUCKET_NO_KEY)
                return io_bucket_fail(
                        &c->error,
                        IO_BUCKET_NO_KEY,
                        "%s lacks an object that another node has just written. All nodes must share the same bucket or directory",
                        c->bucket->url);
        return r < 0 ? r : put_and_list_probe(c);
}

static int job_delete_probe(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);

        return io_bucket_delete(c->bucket, c->key, &c->error);
}

/* Once the cluster has passed a check, a node that is down must not keep users from creating topics. */
static void end_check(struct call *c) {
        const char *failure = has_failed(c) ? c->error.text : NULL;
        void (*handler)(struct request * r) = c->handler;
        struct request *r = c->request;
        uint64_t node_id = own_id(c);

        for (const struct other_node *m = c->others; !failure && m < c->others + c->n_others; m++)
                if (!m->response && (c->is_first || !m->is_down)) {
                        failure = m->failure;
                        node_id = m->node_id;
                }
        if (failure)
                request_fail(r,
                             DRMQ_ERROR_BUCKET,
                             "Cold storage is not usable on node %" PRIu64 ": %s",
                             node_id,
                             failure);
        call_free(c);
        if (!failure)
                handler(r);
}

static void delete_probe(struct call *c) {
        run_job(c, job_delete_probe, end_check);
}

static void share_probe(struct call *c) {
        Drmq__Proto__ColdRequest q = DRMQ__PROTO__COLD_REQUEST__INIT;

        q.action = DRMQ__PROTO__COLD_ACTION__COLD_PROBE;
        q.name = c->key;
        if (has_failed(c))
                end_check(c);
        else
                ask_nodes(c, &q, PEER_USEC, delete_probe);
}

bool request_await_bucket(struct request *r, void (*handler)(struct request *r)) {
        struct call *c;

        if (r->awaited & AWAITED_BUCKET)
                return false;
        r->awaited |= AWAITED_BUCKET;
        c = call_new(r);
        if (!c)
                return true;
        c->handler = r->broker->trial ? r->broker->trial->resume : handler;
        trial_leave(r->broker);
        c->is_first = !broker_metadata_state(r->broker)->cold.is_used;
        (void) snprintf(
                c->key, sizeof(c->key), PROBE_PREFIX "%016" PRIx64, io_random_u64(r->broker->io));
        run_job(c, job_write_probe, share_probe);
        return true;
}

/* ---- Takeover ---- */

static int job_load_marker(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);

        return cold_marker_load(c->bucket, &c->marker, &c->error);
}

static int job_save_marker(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);

        return cold_marker_save(c->bucket, &c->marker, &c->error);
}

static bool descends_from(const struct broker *b, const struct cold_marker *m) {
        bool found = false;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct cold *cold = &b->shards[i]->state->cold;

                MAP_FOREACH(&cold->objects, n)
                        found |= cold_marker_lists(
                                m, CONTAINER_OF(n, struct cold_object, by_id)->name.cluster_id);
                MAP_FOREACH(&cold->garbage, n)
                        found |= cold_marker_lists(
                                m, CONTAINER_OF(n, struct cold_garbage, by_id)->name.cluster_id);
        }
        return found;
}

static bool is_named(const struct call *c, const uint8_t id[static 16]) {
        char text[FORMAT_MAX];

        return streq(c->message->name, format_id128(text, id));
}

static bool is_own(const struct call *c, size_t marker_at) {
        return memcmp(c->marker.ids[marker_at], c->cluster_id, sizeof(c->cluster_id)) == 0;
}

/* The objects of the clusters that the marker lists are swept, so an unrelated cluster is left out. */
static void replace_marker(struct call *c) {
        const struct cold_marker old = c->marker;
        const size_t n_kept = descends_from(c->broker, &old) ? old.n_ids : 0;
        struct cold_marker *m = &c->marker;

        m->n_ids = 0;
        memcpy(m->ids[m->n_ids++], c->cluster_id, sizeof(c->cluster_id));
        for (size_t i = 0; i < n_kept && m->n_ids < COLD_MARKER_IDS_MAX; i++)
                if (!cold_marker_lists(m, old.ids[i]))
                        memcpy(m->ids[m->n_ids++], old.ids[i], sizeof(old.ids[i]));
        run_job(c, job_save_marker, answer_outcome);
}

static int job_end_conflict(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);

        return claims_reset(
                &(struct claims){ .bucket = c->bucket,
                                  .cluster_id = c->cluster_id,
                                  .shard = c->takeover.conflicts[--c->takeover.n_conflicts],
                                  .error = &c->error });
}

static void end_conflicts(struct call *c) {
        if (has_failed(c) || c->takeover.n_conflicts == 0)
                answer_outcome(c);
        else
                run_job(c, job_end_conflict, end_conflicts);
}

static void take_over(struct call *c) {
        if ((is_own(c, 0) && c->takeover.n_conflicts == 0) ||
            (!c->message->force && takeover_check(&c->takeover, &c->error) < 0))
                answer_outcome(c);
        else if (is_own(c, 0))
                end_conflicts(c);
        else
                replace_marker(c);
}

static int job_list(struct io_job *job) {
        struct call *c = CONTAINER_OF(job, struct call, job);
        char id[FORMAT_MAX];

        return io_bucket_list(c->bucket,
                              format_id128(id, c->marker.ids[c->marker_at]),
                              c->page.has_more ? c->page.objects[c->page.n_objects - 1].key : "",
                              &c->page,
                              &c->error);
}

static void on_listed(struct call *c) {
        if (!has_failed(c) &&
            takeover_count(&c->takeover, c->broker, &c->page, is_own(c, c->marker_at)) < 0)
                (void) io_bucket_fail(&c->error, IO_BUCKET_LOCAL, "out of memory");
        if (has_failed(c))
                answer_outcome(c);
        else if (c->page.has_more || ++c->marker_at < c->marker.n_ids)
                run_job(c, job_list, on_listed);
        else
                take_over(c);
}

static void begin_takeover(struct call *c) {
        char id[FORMAT_MAX];

        if (c->error.cause == IO_BUCKET_NO_KEY && is_named(c, c->cluster_id)) {
                c->error = (struct io_bucket_error){ 0 };
                replace_marker(c);
                return;
        }
        if (!has_failed(c) && !is_own(c, 0) && !is_named(c, c->marker.ids[0]))
                (void) io_bucket_fail(&c->error,
                                      IO_BUCKET_DENIED,
                                      "the owner of %.200s is another cluster: %s",
                                      c->bucket->url,
                                      format_id128(id, c->marker.ids[0]));
        if (has_failed(c))
                answer_outcome(c);
        else
                run_job(c, job_list, on_listed);
}

/* ---- Reports ---- */

static void answer_report(struct call *c) {
        _cleanup_(mem_freep) struct cold_node_report *all =
                new (struct cold_node_report, c->n_others + 1);
        _cleanup_(message_freep) Drmq__Proto__ColdResponse *own = NULL;

        if (!all || cold_status_new(c->broker, c->message, &own) < 0)
                fail_for_memory(c->request);
        else {
                all[0] = (struct cold_node_report){ own_id(c), own, "" };
                for (size_t i = 0; i < c->n_others; i++)
                        all[i + 1] = (struct cold_node_report){ c->others[i].node_id,
                                                                c->others[i].response,
                                                                c->others[i].failure };
                if (cold_status_answer(c->request, all, c->n_others + 1) < 0)
                        fail_for_memory(c->request);
        }
        call_free(c);
}

static void collect_reports(struct call *c) {
        if (c->request->peer_node_id != 0)
                answer_report(c);
        else
                ask_nodes(c, c->message, REPORT_USEC, answer_report);
}

/* ---- Flushing ---- */

/* Without local messages, a flush consists of chores that a new leader does anyway. */
static bool must_log_flush(const struct shard *s, const struct state *metadata) {
        MAP_FOREACH(&s->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct topic_partition *tp = state_topic_partition(metadata, p->id);

                if (tp && policy_is_tiered(&tp->topic->policy.policy) &&
                    MAX(p->cold.local_offset, p->first_offset) < p->next_offset)
                        return true;
        }
        return false;
}

static void on_flush_timer(_unused_ struct io_timer *t, void *userdata) {
        struct call *c = userdata;
        struct broker *b = c->broker;
        const enum drmq_error code = c->n_unlogged > 0 ? DRMQ_ERROR_BUSY : c->flush_error;

        if (code == DRMQ_ERROR_NONE)
                collect_reports(c);
        else {
                request_fail(c->request, code, "Cannot log the flush: %s", drmq_error_text(code));
                call_free(c);
        }
        broker_settle(b);
}

/* The call continues from its timer, because a shard may be applying entries or closing. */
static void count_logged(struct call *c) {
        if (--c->n_unlogged == 0)
                (void) io_timer_set(c->broker->io, &c->timer, 0);
}

static void on_flush_logged(struct waiter *w, int error) {
        struct flush *f = CONTAINER_OF(w, struct flush, waiter);
        struct shard *s = TAKE_PTR(f->shard);

        /* If this replica has stopped leading, its report makes the client repeat the request. */
        if (error >= 0)
                tiering_flush(s->tiering);
        else if (error != -ESTALE && error != -ECANCELED)
                f->call->flush_error = broker_outcome(s, error);
        count_logged(f->call);
}

static void log_flush(struct call *c, struct shard *s) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        struct flush *f = c->flushes + c->n_flushes++;

        *f = (struct flush){ .call = c, .shard = s };
        c->n_unlogged++;
        cold_write_flush(&w);
        if (!p || proposal_take_body(p, &w) < 0)
                on_flush_logged(&f->waiter, -ENOMEM);
        else
                shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &f->waiter, on_flush_logged);
}

static void begin_flush(struct call *c) {
        struct broker *b = c->broker;

        c->flushes = new (struct flush, b->n_shards + 1);
        c->timer = (struct io_timer){ .on_timer = on_flush_timer, .userdata = c };
        if (!c->flushes || io_timer_set(b->io, &c->timer, usec_add(io_now(b->io), JOB_USEC)) < 0) {
                fail_for_memory(c->request);
                call_free(c);
                return;
        }
        c->n_unlogged = 1; /* until the end of this loop */
        for (size_t i = 0; i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                if (!shard_is_writable(s))
                        continue;
                if (!must_log_flush(s, broker_metadata_state(b)))
                        tiering_flush(s->tiering);
                else if (b->stage == BROKER_SERVING && !s->is_stopping)
                        log_flush(c, s);
                else
                        c->flush_error = DRMQ_ERROR_STOPPING;
        }
        count_logged(c);
}

/* The replicas must have applied the evictions before their cleaners start. */
static bool await_replicas(struct request *r) {
        const struct broker *b = r->broker;
        _cleanup_(mem_freep) uint64_t *numbers = new (uint64_t, b->n_shards + 1);

        if (!numbers) {
                fail_for_memory(r);
                return true;
        }
        for (size_t i = 0; i < b->n_shards; i++)
                numbers[i] = b->shards[i]->number;
        return request_await(r, AWAITED_SHARDS, numbers, b->n_shards, handle_cold);
}

/* Returns false if the request is deferred or has failed. */
static bool start_action(struct request *r, Drmq__Proto__ColdAction action) {
        struct broker *b = r->broker;

        if (action == DRMQ__PROTO__COLD_ACTION__COLD_FLUSH) {
                if (request_await_news(r, handle_cold))
                        return false;
                if (!broker_metadata_state(b)->cold.is_used) {
                        request_fail(
                                r, DRMQ_ERROR_INVALID_ARGUMENT, "No topic has a local retention");
                        return false;
                }
        } else if (action == DRMQ__PROTO__COLD_ACTION__COLD_CLEAN) {
                if (await_replicas(r))
                        return false;
                for (size_t i = 0; i < b->n_shards; i++)
                        if (b->shards[i]->number != SHARD_METADATA &&
                            b->shards[i]->state->cold.is_used)
                                cleaner_request(b->shards[i]->cleaner);
        }
        return true;
}

/* ---- Lost objects ---- */

struct loss {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        char key[COLD_KEY_MAX];
};

static const struct cold_object *find_object(const struct shard *s, const char *key) {
        const struct cold_object *o = NULL;
        char expected[COLD_KEY_MAX];
        uint64_t term, id;

        if (strchr(key, '/') && cold_object_name_parse(strrchr(key, '/') + 1, &term, &id))
                o = cold_object(s->state, id);
        return o && streq(key, cold_object_key(expected, &o->name, s->number)) ? o : NULL;
}

/* After a split, several shards may list an object. Returns one of this node that does, or 0.
 * @is_lost: whether it has declared the object lost */
static uint64_t find_lister(const struct broker *b, const char *key, bool is_lost) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct cold_object *o = find_object(b->shards[i], key);

                if (o && o->is_lost == is_lost)
                        return b->shards[i]->number;
        }
        return 0;
}

static void on_loss_logged(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct loss *l = CONTAINER_OF(w, struct loss, waiter);
        const Drmq__Proto__ColdResponse response = DRMQ__PROTO__COLD_RESPONSE__INIT;
        const enum drmq_error code = error < 0 ? broker_outcome(l->shard, error) : DRMQ_ERROR_NONE;
        const uint64_t next =
                error < 0 ? 0 : find_lister(l->request->broker, l->key, /* is_lost= */ false);

        if (code != DRMQ_ERROR_NONE)
                request_fail_of(l->request, l->shard->number, code, "%s", drmq_error_text(code));
        else if (next != 0) /* the client repeats its request there */
                request_fail_of(l->request,
                                next,
                                DRMQ_ERROR_NOT_LEADER,
                                "Another shard lists the object too");
        else
                request_answer(l->request, &response, NULL, 0, NULL, 0);
}

static void accept_loss(struct request *r, const char *key) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(mem_freep) struct loss *l = new0(struct loss, 1);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        const struct cold_object *o = NULL;
        enum drmq_error refusal = DRMQ_ERROR_NONE;
        uint64_t number = 0;
        struct shard *s;

        for (const char *c = key + strcspn(key, "/"); c[0] && c[1] >= '0' && c[1] <= '9'; c++)
                number = number * 10 + (uint64_t) (c[1] - '0');
        number = find_lister(r->broker, key, /* is_lost= */ false) ?: find_lister(r->broker, key, /* is_lost= */ true) ?: number;
        s = number > 0 ? broker_find_shard(r->broker, number) : NULL;
        if (number > 0 && cluster_shard(&broker_metadata_state(r->broker)->cluster, number))
                refusal = s ? broker_refusal(r->broker, s) : DRMQ_ERROR_NOT_LEADER;
        if (refusal != DRMQ_ERROR_NONE) {
                request_fail_of(r, number, refusal, "%s", drmq_error_text(refusal));
                return;
        }
        o = s && shard_is_writable(s) ? find_object(s, key) : NULL;
        if (!o) {
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "The cluster uses no such object");
                return;
        }
        cold_write_lose(&w, o->name.id);
        if (!p || !l || proposal_take_body(p, &w) < 0) {
                fail_for_memory(r);
                return;
        }
        *l = (struct loss){ .request = r, .shard = s };
        cold_object_key(l->key, &o->name, s->number);
        shard_propose(
                s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(l)->waiter, on_loss_logged);
}

/* ---- The request ---- */

static bool is_probe(const struct request *r, const Drmq__Proto__ColdRequest *q) {
        return q->action == DRMQ__PROTO__COLD_ACTION__COLD_PROBE && r->peer_node_id != 0 &&
               strncmp(q->name, PROBE_PREFIX, strlen(PROBE_PREFIX)) == 0;
}

void handle_cold(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ColdRequest *q = NULL;
        struct call *c;

        if (!request_unpack(r, &drmq__proto__cold_request__descriptor, (void **) &q))
                return;
        if (q->action == DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS) {
                accept_loss(r, q->name);
                return;
        }
        if ((unsigned) q->action > DRMQ__PROTO__COLD_ACTION__COLD_CLEAN ||
            (q->action == DRMQ__PROTO__COLD_ACTION__COLD_PROBE && !is_probe(r, q))) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request for cold storage is malformed");
                return;
        }
        c = start_action(r, q->action) ? call_new(r) : NULL;
        if (!c)
                return;

        c->message = TAKE_PTR(q);
        if (is_probe(r, c->message)) {
                (void) snprintf(c->key, sizeof(c->key), "%s", c->message->name);
                run_job(c, job_rewrite_probe, answer_outcome);
        } else if (c->message->action == DRMQ__PROTO__COLD_ACTION__COLD_TAKE_OVER)
                run_job(c, job_load_marker, begin_takeover);
        else if (c->message->action == DRMQ__PROTO__COLD_ACTION__COLD_FLUSH)
                begin_flush(c);
        else
                collect_reports(c);
}
