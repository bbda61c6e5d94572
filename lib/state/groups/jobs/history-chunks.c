/* SPDX-License-Identifier: Apache-2.0 */
/* The chunks of history.h as bytes. A typical record without an id takes about 15. */

#include <errno.h>

#include "base/alloc.h"
#include "state/groups/jobs/history.h"

/* A chunk takes no more records once it has this size or age. */
#define CHUNK_BYTES 4096u
#define CHUNK_MS UINT64_C(3600000)
#define CHUNK_OVERHEAD_BYTES 160u
#define GROWTH_BYTES 64u
/* A cell of a histogram is the number of a bucket, and a count of four bytes. */
#define CELL_BYTES 5u
#define RECORD_BYTES_MAX 2048u

/* The optional parts of a record. Those that are usually present come first, so that their bits fit into one byte. */
enum {
        PART_WORKER,
        PART_ID,
        PART_AGO,
        PART_DURATION,
        PART_WAIT,
        PART_ELAPSED,
        PART_ORIGIN,
        PART_ERROR,
        PART_END,
        PART_FAILURES,
        PART_STATUS,
        PART_OFFSET,
        _PART_MAX
};

#define TEXTS_OF(r)                                                                                \
        {                                                                                          \
                [PART_WORKER] = &(r)->worker, [PART_ID] = &(r)->id, [PART_ORIGIN] = &(r)->origin,  \
                [PART_ERROR] = &(r)->error                                                         \
        }
#define NUMBERS_OF(c)                                                                              \
        {                                                                                          \
                &(c)->first_stamp, &(c)->last_stamp, &(c)->min_ms, &(c)->max_ms, &(c)->min_offset, \
                        &(c)->max_offset, &(c)->ends                                               \
        }
/* It is large enough, so it never grows. */
#define WRITER_OF(array)                                                                           \
        { .data = (array), .n_allocated = sizeof(array) }

static size_t capacity_of(size_t size) {
        return (size + GROWTH_BYTES - 1) / GROWTH_BYTES * GROWTH_BYTES;
}

uint64_t run_chunk_bytes(const struct run_chunk *c) {
        return CHUNK_OVERHEAD_BYTES + capacity_of(c->size);
}

static struct run_chunk *chunk_new(struct run_stream *t, size_t size) {
        struct run_chunk *c = mem_alloc(sizeof(*c) + capacity_of(size));

        if (!c)
                return NULL;
        *c = (struct run_chunk){ .size = size, .min_ms = UINT64_MAX, .min_offset = UINT64_MAX };
        list_append(&t->chunks, &c->link);
        t->n_bytes += run_chunk_bytes(c);
        return c;
}

/* Appends to the last chunk, which may move. Returns false without memory. */
static bool chunk_append(struct run_stream *t, struct run_chunk *c, const void *p, size_t n) {
        const size_t capacity = capacity_of(c->size + n);

        if (capacity > capacity_of(c->size)) {
                c = mem_realloc(c, sizeof(*c) + capacity);
                if (!c)
                        return false;
                c->link.prev->next = t->chunks.prev = &c->link;
                t->n_bytes += capacity - capacity_of(c->size);
        }
        memcpy(c->data + c->size, p, n);
        c->size += n;
        return true;
}

/* A text that the chunk already contains is stored as its position. */
static void write_text(struct byte_writer *w, const struct run_chunk *c, struct run_text text) {
        const uint8_t *found = c ? memmem(c->data, c->size, text.p, text.n) : NULL;

        byte_writer_uleb(w, text.n);
        byte_writer_uleb(w, found ? (uint64_t) (found - c->data) + 1 : 0);
        if (!found)
                byte_writer_bytes(w, text.p, text.n);
}

