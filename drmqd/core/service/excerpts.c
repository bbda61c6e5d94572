/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/excerpts.h"

#include "base/alloc.h"
#include "batch/excerpt.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

/* Batches of other sizes are sent whole. */
#define CACHED_BYTES_MIN 4096u
#define CACHED_BYTES_MAX ((size_t) 2 << 20) /* a distant producer's batches grow to this */
/* The list is searched for each lease. */
#define CACHED_MAX 128u

struct cached {
        struct list link;
        uint64_t partition_id, first_offset, next_offset;
        size_t n_bytes;
        struct log_position position;
        /* Either one large batch, */
        struct log_read_slice slice; /* without its batch */
        struct excerpt_source *source;
        /* or a span. */
        size_t n_slices;
        struct log_read_slice slices[];
};

struct excerpts {
        struct list batches; /* the most recently used first */
        size_t n, n_spans, n_bytes;
        struct io_timer timer;
        uint64_t claimed_partition_id, claimed_first, claimed_end; /* see excerpts_claim_span() */
};

static void cached_free(struct excerpts *e, struct cached *c) {
        e->n--;
        e->n_spans -= !c->source;
        e->n_bytes -= c->n_bytes;
        list_remove(&c->link);
        for (size_t i = 0; i < c->n_slices; i++)
                slice_done(&c->slices[i].batch);
        excerpt_source_free(c->source);
        mem_free(c);
}

static void cached_insert(struct excerpts *e, struct cached *c) {
        list_prepend(&e->batches, &c->link);
        e->n++;
        e->n_spans += !c->source;
        e->n_bytes += c->n_bytes;
        while ((e->n > CACHED_MAX || e->n_bytes > EXCERPTS_BYTES_MAX) && /* I1 */
               (c = list_last(&e->batches, struct cached, link)))
                cached_free(e, c);
}

static void cached_touch(struct excerpts *e, struct cached *c) {
        list_remove(&c->link);
        list_prepend(&e->batches, &c->link);
}

