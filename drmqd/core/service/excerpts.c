/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/excerpts.h"

#include "base/alloc.h"
#include "batch/excerpt.h"
#include "drmqd/core/node/core.h"

/* Larger batches are sent whole. */
#define CACHED_BYTES_MAX ((size_t) 2 << 20) /* a distant producer's batches grow to this */
/* The list is searched for each lease. */
#define CACHED_MAX 128u
constexpr size_t UNPACKED_BYTES_MAX = EXCERPTS_BYTES_MAX / 2;
/* A compressed batch with this many records is cached, however small it is. */
constexpr int32_t COMPRESSED_RECORDS_MIN = 256;
/* An excerpt may have this size even if the compressed batch is smaller. */
constexpr size_t SMALL_EXCERPT_BYTES = 64 << 10;

struct cached {
        struct list link;
        uint64_t partition_id, first_offset, next_offset;
        size_t n_bytes, stored_bytes;
        struct log_position position;
        struct log_read_slice slice; /* without its batch */
        struct excerpt_source *source; /* nullptr: it could not be decompressed */
};

struct excerpts {
        struct list batches; /* the most recently used first */
        size_t n, n_bytes;
        struct io_timer timer;
        struct broker *broker;
        bool is_expired;

        /* I3 */
        struct io_job job;
        struct cached *unpacking; /* nullptr: there is no job */
        struct slice packed;
        size_t room_bytes;
};

static void cached_free(struct excerpts *e, struct cached *c) {
        e->n--;
        e->n_bytes -= c->n_bytes;
        list_remove(&c->link);
        excerpt_source_free(c->source);
        mem_free(c);
}

static void cached_insert(struct excerpts *e, struct cached *c) {
        list_prepend(&e->batches, &c->link);
        c->n_bytes = c->source ? excerpt_source_bytes(c->source) : 0;
        e->n++;
        e->n_bytes += c->n_bytes;
        while ((e->n > CACHED_MAX || e->n_bytes > EXCERPTS_BYTES_MAX) && /* I1 */
               (c = list_last(&e->batches, struct cached, link)))
                cached_free(e, c);
}

static void cached_touch(struct excerpts *e, struct cached *c) {
        list_remove(&c->link);
        list_prepend(&e->batches, &c->link);
}

static struct cached *cached_find(struct excerpts *e, uint64_t partition_id, uint64_t offset) {
        if (e)
                LIST_FOREACH(&e->batches, c, struct cached, link)
                        if (c->partition_id == partition_id && offset >= c->first_offset &&
                            offset < c->next_offset)
                                return c;
        return NULL;
}

void excerpts_clear(struct broker *b) {
        if (!b->excerpts)
                return;

        if (b->excerpts->unpacking) {
                io_cancel(b->io, &b->excerpts->job);
                slice_done(&b->excerpts->packed);
                cached_insert(b->excerpts, b->excerpts->unpacking);
        }
        LIST_FOREACH(&b->excerpts->batches, c, struct cached, link)
                cached_free(b->excerpts, c);
        io_timer_cancel(b->io, &b->excerpts->timer);
        b->excerpts = mem_free(b->excerpts);
}

static void on_expired(_unused_ struct io_timer *t, void *userdata) {
        struct broker *b = userdata;

        b->excerpts->is_expired = true;
        if (!b->excerpts->unpacking) /* a running job is not waited for */
                excerpts_clear(b);   /* I2 */
}

static int unpack_run(struct io_job *job) {
        struct excerpts *e = CONTAINER_OF(job, struct excerpts, job);
        struct batch_view v;
        const int r = batch_view_init(e->packed.data, e->packed.size, &v);

        return r < 0 ? r : excerpt_source_unpack(&v, e->room_bytes, &e->unpacking->source);
}

/* A batch that could not be decompressed is cached too, so that it is not tried again for each
 * lease. */
static void unpack_done(struct io_job *job, int) {
        struct excerpts *e = CONTAINER_OF(job, struct excerpts, job);

        slice_done(&e->packed);
        cached_insert(e, TAKE_PTR(e->unpacking));
        if (e->is_expired)
                excerpts_clear(e->broker);
}