static bool add_record(struct run_stream *t, struct run_chunk *c, const struct run_record *r) {
        const struct run_text *const texts[_PART_MAX] = TEXTS_OF(r);
        const uint64_t numbers[_PART_MAX] = {
                [PART_AGO] = run_fold((r->stamp >> STAMP_BITS) - r->ended_ms),
                [PART_DURATION] = r->duration_usec,
                [PART_WAIT] = r->due_ms > 0 ? r->started_ms - r->due_ms + 1 : 0,
                [PART_ELAPSED] = r->started_ms > 0 ? r->ended_ms - r->started_ms + 1 : 0,
                [PART_END] = r->end,
                [PART_FAILURES] = r->attempt - 1,
                [PART_STATUS] = r->status,
                [PART_OFFSET] = r->offset != r->first_offset ? r->offset : 0,
        };
        uint8_t bytes[RECORD_BYTES_MAX];
        struct byte_writer w = WRITER_OF(bytes);
        unsigned parts = 0;

        for (unsigned i = 0; i < _PART_MAX; i++)
                parts |= (unsigned) (texts[i] ? texts[i]->n > 0 : numbers[i] > 0) << i;
        byte_writer_uleb(&w, r->stamp - c->last_stamp);
        byte_writer_uleb(&w, r->first_offset);
        byte_writer_uleb(&w, parts);
        for (unsigned i = 0; i < _PART_MAX; i++)
                if (parts & 1u << i && texts[i])
                        write_text(&w, i == PART_ID ? NULL : c, *texts[i]);
                else if (parts & 1u << i)
                        byte_writer_uleb(&w, numbers[i]);
        c->last_stamp = r->stamp;
        return chunk_append(t, c, bytes, w.size);
}

bool run_chunk_next(const struct run_chunk *c, struct byte_reader *b, struct run_record *r) {
        struct run_text *const texts[_PART_MAX] = TEXTS_OF(r);
        uint64_t numbers[_PART_MAX] = {}, parts;

        *r = (struct run_record){ .stamp = b->p == c->data ? 0 : r->stamp };
        r->stamp += byte_reader_uleb(b);
        r->first_offset = byte_reader_uleb(b);
        parts = byte_reader_uleb(b);
        for (unsigned i = 0; i < _PART_MAX; i++) {
                const uint64_t n = numbers[i] = parts & 1u << i ? byte_reader_uleb(b) : 0;
                uint64_t at;

                if (n == 0 || !texts[i])
                        continue;
                at = byte_reader_uleb(b);
                if (n > c->size || at > c->size - n + 1)
                        return false;
                *texts[i] =
                        (struct run_text){ at > 0 ? c->data + at - 1 : byte_reader_take(b, n), n };
        }
        r->ended_ms = (r->stamp >> STAMP_BITS) - run_unfold(numbers[PART_AGO]);
        r->started_ms = numbers[PART_ELAPSED] > 0 ? r->ended_ms - numbers[PART_ELAPSED] + 1 : 0;
        r->due_ms = numbers[PART_WAIT] > 0 ? r->started_ms - numbers[PART_WAIT] + 1 : 0;
        r->duration_usec = numbers[PART_DURATION];
        r->end = (enum run_end)(numbers[PART_END] % _RUN_END_MAX);
        r->attempt = numbers[PART_FAILURES] + 1;
        r->status = numbers[PART_STATUS];
        r->offset = numbers[PART_OFFSET] ?: r->first_offset;
        return !b->failed;
}

bool run_chunk_has_offset(const struct run_chunk *c, uint64_t offset) {
        uint8_t bytes[16];
        struct byte_writer w = WRITER_OF(bytes);

        if (offset < c->min_offset || offset > c->max_offset)
                return false;
        byte_writer_uleb(&w, offset);
        return memmem(c->data, c->size, bytes, w.size);
}

bool run_chunk_has_id(const struct run_chunk *c, struct run_text id) {
        uint8_t bytes[RUN_TEXT_MAX + 32];
        struct byte_writer w = WRITER_OF(bytes);

        if (id.n == 0 || id.n > RUN_TEXT_MAX || !(c->ends & 1u << _RUN_END_MAX))
                return false;
        write_text(&w, /* c= */ NULL, id);
        return memmem(c->data, c->size, bytes, w.size);
}

