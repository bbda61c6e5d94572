/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/cache.h"

#include "base/alloc.h"
#include "base/map.h"
#include "drmqd/core/node/hooks.h"

/* As many as IO_LANE_DOWNLOAD has threads. */
#define DOWNLOADS_MAX 8u
#define RANGE_BYTES_MAX (UINT64_C(4) << 20)
#define UNIT_BYTES_MIN UINT64_C(256)
#define UNIT_BYTES_MAX (UINT64_C(256) << 10)
#define TICK_USEC (100 * USEC_PER_MSEC)
#define UNREAD_USEC USEC_PER_SEC      /* I3 */
#define IDLE_USEC (10 * USEC_PER_SEC) /* I4 */
#define RETRY_USEC (500 * USEC_PER_MSEC)
/* After this many failures in a row the bucket counts as down, and gets one request at a time. */
#define FAILURES_DOWN 3u

enum range_state {
        RANGE_QUEUED,
        RANGE_LOADING,
        RANGE_READY,
        RANGE_FAILED,
};

struct range {
        struct map_node node; /* by id and end */
        struct list link;     /* in cache.queue, or in pool.by_use once its download has ended */
        struct cold_cache *cache;
        uint64_t id, first, end;
        enum cold_region region;
        enum range_state state;
        uint64_t run_bytes;         /* that were read sequentially up to its start */
        uint64_t read_bytes;        /* from it */
        usec_t used_usec;           /* when it was last read, or its download ended */
        enum io_bucket_cause cause; /* of its last download */

        struct io_job job;
        uint8_t *data;
        struct io_bucket_error error;
        char key[];
};

struct pool {
        struct list by_use; /* the least recently used first */
        uint64_t used_bytes, limit_bytes;
        uint64_t unit_bytes;   /* of the smallest request */
        uint64_t window_bytes; /* how far one reader may read ahead */
};

struct cold_cache {
        struct io *io;
        struct broker *broker;
        struct map ranges;
        struct pool pools[_COLD_REGION_MAX];
        struct list queue;
        /* A buffer of RANGE_BYTES_MAX for the next download. A new one would fault in every page. */
        uint8_t *spare;
        unsigned n_loading;
        unsigned n_recent_failures; /* in a row */
        usec_t failed_usec;
        struct io_bucket_error error;
        struct cold_cache_status status;

        struct list waiters;
        bool has_news; /* a download has ended since the waiters were woken */
        usec_t woken_usec;
        struct io_timer timer;
        usec_t timer_usec;
};

/* ---- Ranges ---- */

struct place {
        uint64_t id, end;
};

static int range_compare(const void *key, const struct map_node *n) {
        const struct range *r = CONTAINER_OF(n, struct range, node);
        const struct place *p = key;

        return CMP(p->id, r->id) ?: CMP(p->end, r->end);
}

static struct range *range_of(struct map_node *n, uint64_t id) {
        struct range *r = n ? CONTAINER_OF(n, struct range, node) : NULL;

        return r && r->id == id ? r : NULL;
}

/* The first range of the object that ends after @pos, or NULL. */
static struct range *range_from(const struct cold_cache *c, uint64_t id, uint64_t pos) {
        return range_of(map_find_ge(&c->ranges, &(struct place){ id, pos + 1 }), id);
}

static struct range *range_at(const struct cold_cache *c, uint64_t id, uint64_t pos) {
        struct range *r = range_from(c, id, pos);

        return r && r->first <= pos ? r : NULL;
}

static uint64_t range_bytes(const struct range *r) {
        return r->end - r->first;
}

static void range_free(struct range *r) {
        struct cold_cache *c = r->cache;

        c->pools[r->region].used_bytes -= range_bytes(r);
        map_remove(&c->ranges, &r->node);
        list_remove(&r->link);
        if (!c->spare && range_bytes(r) == RANGE_BYTES_MAX)
                c->spare = r->data;
        else
                mem_free(r->data);
        mem_free(r);
}

static void range_touch(struct range *r) {
        r->used_usec = io_now(r->cache->io);
        list_remove(&r->link);
        list_append(&r->cache->pools[r->region].by_use, &r->link);
}