/* Decompresses @batch in a job. Takes ownership of @c. */
static void unpack_begin(struct excerpts *e, struct cached *c, struct slice batch) {
        e->unpacking = c;
        e->packed = slice_ref(batch);
        e->room_bytes = MIN(EXCERPTS_BYTES_MAX - e->n_bytes, UNPACKED_BYTES_MAX);
        e->job = (struct io_job){ .run = unpack_run, .done = unpack_done };
        io_submit(e->broker->io, IO_LANE_READ, &e->job);
}

static bool may_unpack(const struct excerpts *e) {
        return !e || (!e->unpacking && e->n < CACHED_MAX &&
                      e->n_bytes + CACHED_BYTES_MAX <= EXCERPTS_BYTES_MAX);
}

/* Creates the cache on first use. Returns NULL if there is no memory. */
static struct excerpts *excerpts_get(struct broker *b) {
        struct excerpts *e = b->excerpts;

        if (e)
                return e;
        e = new0(struct excerpts, 1);
        if (!e)
                return NULL;
        e->broker = b;
        list_init(&e->batches);
        e->timer = (struct io_timer){ .on_timer = on_expired, .userdata = b };
        if (io_timer_set(b->io, &e->timer, usec_add(io_now(b->io), EXCERPTS_USEC)) < 0)
                return mem_free(e);
        b->excerpts = e;
        return e;
}

bool excerpts_add(struct broker *b,
                  uint64_t partition_id,
                  uint64_t first,
                  uint64_t last,
                  const struct log_read *read) {
        _cleanup_(excerpt_source_freep) struct excerpt_source *source = NULL;
        size_t n;
        const struct log_read_slice *slice = log_read_slices(read, &n);
        struct batch_view v;
        struct excerpts *e;
        struct cached *c;
        bool is_compressed;

        if (n != 1 || slice->batch.size > CACHED_BYTES_MAX ||
            batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return false;
        is_compressed = batch_codec(&v) != CODEC_NONE;
        if (v.size < EXCERPTS_BATCH_BYTES_MIN &&
            !(is_compressed && v.n_records >= COMPRESSED_RECORDS_MIN))
                return false;
        last = MIN(last, (uint64_t) batch_last_offset(&v));
        if (first < slice->base_offset || first > last ||
            last - first >= (uint64_t) v.n_records / 2 ||
            cached_find(b->excerpts, partition_id, first))
                return false;
        if (is_compressed ? !may_unpack(b->excerpts) : excerpt_source_new(&v, &source) < 0)
                return false;

        e = excerpts_get(b);
        c = e ? new (struct cached, 1) : NULL;
        if (!c)
                return false;
        *c = (struct cached){
                .partition_id = partition_id,
                .first_offset = slice->base_offset,
                .next_offset = (uint64_t) batch_next_offset(&v),
                .stored_bytes = v.size,
                .slice = *slice,
                .source = TAKE_PTR(source),
        };
        c->slice.batch = (struct slice){};
        log_read_position(read, &c->position);
        if (is_compressed)
                unpack_begin(e, c, slice->batch);
        else
                cached_insert(e, c);
        return !is_compressed;
}

/* Whether to send an excerpt of @n_records. Excerpts are not compressed, so a large one could be
 * longer than the whole compressed batch. */
static bool is_worth_cutting(const struct cached *c, uint64_t n_records) {
        const struct batch_view *v = excerpt_source_view(c->source);

        return v->size / (size_t) v->n_records * n_records <=
               MAX(c->stored_bytes, SMALL_EXCERPT_BYTES);
}

struct log_read *
excerpts_read(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last) {
        struct cached *c = cached_find(b->excerpts, partition_id, first);
        struct log_read_slice slice;
        struct log_read *read;

        if (!c || !c->source)
                return NULL;

        slice = c->slice;
        last = MIN(last, c->next_offset - 1);
        if (!is_worth_cutting(c, last - first + 1))
                return NULL;
        if (excerpt_cut(c->source, first, last, &slice.batch, &slice.base_offset) < 0) {
                cached_free(b->excerpts, c);
                return NULL;
        }
        cached_touch(b->excerpts, c);
        read = log_read_of_slice(&slice, &c->position);
        slice_done(&slice.batch);
        return read;
}