static bool add_count(struct run_stream *t, struct run_chunk *c, const struct run_record *r) {
        const uint8_t cell[CELL_BYTES] = { (uint8_t) run_bucket_of(r->duration_usec), 1 };

        c->last_stamp = r->stamp;
        if (r->duration_usec == 0)
                return true;
        for (size_t i = 0; i + CELL_BYTES <= c->size; i += CELL_BYTES)
                if (c->data[i] == cell[0]) {
                        le32_store(c->data + i + 1, le32_load(c->data + i + 1) + 1);
                        return true;
                }
        return chunk_append(t, c, cell, sizeof(cell));
}

void run_chunk_add_counts(const struct run_chunk *c, uint64_t counts[static RUN_BUCKETS]) {
        for (size_t i = 0; i + CELL_BYTES <= c->size; i += CELL_BYTES)
                counts[c->data[i] % RUN_BUCKETS] += le32_load(c->data + i + 1);
}

int run_stream_add(struct run_stream *t,
                   const struct run_record *r,
                   uint64_t step_ms,
                   uint64_t now_ms) {
        const uint64_t time_ms = step_ms > 0 ? now_ms - now_ms % step_ms : r->ended_ms,
                       before = t->n_bytes;
        struct run_chunk *c = list_entry(t->chunks.prev, struct run_chunk, link);

        if (list_is_empty(&t->chunks) ||
            (step_ms > 0 ? c->min_ms != time_ms
                         : c->size >= CHUNK_BYTES ||
                                   (r->stamp - c->first_stamp) >> STAMP_BITS > CHUNK_MS)) {
                c = chunk_new(t, 0);
                if (!c)
                        return -ENOMEM;
                c->first_stamp = r->stamp;
        }
        c->min_ms = MIN(c->min_ms, time_ms);
        c->max_ms = MAX(c->max_ms, time_ms);
        c->min_offset = MIN(c->min_offset, r->first_offset);
        c->max_offset = MAX(c->max_offset, r->offset);
        c->ends |= 1u << r->end | (unsigned) (r->id.n > 0) << _RUN_END_MAX;
        run_sums_add(&c->sums,
                     &(struct run_sums){
                             .n_runs = 1,
                             .n_failures = RUN_FAILURES >> r->end & 1,
                             .n_timed = r->duration_usec > 0,
                             .total_usec = r->duration_usec,
                             .max_usec = r->duration_usec,
                             .n_waits = r->due_ms > 0,
                             .wait_ms = r->due_ms > 0 ? r->started_ms - r->due_ms : 0,
                     });
        return (step_ms > 0 ? add_count : add_record)(t, c, r) ? (int) (t->n_bytes - before)
                                                               : -ENOMEM;
}

void run_chunk_encode(const struct run_chunk *c, struct byte_writer *w) {
        const uint64_t *const numbers[] = NUMBERS_OF(c);

        byte_writer_blob(w, c->data, c->size);
        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                byte_writer_uleb(w, *numbers[i]);
        run_sums_write(w, &c->sums);
}

int run_stream_decode_chunk(struct run_stream *t, struct byte_reader *b) {
        size_t size = 0;
        const uint8_t *p = byte_reader_blob(b, &size);
        struct run_chunk *c;

        if (!p || size > CHUNK_BYTES + RECORD_BYTES_MAX)
                return -EBADMSG;
        c = chunk_new(t, size);
        if (!c)
                return -ENOMEM;

        uint64_t *const numbers[] = NUMBERS_OF(c);

        memcpy(c->data, p, size);
        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                *numbers[i] = byte_reader_uleb(b);
        c->sums = run_sums_read(b);
        return (int) run_chunk_bytes(c);
}
