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
#define REDUCED_BIT (2u << _RUN_END_MAX)
#define SLOWEST_RUNS 5u
/* A packed chunk expires as a whole, so it spans only this many steps. */
#define PACKED_STEPS 32u
#define SHIFT_MAX 3u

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

bool run_chunk_is_reduced(const struct run_chunk *c) {
        return c->ends & REDUCED_BIT;
}

void run_stream_remove(struct run_stream *t, struct run_chunk *c) {
        t->n_bytes -= run_chunk_bytes(c);
        list_remove(&c->link);
        mem_free(c);
}

static struct run_chunk *last_chunk(const struct run_stream *t) {
        return list_entry(t->chunks.prev, struct run_chunk, link);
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
        c->size += n;
        memcpy(c->data + c->size - n, p, n);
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

static void summarize(struct run_chunk *c, const struct run_record *r, uint64_t time_ms) {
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
}

int run_stream_add(struct run_stream *t,
                   const struct run_record *r,
                   uint64_t step_ms,
                   uint64_t now_ms) {
        const uint64_t time_ms = step_ms > 0 ? now_ms - now_ms % step_ms : r->ended_ms,
                       before = t->n_bytes;
        struct run_chunk *c = last_chunk(t);

        if (list_is_empty(&t->chunks) || run_chunk_is_reduced(c) ||
            (step_ms > 0 ? c->min_ms != time_ms
                         : c->size >= CHUNK_BYTES ||
                                   (r->stamp - c->first_stamp) >> STAMP_BITS > CHUNK_MS)) {
                c = chunk_new(t, 0);
                if (!c)
                        return -ENOMEM;
                c->first_stamp = r->stamp;
        }
        summarize(c, r, time_ms);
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

/* ---- The slowest runs ---- */

struct slowest {
        struct run_record records[SLOWEST_RUNS + 1]; /* by stamp */
        size_t n;
        uint64_t n_dropped, lost_stamp;
};

static void select_slowest(struct slowest *s, const struct run_chunk *c) {
        struct run_record r = {};
        struct byte_reader b;

        byte_reader_init(&b, c->data, c->size);
        /* I3: only a corrupt record of a run that passed has texts of this size. */
        while (run_chunk_next(c, &b, &r) &&
               r.worker.n + r.id.n + r.origin.n + r.error.n <= RECORD_BYTES_MAX / 2) {
                size_t fastest = 0;

                s->records[s->n++] = r;
                if (s->n <= SLOWEST_RUNS)
                        continue;
                for (size_t i = 1; i < s->n; i++)
                        if (s->records[i].duration_usec < s->records[fastest].duration_usec)
                                fastest = i;
                s->lost_stamp = MAX(s->lost_stamp, s->records[fastest].stamp);
                s->n_dropped++;
                s->n--;
                memmove(s->records + fastest,
                        s->records + fastest + 1,
                        (s->n - fastest) * sizeof(r));
        }
}

int run_stream_thin(struct run_stream *t, uint64_t period_ms, uint64_t *n_dropped) {
        struct run_chunk *c = list_entry(t->chunks.next, struct run_chunk, link), *previous = NULL,
                         *kept;
        struct slowest s = { .lost_stamp = t->lost_stamp };

        for (; run_chunk_is_reduced(c); c = list_entry(c->link.next, struct run_chunk, link))
                previous = c;
        if (previous && (previous->first_stamp >> STAMP_BITS) / period_ms !=
                                (c->first_stamp >> STAMP_BITS) / period_ms)
                previous = NULL;
        if (previous)
                select_slowest(&s, previous);
        select_slowest(&s, c);

        /* Only the last chunk can grow, so the new one is built there and then takes the place of the old ones. */
        kept = chunk_new(t, 0);
        if (!kept)
                return -ENOMEM;
        kept->first_stamp = (previous ?: c)->first_stamp;
        kept->ends = REDUCED_BIT;
        for (size_t i = 0; i < s.n; i++, kept = last_chunk(t)) {
                summarize(kept, s.records + i, s.records[i].ended_ms);
                if (!add_record(t, kept, s.records + i))
                        return -ENOMEM;
        }
        list_remove(&kept->link);
        list_append(&c->link, &kept->link);
        run_stream_remove(t, c);
        if (previous)
                run_stream_remove(t, previous);
        t->lost_stamp = s.lost_stamp;
        *n_dropped += s.n_dropped;
        return 0;
}

/* ---- Purges ---- */

static bool has_purged_texts(const struct run_chunk *c, uint64_t end) {
        struct run_record r = {};
        struct byte_reader b;

        byte_reader_init(&b, c->data, c->size);
        while (c->min_offset < end && run_chunk_next(c, &b, &r))
                if (r.offset < end && r.id.n + r.origin.n + r.error.n > 0)
                        return true;
        return false;
}

/* Copies the records of @from to the end of @t, without the ids, origins and error texts of those
 * below @end. The copy can be larger than the original, because a text that was stored as a
 * reference to a removed one is written in full. */
static int copy_purged(struct run_stream *t, const struct run_chunk *from, uint64_t end) {
        struct run_chunk *c = nullptr;
        struct run_record r = {};
        struct byte_reader b;

        byte_reader_init(&b, from->data, from->size);
        /* I3: stop at a record whose texts are too large, which only a corrupt one has. */
        while (run_chunk_next(from, &b, &r) &&
               r.worker.n + r.id.n + r.origin.n + r.error.n <= RECORD_BYTES_MAX / 8 * 7) {
                if (r.offset < end)
                        r.id = r.origin = r.error = (struct run_text){};
                if (!c || c->size >= CHUNK_BYTES) {
                        const uint64_t first_stamp = c ? r.stamp : from->first_stamp;

                        c = chunk_new(t, 0);
                        if (!c)
                                return -ENOMEM;
                        c->first_stamp = first_stamp;
                        c->ends = from->ends & REDUCED_BIT;
                }
                summarize(c, &r, r.ended_ms);
                if (!add_record(t, c, &r))
                        return -ENOMEM;
                c = last_chunk(t);
        }
        return 0;
}

/* Only the last chunk of a stream can grow. To keep their order, each chunk in turn is therefore
 * moved to the end, or copied there without the purged texts. */
int run_stream_purge(struct run_stream *t, uint64_t end) {
        size_t n = 0;

        LIST_FOREACH(&t->chunks, c, struct run_chunk, link)
                n++;
        for (; n > 0; n--) {
                struct run_chunk *c = list_entry(t->chunks.next, struct run_chunk, link);

                if (!has_purged_texts(c, end)) {
                        list_remove(&c->link);
                        list_append(&t->chunks, &c->link);
                } else if (copy_purged(t, c, end) < 0)
                        return -ENOMEM;
                else
                        run_stream_remove(t, c);
        }
        return 0;
}

/* ---- Packed steps. Each takes about 30 bytes, where a chunk of its own takes over 200. ---- */

bool run_chunk_next_step(const struct run_chunk *c, size_t *position, struct run_step *ret) {
        struct byte_reader b;
        const void *cells;
        size_t size = 0;

        if (!run_chunk_is_reduced(c)) {
                *ret = (struct run_step){ c->min_ms, c->last_stamp >> STAMP_BITS, .sums = c->sums };
                byte_reader_init(&ret->cells, c->data, c->size);
                return (*position)++ == 0;
        }
        byte_reader_init(&b, c->data + *position, c->size - *position);
        ret->is_packed = true;
        ret->start_ms = c->min_ms + byte_reader_uleb(&b) * RUN_SHORT_STEP_MS;
        ret->last_ms = ret->start_ms + run_unfold(byte_reader_uleb(&b));
        ret->shift = byte_reader_u8(&b);
        ret->sums = run_sums_read(&b);
        cells = byte_reader_blob(&b, &size);
        if (b.failed || ret->shift > SHIFT_MAX)
                return false;
        byte_reader_init(&ret->cells, cells, size);
        *position = c->size - byte_reader_left(&b);
        return true;
}

void run_step_add_counts(const struct run_step *step, uint64_t counts[static RUN_BUCKETS]) {
        for (struct byte_reader b = step->cells;
             byte_reader_left(&b) >= (step->is_packed ? 2 : CELL_BYTES);) {
                const unsigned bucket = byte_reader_u8(&b) % RUN_BUCKETS;

                counts[bucket] += step->is_packed ? byte_reader_uleb(&b)
                                                  : le32_load(byte_reader_take(&b, CELL_BYTES - 1));
        }
}

struct packer {
        struct run_stream *stream;
        uint64_t step_ms, now_ms;
        struct run_step step; /* the one that is being gathered, if it has runs */
        uint64_t last_stamp, counts[RUN_BUCKETS];
        bool has_failed;
};

static void packer_flush(struct packer *p) {
        uint8_t bytes[RECORD_BYTES_MAX], cell_bytes[RECORD_BYTES_MAX];
        struct byte_writer w = WRITER_OF(bytes), cells = WRITER_OF(cell_bytes);
        struct run_chunk *c = last_chunk(p->stream);
        const struct run_step *step = &p->step;

        if (step->sums.n_runs == 0)
                return;
        if (list_is_empty(&p->stream->chunks) || c->size >= CHUNK_BYTES ||
            step->start_ms - c->min_ms >= PACKED_STEPS * p->step_ms) {
                c = chunk_new(p->stream, 0);
                if (!c) {
                        p->has_failed = true;
                        return;
                }
                c->ends = REDUCED_BIT;
                c->min_ms = step->start_ms;
                c->min_offset = 0;
        }
        c->last_stamp = MIN(p->last_stamp, ((step->last_ms + 1) << STAMP_BITS) - 1);
        run_sums_add(&c->sums, &step->sums);
        for (unsigned i = 0; i < RUN_BUCKETS; i++)
                if (p->counts[i] > 0) {
                        byte_writer_u8(&cells, (uint8_t) i);
                        byte_writer_uleb(&cells, MIN(p->counts[i], RUN_NUMBER_MAX));
                        p->counts[i] = 0;
                }
        byte_writer_uleb(&w, (step->start_ms - c->min_ms) / RUN_SHORT_STEP_MS);
        byte_writer_uleb(&w, run_fold(step->last_ms - step->start_ms));
        byte_writer_u8(&w, (uint8_t) step->shift);
        run_sums_write(&w, &step->sums);
        byte_writer_blob(&w, cell_bytes, cells.size);
        p->has_failed |= !chunk_append(p->stream, c, bytes, w.size);
        p->step = (struct run_step){};
}

static uint64_t step_start_ms(const struct packer *p, uint64_t time_ms, unsigned shift) {
        const uint64_t length_ms = p->step_ms << shift;

        assert(length_ms > 0);

        return time_ms - time_ms % length_ms;
}

/* A step grows to at most half of its age, and only as far as is needed to merge it with the next one. */
static void packer_add(struct packer *p, const struct run_step *step) {
        const uint64_t age_ms = p->now_ms - MIN(p->now_ms, step->start_ms);
        unsigned shift = MAX(step->shift, p->step.shift);

        while (step_start_ms(p, step->start_ms, shift) != step_start_ms(p, p->step.start_ms, shift))
                if (++shift > SHIFT_MAX || p->step_ms << shift > age_ms / 2) {
                        packer_flush(p);
                        shift = step->shift;
                        break;
                }
        p->step.shift = shift;
        p->step.start_ms = step_start_ms(p, step->start_ms, shift);
        p->step.last_ms = step->last_ms;
        run_sums_add(&p->step.sums, &step->sums);
        run_step_add_counts(step, p->counts);
}

int run_stream_pack(struct run_stream *t, uint64_t step_ms, uint64_t now_ms) {
        struct list old;

        list_init(&old);
        LIST_FOREACH(&t->chunks, c, struct run_chunk, link)
                if (now_ms > 0 || !run_chunk_is_reduced(c)) {
                        list_remove(&c->link);
                        list_append(&old, &c->link);
                }

        struct packer p = { .stream = t, .step_ms = step_ms, .now_ms = now_ms };

        LIST_FOREACH(&old, c, struct run_chunk, link) {
                struct run_step step;

                /* The last step can still get runs. */
                if (now_ms == 0 && c->link.next == &old) {
                        packer_flush(&p);
                        list_remove(&c->link);
                        list_append(&t->chunks, &c->link);
                        break;
                }
                p.last_stamp = c->last_stamp;
                for (size_t at = 0; run_chunk_next_step(c, &at, &step);)
                        packer_add(&p, &step);
                run_stream_remove(t, c);
        }
        packer_flush(&p);
        return p.has_failed ? -ENOMEM : 0;
}