/* Rows are read again and again, so only batches are ever used up. */
static bool range_is_spent(const struct range *r) {
        return r->state == RANGE_FAILED ||
               (r->region == COLD_BATCHES && r->read_bytes >= range_bytes(r));
}

/* Frees what it may, and returns whether the pool then has room for @n_bytes more. */
static bool make_room(struct cold_cache *c, struct pool *p, uint64_t n_bytes, bool is_ahead) {
        const usec_t now = io_now(c->io);

        LIST_FOREACH(&p->by_use, r, struct range, link) {
                const usec_t keep_usec = r->read_bytes > 0 && !is_ahead ? TICK_USEC : UNREAD_USEC;

                if (p->used_bytes + n_bytes <= p->limit_bytes)
                        break;
                if (range_is_spent(r) || now >= r->used_usec + keep_usec)
                        range_free(r);
        }
        return p->used_bytes + n_bytes <= p->limit_bytes;
}

/* Each range that is partly read stands for one reader, and the readers share the pool. */
static void divide_pool(struct cold_cache *c, struct pool *p) {
        const usec_t now = io_now(c->io);
        uint64_t n_readers = 0;

        LIST_FOREACH(&p->by_use, r, struct range, link)
                n_readers +=
                        r->read_bytes > 0 && !range_is_spent(r) && now < r->used_usec + UNREAD_USEC;
        p->window_bytes = MAX(p->limit_bytes / (2 * MAX(n_readers, UINT64_C(1))), p->unit_bytes);
}

/* ---- Downloads ---- */

static void wake_at(struct cold_cache *c, usec_t usec) {
        /* If the timer cannot be set, the next read sets it. */
        if (usec < c->timer_usec && io_timer_set(c->io, &c->timer, usec) >= 0)
                c->timer_usec = usec;
}

static bool is_down(const struct cold_cache *c) {
        return c->n_recent_failures >= FAILURES_DOWN;
}

static int download_run(struct io_job *job) {
        struct range *r = CONTAINER_OF(job, struct range, job);

        if (!r->data)
                return io_bucket_fail(&r->error, IO_BUCKET_LOCAL, "Out of memory");
        return io_bucket_get(job->io->bucket, r->key, r->data, range_bytes(r), r->first, &r->error);
}

static void start_downloads(struct cold_cache *c) {
        while (is_down(c) ? c->n_loading == 0 && io_now(c->io) >= c->failed_usec + RETRY_USEC / 2
                          : c->n_loading < DOWNLOADS_MAX) {
                struct range *r = list_pop(&c->queue, struct range, link);

                if (!r)
                        return;
                r->state = RANGE_LOADING;
                r->data = c->spare && range_bytes(r) == RANGE_BYTES_MAX ? TAKE_PTR(c->spare)
                                                                        : mem_alloc(range_bytes(r));
                c->n_loading++;
                c->status.n_requests++;
                io_submit(c->io, IO_LANE_DOWNLOAD, &r->job);
        }
}

static void download_done(struct io_job *job, int result) {
        struct range *r = CONTAINER_OF(job, struct range, job);
        struct cold_cache *c = r->cache;

        c->n_loading--;
        r->state = result < 0 ? RANGE_FAILED : RANGE_READY;
        r->cause = result < 0 ? r->error.cause : IO_BUCKET_OK;
        range_touch(r);
        if (result < 0) {
                r->data = mem_free(r->data);
                c->status.n_failures++;
        } else
                c->status.n_bytes += range_bytes(r);

        /* The bucket has responded, even if it lacks this object. */
        if (result >= 0 || r->cause == IO_BUCKET_NO_KEY || r->cause == IO_BUCKET_WRONG_SIZE)
                c->n_recent_failures = 0;
        else {
                c->n_recent_failures = MIN(c->n_recent_failures + 1, FAILURES_DOWN);
                c->failed_usec = r->used_usec;
                c->error = r->error;
        }
        divide_pool(c, c->pools + r->region);
        start_downloads(c);
        c->has_news = true;
        wake_at(c, 0);
}

