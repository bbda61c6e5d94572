/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/excerpts.h"

#include "base/alloc.h"
#include "batch/excerpt.h"
#include "drmqd/core/node/core.h"

/* Larger batches are sent whole. */
#define CACHED_BYTES_MAX ((size_t) 2 << 20) /* a distant producer's batches grow to this */
/* The list is searched for each lease. */
#define CACHED_MAX 128u

struct cached {
        struct list link;
        uint64_t partition_id, first_offset, next_offset;
        size_t n_bytes;
        struct log_position position;
        struct log_read_slice slice; /* without its batch */
        struct excerpt_source *source;
};

struct excerpts {
        struct list batches; /* the most recently used first */
        size_t n, n_bytes;
        struct io_timer timer;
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

        LIST_FOREACH(&b->excerpts->batches, c, struct cached, link)
                cached_free(b->excerpts, c);
        io_timer_cancel(b->io, &b->excerpts->timer);
        b->excerpts = mem_free(b->excerpts);
}

static void on_expired(_unused_ struct io_timer *t, void *userdata) {
        excerpts_clear(userdata); /* I2 */
}

/* Creates the cache on first use. Returns NULL if there is no memory. */
static struct excerpts *excerpts_get(struct broker *b) {
        struct excerpts *e = b->excerpts;

        if (e)
                return e;
        e = new0(struct excerpts, 1);
        if (!e)
                return NULL;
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

        if (n != 1 || slice->batch.size < EXCERPTS_BATCH_BYTES_MIN ||
            slice->batch.size > CACHED_BYTES_MAX ||
            batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return false;
        last = MIN(last, (uint64_t) batch_last_offset(&v));
        if (first < slice->base_offset || first > last ||
            last - first >= (uint64_t) v.n_records / 2 ||
            cached_find(b->excerpts, partition_id, first) || excerpt_source_new(&v, &source) < 0)
                return false;

        e = excerpts_get(b);
        c = e ? new (struct cached, 1) : NULL;
        if (!c)
                return false;
        *c = (struct cached){
                .partition_id = partition_id,
                .first_offset = slice->base_offset,
                .next_offset = (uint64_t) batch_next_offset(&v),
                .slice = *slice,
                .source = TAKE_PTR(source),
        };
        c->slice.batch = (struct slice){};
        log_read_position(read, &c->position);
        c->n_bytes = excerpt_source_bytes(c->source);
        cached_insert(e, c);
        return true;
}

struct log_read *
excerpts_read(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last) {
        struct cached *c = cached_find(b->excerpts, partition_id, first);
        struct log_read_slice slice;
        struct log_read *read;

        if (!c)
                return NULL;

        slice = c->slice;
        last = MIN(last, c->next_offset - 1);
        if (excerpt_cut(c->source, first, last, &slice.batch, &slice.base_offset) < 0) {
                cached_free(b->excerpts, c);
                return NULL;
        }
        cached_touch(b->excerpts, c);
        read = log_read_of_slice(&slice, &c->position);
        slice_done(&slice.batch);
        return read;
}
