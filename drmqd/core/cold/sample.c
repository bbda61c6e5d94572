/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/sample.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/node/route.h"

/* Of each object. A smaller object is verified completely. */
#define SAMPLE_BYTES (UINT64_C(2) << 20)
#define STEP_BYTES ((size_t) 1 << 20)
#define PAUSE_USEC USEC_PER_SEC

/* A series of reads, each of which runs from the timer. */
struct probe {
        struct cold_sampler *sampler;
        struct cold_waiter waiter;
        struct io_timer timer;
        bool is_reading;
};

struct cold_sampler {
        struct broker *broker;
        struct cold_finding findings[COLD_FINDINGS_MAX]; /* the first is read again next */
        size_t n_findings;
        uint64_t n_found;
        struct probe recheck;

        /* The pass. */
        bool is_running, is_requested;
        char failure[IO_BUCKET_ERROR_MAX];
        struct probe pass;
        uint64_t shard, id; /* the current object, or else the lowest that may come next */
        uint32_t extent;
        uint64_t offset, n_bytes;
};

/* If the timer cannot be set, the next report or pass sets it. */
static void probe_pause(struct probe *p, usec_t usec) {
        struct io *io = p->sampler->broker->io;

        (void) io_timer_set(io, &p->timer, usec_add(io_now(io), usec));
}

static void probe_on_wake(struct cold_waiter *w) {
        probe_pause(CONTAINER_OF(w, struct probe, waiter), 0);
}

/* ---- Findings ---- */

static struct cold_finding *find(struct cold_sampler *x, uint64_t id) {
        for (size_t i = 0; i < x->n_findings; i++)
                if (x->findings[i].id == id)
                        return x->findings + i;
        return NULL;
}

static struct cold_finding take_first(struct cold_sampler *x) {
        const struct cold_finding first = x->findings[0];

        memmove(x->findings, x->findings + 1, --x->n_findings * sizeof(first));
        x->recheck.is_reading = false;
        return first;
}

void cold_sampler_report(struct cold_sampler *x,
                         const struct shard *s,
                         const struct cold_extent *e,
                         const struct store_query *q,
                         bool is_missing) {
        struct cold_finding *f = find(x, e->object->name.id);

        if (f) {
                f->is_missing = is_missing;
                return;
        }
        if (x->n_findings == COLD_FINDINGS_MAX)
                (void) take_first(x);
        if (x->n_findings == 0)
                probe_pause(&x->recheck, PAUSE_USEC);

        f = x->findings + x->n_findings++;
        *f = (struct cold_finding){
                .shard = s->number, .id = e->object->name.id, .is_missing = is_missing, .query = *q
        };
        x->n_found++;
        trace(x->broker->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_PARTITION(e->partition_id)),
              "Object %s in cold storage is %s. Readers wait until it is put back or declared lost; "
              "see drmqctl cold status",
              cold_object_key(f->key, &e->object->name, s->number),
              is_missing ? "missing" : "corrupt");
}

/* Returns the extent that the failed read was in, or NULL if the object no longer matters (I1). */
static const struct cold_extent *extent_of(const struct shard *s, const struct cold_finding *f) {
        const struct cold_object *o = s ? cold_object(s->state, f->id) : NULL;

        for (uint32_t i = 0; o && !o->is_lost && i < o->info.n_extents; i++)
                if (o->extents[i].partition_id == f->query.partition_id)
                        return o->extents + i;
        return NULL;
}

static void recheck_first(struct cold_sampler *x) {
        _cleanup_(read_result_done) struct read_result result = {};
        struct broker *b = x->broker;
        struct cold_finding f = x->findings[0];
        const struct shard *s = broker_find_shard(b, f.shard);
        const struct cold_extent *e = extent_of(s, &f);
        int r = 0;

        if (!x->recheck.is_reading)
                cold_cache_drop(b->cold_cache, f.id);
        x->recheck.is_reading = true;
        if (e)
                r = cold_read_extent(b, s, e, &f.query, &result);
        if (cold_await(b, &x->recheck.waiter, r, probe_on_wake))
                return;

        f = take_first(x);
        if (r < 0 && r != -EBADMSG)
                x->findings[x->n_findings++] = f;
        if (x->n_findings > 0)
                probe_pause(&x->recheck, r < 0 ? PAUSE_USEC : 0);
}

static void on_recheck(_unused_ struct io_timer *t, void *userdata) {
        struct cold_sampler *x = userdata;

        if (x->n_findings > 0 && x->broker->stage <= BROKER_SERVING)
                recheck_first(x);
}

/* ---- The pass ---- */