static void enqueue(struct range *r) {
        r->state = RANGE_QUEUED;
        list_remove(&r->link);
        list_append(&r->cache->queue, &r->link);
        /* The download starts after this event, so that reads of neighbouring bytes can join it. */
        wake_at(r->cache, 0);
}

/* Queues the download of missing bytes from @pos on, of which it wants those up to @end. It may take fewer.
 * Returns the range that covers @pos, or NULL if there is no memory. */
static struct range *
request(struct cold_file *f, enum cold_region region, uint64_t pos, uint64_t end, bool is_ahead) {
        struct cold_cache *c = f->cache;
        struct pool *p = c->pools + region;
        struct range *before =
                range_of(map_find_le(&c->ranges, &(struct place){ f->id, pos }), f->id);
        const struct range *after = range_from(c, f->id, pos);
        const uint64_t first = MAX(MAX(pos - pos % p->unit_bytes, f->whole[region].first),
                                   before ? before->end : 0);
        const size_t key_size = strlen(f->key) + 1;
        struct range *r;

        if (before && (before->end < first || before->region != region))
                before = NULL;
        end = MIN(end + (p->unit_bytes - end % p->unit_bytes) % p->unit_bytes,
                  first + RANGE_BYTES_MAX);
        end = MIN(MIN(end, f->whole[region].end), after ? after->first : UINT64_MAX);

        if (!is_ahead && before && before->state == RANGE_QUEUED &&
            end - before->first <= MIN(RANGE_BYTES_MAX, p->limit_bytes / 4)) {
                p->used_bytes += end - first;
                before->end = end;
                return before;
        }

        r = mem_alloc0(sizeof(*r) + key_size);
        if (!r)
                return NULL;
        r->cache = c;
        r->id = f->id;
        r->first = first;
        r->end = end;
        r->region = region;
        if (before && (is_ahead || before->read_bytes > 0))
                r->run_bytes = before->run_bytes + range_bytes(before);
        r->job = (struct io_job){ .run = download_run, .done = download_done };
        memcpy(r->key, f->key, key_size);
        list_init(&r->link);
        (void) map_insert(&c->ranges, &(struct place){ r->id, r->end }, &r->node, NULL); /* I1 */
        p->used_bytes += end - first;
        enqueue(r);
        return r;
}

/* A read has ended at @pos in @last. The further it has come, the more is requested after it. */
static void read_ahead(struct cold_file *f, const struct range *last, uint64_t pos) {
        const enum cold_region region = last->region;
        struct pool *p = f->cache->pools + region;
        const uint64_t run_bytes = last->run_bytes + MIN(last->read_bytes, range_bytes(last));
        const uint64_t window_bytes = MIN(4 * run_bytes, p->window_bytes);
        const uint64_t chunk_bytes = MIN(MIN(window_bytes, p->limit_bytes / 6), RANGE_BYTES_MAX);
        /* If the run is longer than the partition's part so far, its neighbours are being read too. */
        const uint64_t end = run_bytes > pos - MIN(pos, f->own[region].first) + p->unit_bytes
                                     ? f->whole[region].end
                                     : MIN(f->own[region].end, f->whole[region].end);

        if (run_bytes < p->unit_bytes / 2 || is_down(f->cache))
                return;
        for (uint64_t at = last->end; at < MIN(pos + window_bytes, end);) {
                const struct range *r = range_at(f->cache, f->id, at);
                /* Stores read and verify whole blocks, so aligned requests cost them less. */
                const uint64_t n =
                        MIN(MIN(chunk_bytes, RANGE_BYTES_MAX - at % RANGE_BYTES_MAX), end - at);

                if (!r && make_room(f->cache, p, n + p->unit_bytes, /* is_ahead= */ true))
                        r = request(f, region, at, at + n, /* is_ahead= */ true);
                if (!r)
                        return;
                at = r->end;
        }
}