static struct cached *
cached_find(struct excerpts *e, uint64_t partition_id, uint64_t offset, bool is_span) {
        if (e && (is_span ? e->n_spans > 0 : e->n > e->n_spans))
                LIST_FOREACH(&e->batches, c, struct cached, link)
                        if (c->partition_id == partition_id && offset >= c->first_offset &&
                            offset < c->next_offset && is_span == !c->source)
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

        if (n != 1 || slice->batch.size < CACHED_BYTES_MIN ||
            slice->batch.size > CACHED_BYTES_MAX ||
            batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return false;
        last = MIN(last, (uint64_t) batch_last_offset(&v));
        if (first < slice->base_offset || first > last ||
            last - first >= (uint64_t) v.n_records / 2 ||
            cached_find(b->excerpts, partition_id, first, /* is_span= */ false) ||
            excerpt_source_new(&v, &source) < 0)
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
        struct cached *c = cached_find(b->excerpts, partition_id, first, /* is_span= */ false);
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

/* ---- Spans ---- */

/* The batch was verified when it was read. */
static uint64_t slice_end(const struct log_read_slice *slice) {
        const struct batch_header *h = (const struct batch_header *) slice->batch.data;

        return slice->base_offset + be32_get(h->last_offset_delta) + 1;
}

/* Copies batches, starting with the one that holds @first. */
static struct log_read *span_cut(const struct log_read_slice *slices,
                                 size_t n,
                                 uint64_t first,
                                 uint64_t last,
                                 size_t max_bytes) {
        size_t from = 0, to, n_bytes = 0;

        for (size_t high = n; high - from > 1;) {
                const size_t middle = from + (high - from) / 2;

                if (slices[middle].base_offset <= first)
                        from = middle;
                else
                        high = middle;
        }
        to = from;
        do
                n_bytes += slices[to++].batch.size;
        while (to < n && slices[to].base_offset <= last && n_bytes < max_bytes);
        return log_read_of_copies(slices + from, to - from, slice_end(slices + to - 1));
}

struct log_read *excerpts_read_span(
        struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last, size_t max_bytes) {
        struct cached *c = cached_find(b->excerpts, partition_id, first, /* is_span= */ true);

        if (!c)
                return NULL;
        cached_touch(b->excerpts, c);
        return span_cut(c->slices, c->n_slices, first, last, max_bytes);
}

/* Returns whether it has cached the read. */
static bool span_add(struct broker *b, uint64_t partition_id, const struct log_read *read) {
        size_t n;
        const struct log_read_slice *slices = log_read_slices(read, &n);
        struct excerpts *e =
                n > 1 && log_read_bytes(read) <= CACHED_BYTES_MAX ? excerpts_get(b) : NULL;
        struct cached *c = e ? mem_alloc(sizeof(*c) + n * sizeof(*slices)) : NULL;

        if (!c)
                return false;
        *c = (struct cached){
                .partition_id = partition_id,
                .first_offset = slices[0].base_offset,
                .next_offset = slice_end(slices + n - 1),
                .n_bytes = log_read_bytes(read),
                .n_slices = n,
        };
        log_read_position(read, &c->position);
        for (size_t i = 0; i < n; i++) {
                c->slices[i] = slices[i];
                c->slices[i].batch = slice_ref(slices[i].batch);
        }
        cached_insert(e, c);
        return true;
}

struct log_read *excerpts_add_span(struct broker *b,
                                   uint64_t partition_id,
                                   uint64_t first,
                                   uint64_t last,
                                   size_t max_bytes,
                                   const struct log_read *read) {
        size_t n;
        const struct log_read_slice *slices = log_read_slices(read, &n);

        if (b->excerpts && b->excerpts->claimed_partition_id == partition_id &&
            b->excerpts->claimed_first == first)
                b->excerpts->claimed_end = 0;
        (void) span_add(b, partition_id, read);
        return span_cut(slices, n, first, last, max_bytes);
}

/* Returns the span that ends closest before @offset, or NULL. */
static struct cached *span_before(struct excerpts *e, uint64_t partition_id, uint64_t offset) {
        struct cached *found = NULL;

        if (e && e->n_spans > 0)
                LIST_FOREACH(&e->batches, c, struct cached, link)
                        if (c->partition_id == partition_id && !c->source &&
                            c->next_offset <= offset &&
                            (!found || c->next_offset > found->next_offset))
                                found = c;
        return found;
}

bool excerpts_continue_span(struct broker *b,
                            uint64_t partition_id,
                            uint64_t offset,
                            size_t max_bytes) {
        const struct cached *c = span_before(b->excerpts, partition_id, offset);
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        const struct offset_range *dead;
        const struct partition *p;
        struct shard *s;
        uint64_t end;

        if (!c || c->position.pos == 0 || broker_route(b, partition_id, &s) != DRMQ_ERROR_NONE)
                return false;
        p = state_partition(s->state, partition_id);
        if (!p || c->next_offset < MAX(p->first_offset, p->cold.local_offset))
                return false;

        dead = partition_dead_from(p, c->next_offset);
        end = c->next_offset + 2 * (c->next_offset - c->first_offset);
        end = MIN(end, dead ? dead->first : UINT64_MAX);
        end = MIN(end,
                  MIN(partition_stable_offset(p), excerpts_next_span(b, partition_id, offset)));
        return offset < end &&
               shard_log_read(
                       s->log, partition_id, c->next_offset, end, max_bytes, &c->position, &read) >=
                       0 &&
               log_read_run(read, /* may_block= */ false) > 0 && span_add(b, partition_id, read);
}

uint64_t excerpts_next_span(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        uint64_t next = UINT64_MAX;

        if (b->excerpts)
                LIST_FOREACH(&b->excerpts->batches, c, struct cached, link)
                        if (c->partition_id == partition_id && !c->source &&
                            c->first_offset > offset)
                                next = MIN(next, c->first_offset);
        return next;
}

bool excerpts_claim_span(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t end) {
        struct excerpts *e = excerpts_get(b);

        if (!e || (e->claimed_partition_id == partition_id && first < e->claimed_end &&
                   end > e->claimed_first))
                return false;
        e->claimed_partition_id = partition_id;
        e->claimed_first = first;
        e->claimed_end = end;
        return true;
}