/* Moves to the current object, or to the next one if it has gone. Returns NULL at the end of the pass. */
static const struct cold_object *locate(struct cold_sampler *x, const struct shard **ret_shard) {
        const struct broker *b = x->broker;

        for (size_t i = broker_shard_place(b, x->shard); i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const uint64_t from = s->number == x->shard ? x->id : 0;
                const struct map_node *n =
                        shard_is_leader(s) ? map_find_ge(&s->state->cold.objects, &from) : NULL;
                const struct cold_object *o = n ? CONTAINER_OF(n, struct cold_object, by_id) : NULL;

                if (!o)
                        continue;
                x->pass.is_reading = x->pass.is_reading && o->name.id == x->id;
                x->shard = s->number;
                x->id = o->name.id;
                *ret_shard = s;
                return o;
        }
        return NULL;
}

static void begin_object(struct cold_sampler *x, const struct cold_object *o) {
        struct broker *b = x->broker;
        const uint64_t random = o->info.data_bytes > SAMPLE_BYTES ? io_random_u64(b->io) : 0;
        const struct cold_extent *e = o->extents + random % o->info.n_extents;

        cold_cache_drop(b->cold_cache, o->name.id);
        x->pass.is_reading = true;
        x->extent = (uint32_t) (e - o->extents);
        x->offset = e->first_offset + (random >> 24U) % (e->next_offset - e->first_offset);
        x->n_bytes = 0;
}

/* Verifies the next batches. Return: 1 more is left; 0 the object is done; errors of cold_read(). */
static int sample_step(struct cold_sampler *x, const struct shard *s, const struct cold_object *o) {
        _cleanup_(read_result_done) struct read_result result = {};
        const struct cold_extent *e = o->extents + x->extent;
        const struct store_query q = { .partition_id = e->partition_id,
                                       .key = MAX(x->offset, e->first_offset),
                                       .limit_offset = e->next_offset,
                                       .max_bytes = STEP_BYTES };
        const int r = cold_read_extent(x->broker, s, e, &q, &result);

        if (r < 0 && r != -EBADMSG)
                return r;

        x->offset = r > 0 ? result.next_offset : result.next_good_offset;
        x->n_bytes += result.n_bytes_read;
        if (x->offset <= q.key || x->offset >= e->next_offset) {
                x->extent++;
                x->offset = 0;
        }
        return x->extent < o->info.n_extents &&
               (x->n_bytes < SAMPLE_BYTES || o->info.data_bytes <= SAMPLE_BYTES);
}

static void on_pass(_unused_ struct io_timer *t, void *userdata) {
        struct cold_sampler *x = userdata;
        struct broker *b = x->broker;
        const struct shard *s = NULL;
        const struct cold_object *o = b->stage <= BROKER_SERVING ? locate(x, &s) : NULL;
        struct cold_cache_status cache;
        int r;

        x->is_running = o;
        if (!o)
                return;
        if (!x->pass.is_reading)
                begin_object(x, o);
        r = o->is_lost ? 0 : sample_step(x, s, o);
        if (cold_await(b, &x->pass.waiter, r, probe_on_wake))
                return;

        if (r < 0 && !find(x, x->id)) {
                cold_cache_status(b->cold_cache, &cache);
                (void) snprintf(x->failure,
                                sizeof(x->failure),
                                "%s",
                                cache.error_text ?: "cold storage did not respond in time");
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SCRUB_FAILED,
                      FIELDS(FIELD_SHARD(s->number)),
                      "The scrubber cannot check cold storage: %s",
                      x->failure);
                x->is_running = false;
                return;
        }
        if (r <= 0)
                x->id++;
        probe_pause(&x->pass, r > 0 || x->is_requested ? 0 : PAUSE_USEC);
}

void cold_sampler_start(struct cold_sampler *x, bool is_requested) {
        const struct shard *s;

        if (x->is_running && !is_requested)
                return;

        x->is_requested = is_requested;
        x->failure[0] = '\0';
        x->shard = x->id = 0;
        x->pass.is_reading = false;
        x->is_running = locate(x, &s);
        cold_waiter_cancel(&x->pass.waiter);
        if (x->is_running)
                probe_pause(&x->pass, 0);
}

struct cold_sampler_status cold_sampler_status(const struct cold_sampler *x) {
        return (struct cold_sampler_status){
                .is_requested = x->is_running && x->is_requested,
                .failure = x->failure[0] ? x->failure : NULL,
                .findings = x->findings,
                .n_findings = x->n_findings,
                .n_found = x->n_found,
        };
}

int cold_sampler_new(struct broker *b, struct cold_sampler **ret) {
        struct cold_sampler *x = new0(struct cold_sampler, 1);

        if (!x)
                return -ENOMEM;

        x->broker = b;
        x->recheck =
                (struct probe){ .sampler = x, .timer = { .on_timer = on_recheck, .userdata = x } };
        x->pass = (struct probe){ .sampler = x, .timer = { .on_timer = on_pass, .userdata = x } };
        *ret = x;
        return 0;
}

static void probe_done(struct probe *p) {
        cold_waiter_cancel(&p->waiter);
        io_timer_cancel(p->sampler->broker->io, &p->timer);
}

struct cold_sampler *cold_sampler_free(struct cold_sampler *x) {
        if (!x)
                return NULL;

        probe_done(&x->recheck);
        probe_done(&x->pass);
        return mem_free(x);
}