/* I2. Searches hold on to the rows that they have passed, so one of them may exceed the limit to finish. */
static bool admits(struct cold_cache *c, enum cold_region region, uint64_t n_bytes) {
        struct pool *p = c->pools + region;

        return make_room(c, p, n_bytes, /* is_ahead= */ false) || p->used_bytes < p->limit_bytes ||
               (region == COLD_ROWS && c->n_loading == 0 && list_is_empty(&c->queue) &&
                p->used_bytes < 2 * p->limit_bytes);
}

static bool is_requested(const struct cold_file *f, uint64_t pos, uint64_t end) {
        const struct range *r;

        while (pos < end && (r = range_at(f->cache, f->id, pos)))
                pos = r->end;
        return pos >= end;
}

/* Return: 0 the bytes are in the cache; -EREMOTE; IO_BUCKET_FAILED; -ENOMEM. */
static int demand(struct cold_file *f, enum cold_region region, uint64_t pos, uint64_t end) {
        struct cold_cache *c = f->cache;
        const int pending = is_down(c) ? IO_BUCKET_FAILED : -EREMOTE;
        bool is_ready = true;

        if (!is_requested(f, pos, end) &&
            !admits(c, region, end - pos + c->pools[region].unit_bytes))
                return pending;

        while (pos < end) {
                struct range *r = range_at(c, f->id, pos)
                                          ?: request(f, region, pos, end, /* is_ahead= */ false);

                if (!r)
                        return -ENOMEM;
                if (r->state == RANGE_READY)
                        range_touch(r);
                else if (r->state == RANGE_FAILED && io_now(c->io) >= r->used_usec + RETRY_USEC)
                        enqueue(r);
                if (r->cause != IO_BUCKET_OK)
                        f->cause = r->cause;
                is_ready = is_ready && r->state == RANGE_READY;
                pos = r->end;
        }
        return is_ready ? 0 : f->cause != IO_BUCKET_OK ? IO_BUCKET_FAILED : pending;
}

/* ---- Files ---- */

static ssize_t
file_pread(struct io_file *file, void *to, size_t n, uint64_t pos, _unused_ unsigned flags) {
        struct cold_file *f = CONTAINER_OF(file, struct cold_file, file);
        const enum cold_region region = pos < f->whole[COLD_ROWS].first ? COLD_BATCHES : COLD_ROWS;
        const uint64_t end = pos + n;
        struct range *r = NULL;
        int k;

        if (n == 0 || end > f->whole[region].end)
                return -EILSEQ;
        k = demand(f, region, pos, end);
        if (k < 0)
                return k;

        for (uint64_t at = pos; at < end; at = r->end) {
                r = range_at(f->cache, f->id, at);
                assert(r);
                memcpy((uint8_t *) to + (at - pos),
                       r->data + (at - r->first),
                       MIN(r->end, end) - at);
                r->read_bytes += MIN(r->end, end) - at;
        }
        assert(r);
        read_ahead(f, r, end);
        return (ssize_t) n;
}

static int
file_open(struct io *io, _unused_ const char *path, _unused_ unsigned flags, struct io_file **ret) {
        *ret = &CONTAINER_OF(io, struct cold_file, io)->file;
        return 0;
}

static void file_close(_unused_ struct io_file *file) {}

struct io *cold_file_io(struct cold_file *f) {
        static const struct io_ops ops = {
                .open = file_open,
                .close = file_close,
                .pread = file_pread,
        };

        f->io = (struct io){ .ops = &ops };
        f->cause = IO_BUCKET_OK;
        return &f->io;
}

/* ---- Waiting ---- */

void cold_waiter_cancel(struct cold_waiter *w) {
        if (w->on_wake)
                list_remove(&w->link);
        w->on_wake = NULL;
}

void cold_cache_wait(struct cold_cache *c,
                     struct cold_waiter *w,
                     void (*on_wake)(struct cold_waiter *w)) {
        cold_waiter_cancel(w);
        w->on_wake = on_wake;
        list_append(&c->waiters, &w->link);
        wake_at(c, io_now(c->io) + TICK_USEC);
}

static void wake_waiters(struct cold_cache *c) {
        struct cold_waiter *w;
        struct list woken;

        c->has_news = false;
        c->woken_usec = io_now(c->io);
        list_init(&woken);
        while ((w = list_pop(&c->waiters, struct cold_waiter, link)))
                list_append(&woken, &w->link);
        while ((w = list_pop(&woken, struct cold_waiter, link)))
                TAKE_PTR(w->on_wake)(w);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct cold_cache *c = userdata;
        const usec_t now = io_now(c->io);

        c->timer_usec = USEC_INFINITY;
        for (struct pool *p = c->pools; p < c->pools + _COLD_REGION_MAX; p++)
                LIST_FOREACH(&p->by_use, r, struct range, link)
                        if (now >= r->used_usec + IDLE_USEC)
                                range_free(r);
        if (c->ranges.n_nodes == 0)
                c->n_recent_failures = 0; /* nobody reads, so nothing is known any more */

        if (c->has_news || now >= c->woken_usec + TICK_USEC)
                wake_waiters(c);
        start_downloads(c);
        if (list_is_empty(&c->queue))
                c->spare = mem_free(c->spare);
        if (!list_is_empty(&c->waiters) || !list_is_empty(&c->queue))
                wake_at(c, c->woken_usec + TICK_USEC);
        else if (c->ranges.n_nodes > 0)
                wake_at(c, now + IDLE_USEC / 4);
        broker_settle(c->broker);
}

/* ---- The cache ---- */

void cold_cache_drop(struct cold_cache *c, uint64_t id) {
        struct range *r;

        for (uint64_t pos = 0; (r = range_from(c, id, pos));) {
                pos = r->end;
                if (r->state == RANGE_READY || r->state == RANGE_FAILED)
                        range_free(r);
        }
        c->spare = mem_free(c->spare);
}

void cold_cache_status(const struct cold_cache *c, struct cold_cache_status *ret) {
        *ret = c->status;
        ret->cached_bytes = c->pools[COLD_BATCHES].used_bytes + c->pools[COLD_ROWS].used_bytes;
        ret->error_text = c->n_recent_failures > 0 ? c->error.text : NULL;
}

void cold_cache_set_limit(struct cold_cache *c, uint64_t limit_bytes) {
        struct pool *batches = c->pools + COLD_BATCHES, *rows = c->pools + COLD_ROWS;
        const uint64_t n = limit_bytes ?: COLD_CACHE_BYTES_DEFAULT;

        batches->unit_bytes = MIN(MAX(n / 128, UNIT_BYTES_MIN), UNIT_BYTES_MAX);
        rows->unit_bytes = MAX(batches->unit_bytes / 4, UNIT_BYTES_MIN);
        batches->limit_bytes = n - n / 8;
        rows->limit_bytes = MAX(n / 8, 64 * rows->unit_bytes); /* a binary search must fit */
        divide_pool(c, batches);
        divide_pool(c, rows);
}

int cold_cache_new(struct broker *b, struct cold_cache **ret) {
        struct cold_cache *c = new0(struct cold_cache, 1);

        if (!c)
                return -ENOMEM;

        c->io = b->io;
        c->broker = b;
        map_init(&c->ranges, range_compare);
        list_init(&c->pools[COLD_BATCHES].by_use);
        list_init(&c->pools[COLD_ROWS].by_use);
        list_init(&c->queue);
        list_init(&c->waiters);
        c->timer = (struct io_timer){ .on_timer = on_timer, .userdata = c };
        c->timer_usec = USEC_INFINITY;
        cold_cache_set_limit(c, 0);
        *ret = c;
        return 0;
}

struct cold_cache *cold_cache_free(struct cold_cache *c) {
        struct cold_waiter *w;

        if (!c)
                return NULL;

        while ((w = list_first(&c->waiters, struct cold_waiter, link)))
                cold_waiter_cancel(w);
        MAP_FOREACH(&c->ranges, n) {
                struct range *r = CONTAINER_OF(n, struct range, node);

                io_cancel(c->io, &r->job);
                range_free(r);
        }
        io_timer_cancel(c->io, &c->timer);
        mem_free(c->spare);
        return mem_free(c);
}
