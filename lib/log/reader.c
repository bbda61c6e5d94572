/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches: the batches of one partition. Not here: walking entries (cursor.c), searching an index
 * (index.c), reading all entries (scan.c).
 *
 *  I1  Slices ascend by offset, each has its last offset at or behind the offset that was wanted
 *      next, and its batch's checksum is right.
 *  I2  A slice is given out only if it follows what was wanted without a gap in offsets: a gap is
 *      damage, also where the damage itself was not seen (an index that was made at a start leaves
 *      out what was bad then).
 *      What retention takes is no gap: nobody asks for it, a partition's first offset has risen.
 *      The store (store-read.c) returns an empty batch for each range that the cleaner has removed.
 *  I3  Where offsets leave a gap, every index that was consulted has been verified whole before it
 *      is called damage.
 *  I4  Positions at or behind the end that a segment had when the fetch was made are never read.
 *  I5  Without leave to block, nothing is opened, and all reads are IO_READ_NOWAIT.
 *
 * A run walks "stretches" of a segment: a stretch begins at a point, at the hint, or at the
 * segment's start, and is INDEX_DISTANCE_BYTES longer than the position of the last point in it.
 * (Where the points are not known yet: than the end of the last batch found. That is further, so
 * nothing is missed, and large batches that follow each other need no index.) At its end the next
 * point is looked up.
 *
 * A partition is "sparse" until its batches have lain close together for a while. A run then reads
 * little at a time, and leaves a stretch as soon as the index shows that the next offset is elsewhere.
 * This relies on an index that may be wrong, so a careful run does neither (I3).
 */
#include "log/reader.h"

#include "base/alloc.h"
#include "batch/filler.h"
#include "base/map.h"
#include "batch/batch.h"
#include "log/reader-internal.h"
#include "log/shard-log-internal.h"
#include "log/store/store.h"

/* Of one look into an index. As many batches, or this many times INDEX_DISTANCE_BYTES, come from
 * it. */
#define POINTS_MAX 256u
/* The first read of a run, a read in a stretch with few batches of the partition, the largest. */
#define READ_FIRST_BYTES (64u * 1024u)
#define READ_SPARSE_BYTES (INDEX_DISTANCE_BYTES + 4096u)
#define READ_BYTES_MAX (UINT64_C(4) << 20)
/* Where fewer messages than this are wanted, no more is read ahead than they are likely to take. */
#define READ_FEW 4096u
/* A run ends once it has read so much: on the loop, because a step must be short; in a job, if it
 * has something. */
#define STEP_BYTES_MAX (UINT64_C(4) << 20)
#define JOB_BYTES_MAX (UINT64_C(64) << 20)
/* A partition is sparse until its batches span DENSE_BYTES_MIN without a gap of GAP_BYTES. */
#define GAP_BYTES 4096u
#define DENSE_BYTES_MIN 8192u
/* While it is sparse: the first read at a position, and the reads that follow it. */
#define READ_SMALL_FIRST_BYTES 2048u
#define READ_SMALL_BYTES 4096u
#define GATHER_BYTES_MIN (32u * 1024u)
/* A system call costs about as much as reading this many more bytes. */
#define CALL_BYTES 4096u
/* A search by time usually comes with one for each other partition, and they share the check of an index. */
#define INDEX_TRUSTED_USEC USEC_PER_SEC

/* Of the functions below: what they found contradicts an index that has not been verified. */
#define SUSPICIOUS (-EUCLEAN)

/* Whether a partition whose first point this is begins before what is looked for. */
static bool begins_before(const struct log_read *r, const struct index_point *p) {
        return r->what == INDEX_KEY_OFFSET ? p->offset <= r->key
                                           : p->append_time_ms < (int64_t) r->key;
}

/* ---- Made on the loop ---- */

static struct held_segment *hold(struct log_read *r, struct segment *s) {
        struct held_segment *h = r->segments + r->n_segments++;

        *h = (struct held_segment){
                .segment = segment_ref(s),
                .end_pos = s->end_pos,
                .is_index_trusted =
                        r->what == INDEX_KEY_TIME && r->begun_usec < s->index_trusted_usec,
        };
        return h;
}

static int hold_points(const struct log_read *r,
                       struct held_segment *h,
                       const struct index_point *points,
                       size_t n) {
        /* A read with a plan needs the points only if it meets corruption. */
        const size_t n_max = r->plan.n > 0 ? 2 : POINTS_MAX;

        h->known_more = n > n_max;
        h->n_known = (uint32_t) MIN(n, n_max);
        if (h->n_known > 0) {
                h->known = mem_dup(points, h->n_known * sizeof(struct index_point));
                if (!h->known)
                        return -ENOMEM;
        }
        h->is_known = true;
        return 0;
}

/* Copies the points of what has no index file yet: the open segment, and those whose file is being
 * written. */
static int hold_known(struct log_read *r, struct shard_log *l, struct held_segment *h) {
        const struct index_point *points = NULL;
        size_t n;

        if (h->segment == l->segments[l->n_segments - 1] && !h->segment->is_closed) {
                n = index_builder_points(
                        l->builder, r->partition_id, r->what, r->key, POINTS_MAX + 1, &points);
                h->last_offset = index_builder_last_offset(l->builder, r->partition_id);
                return hold_points(r, h, points, n);
        }

        LIST_FOREACH(&l->index_jobs, j, struct index_job, link)
                if (j->segment == h->segment) {
                        n = index_builder_points(j->builder,
                                                 r->partition_id,
                                                 r->what,
                                                 r->key,
                                                 POINTS_MAX + 1,
                                                 &points);
                        h->last_offset = index_builder_last_offset(j->builder, r->partition_id);
                        return hold_points(r, h, points, n);
                }

        return 0;
}

static bool hint_fits(const struct log_position *hint, const struct segment *s, uint64_t offset) {
        return hint->segment_first_index == s->header.first_index &&
               hint->generation == s->header.generation && hint->offset == offset &&
               hint->pos >= SEGMENT_HEADER_BYTES && hint->pos <= s->end_pos && hint->pos % 8 == 0;
}

/* Which segments may be needed: from the hint's on; the newest, where its points show that the key
 * lies there; else all. Return: the first of them. */
static size_t
first_needed(struct log_read *r, const struct shard_log *l, const struct log_position *hint) {
        const struct index_point *first;

        for (size_t i = l->n_segments; r->planned_segment && i > 0; i--)
                if (l->segments[i - 1] == r->planned_segment)
                        return i - 1;
        for (size_t i = l->n_segments; hint && i > 0; i--)
                if (hint_fits(hint, l->segments[i - 1], r->key)) {
                        r->hint = *hint;
                        return i - 1;
                }

        if (l->n_segments > 0 && !l->segments[l->n_segments - 1]->is_closed &&
            index_builder_points(l->builder, r->partition_id, INDEX_KEY_OFFSET, 0, 1, &first) > 0 &&
            begins_before(r, first))
                return l->n_segments - 1;
        return 0;
}

/* About how far before the end of the log the read begins. */
static uint64_t lag_bytes(const struct log_read *r) {
        const struct held_segment *first = r->segments;
        uint64_t n = 0;

        for (size_t i = 0; i < r->n_segments; i++)
                n += r->segments[i].end_pos;
        if (r->plan.n > 0)
                return n - r->plan.places->pos;
        return n - (r->hint.pos == 0 && first->n_known > 0 ? first->known[0].pos : r->hint.pos);
}

static void plan_from_cache(struct log_read *r, struct shard_log *l) {
        struct segment *s;

        r->rows = l->config.rows;
        r->miss.commit_index = l->commit_index;
        if (r->what == INDEX_KEY_TIME)
                r->plan.offset = row_cache_find_time(l, r->partition_id, (int64_t) r->key);
        s = row_cache_plan(l, r->partition_id, &r->plan);
        r->planned_segment = s ? segment_ref(s) : NULL;
        r->limit_offset = r->plan.limit_offset;
}

static int hold_segments(struct log_read *r, struct shard_log *l, const struct log_position *hint) {
        size_t from;
        int k;

        plan_from_cache(r, l);
        from = first_needed(r, l, hint);
        r->segments = new0(struct held_segment, MAX(l->n_segments - from, (size_t) 1));
        if (!r->segments)
                return -ENOMEM;

        for (size_t i = from; i < l->n_segments; i++) {
                k = hold_known(r, l, hold(r, l->segments[i]));
                if (k < 0)
                        return k;
        }
        log_buffers_note_read(&l->buffers, lag_bytes(r));
        r->recent = log_buffer_view_new(&l->buffers);
        return 0;
}

static struct store_query query_of(const struct log_read *r) {
        return (struct store_query){
                .partition_id = r->partition_id,
                .what = r->what == INDEX_KEY_OFFSET ? PACK_KEY_OFFSET : PACK_KEY_APPEND_TIME,
                .key = r->key,
                .limit_offset = r->limit_offset,
                .max_bytes = r->max_bytes,
        };
}

static int log_read_new(struct shard_log *l,
                        uint64_t partition_id,
                        enum index_key what,
                        uint64_t key,
                        uint64_t limit_offset,
                        size_t max_bytes,
                        const struct log_position *hint,
                        struct log_read **ret) {
        _cleanup_(log_read_freep) struct log_read *r = NULL;
        struct store_query query;
        int k;

        r = new0(struct log_read, 1);
        if (!r)
                return -ENOMEM;
        r->io = l->io;
        r->partition_id = partition_id;
        r->what = what;
        r->key = key;
        r->limit_offset = limit_offset;
        r->max_bytes = max_bytes;
        r->begun_usec = io_now(l->io);
        r->plan = (struct read_plan){ .offset = key,
                                      .limit_offset = limit_offset,
                                      .max_bytes = max_bytes };

        if (what == INDEX_KEY_OFFSET
                    ? key < store_next_offset(l->store, partition_id)
                    : l->store->n_packs > 0 && (int64_t) key <= l->store->last_time_ms)
                r->store = store_ref(l->store);
        query = query_of(r);
        if (store_query_is_evicted(l->store, &query) &&
            (what != INDEX_KEY_OFFSET || key < limit_offset))
                r->cold_result = -EREMOTE;

        k = r->store && what == INDEX_KEY_OFFSET ? 0 : hold_segments(r, l, hint);
        if (k < 0)
                return k;

        *ret = TAKE_PTR(r);
        return 0;
}

int shard_log_read(struct shard_log *l,
                   uint64_t partition_id,
                   uint64_t offset,
                   uint64_t limit_offset,
                   size_t max_bytes,
                   const struct log_position *hint,
                   struct log_read **ret) {
        assert(l);
        assert(ret);

        return log_read_new(
                l, partition_id, INDEX_KEY_OFFSET, offset, limit_offset, max_bytes, hint, ret);
}

int shard_log_find_time(struct shard_log *l,
                        uint64_t partition_id,
                        int64_t time_ms,
                        uint64_t limit_offset,
                        struct log_read **ret) {
        assert(l);
        assert(ret);

        return log_read_new(l,
                            partition_id,
                            INDEX_KEY_TIME,
                            (uint64_t) time_ms,
                            limit_offset,
                            /* max_bytes= */ 1,
                            NULL,
                            ret);
}

struct log_read *log_read_of_slice(const struct log_read_slice *slice,
                                   const struct log_position *position) {
        struct log_read *r = new0(struct log_read, 1);

        if (!r)
                return NULL;
        r->slices = mem_dup(slice, sizeof(*slice));
        if (!r->slices)
                return mem_free(r);
        r->slices->batch = slice_ref(slice->batch);
        r->n_slices = r->n_slices_allocated = 1;
        r->n_held_bytes = slice->batch.size;
        r->position = *position;
        return r;
}

static void drop_slices(struct log_read *r) {
        for (size_t i = 0; i < r->n_slices; i++)
                slice_done(&r->slices[i].batch);
        r->n_slices = r->n_settled = 0;
        r->gather = buf_unref(r->gather);
        r->n_gather_bytes = r->n_gathered_bytes = r->n_held_bytes = 0;
        r->window = NULL;
}

bool log_read_report(struct log_read *r) {
        struct row_miss miss = r->miss;

        if (!r->rows || !miss.segment)
                return false;
        r->miss.segment = NULL;
        miss.recent = &r->recent;
        return row_cache_note_miss(r->rows, &miss);
}

struct log_read *log_read_free(struct log_read *r) {
        if (!r)
                return NULL;

        segment_cursor_done(&r->cursor);
        drop_slices(r);
        (void) log_read_report(r);
        read_plan_clear(&r->plan);
        segment_unref(r->planned_segment);
        for (size_t i = 0; i < r->n_segments; i++) {
                if (r->segments[i].has_verified_index)
                        r->segments[i].segment->index_trusted_usec =
                                usec_add(r->begun_usec, INDEX_TRUSTED_USEC);
                segment_unref(r->segments[i].segment);
                mem_free(r->segments[i].known);
                index_builder_free(r->segments[i].built);
        }
        log_buffer_view_free(r->recent);
        store_result_done(&r->stored);
        store_unref(r->store);
        mem_free(r->segments);
        mem_free(r->slices);
        mem_free(r->looked_up);
        return mem_free(r);
}

/* ---- Points ---- */

/* The index is missing or bad: from the segment itself. It is written too, for the next one; not
 * being able to is no reason not to read. What it leaves out, because it could not be read, may be put
 * back meanwhile (M3 of mend.c), and would be hidden for good: so that is looked at again once it is
 * written. */
static int build_index(struct log_read *r, struct held_segment *h) {
        _cleanup_(mem_freep) uint8_t *written = NULL;
        size_t n_written = 0;

        assert(r->may_block); /* I5 */

        for (;;) {
                _cleanup_(mem_freep) uint8_t *bytes = NULL;
                bool has_gap;
                size_t n;
                int k;

                h->built = index_builder_free(h->built);
                k = index_build(h->segment, &h->built);
                if (k < 0)
                        return k;
                has_gap = k > 0;
                k = index_builder_encode(h->built, h->segment, &bytes, &n);
                if (k < 0)
                        return k;
                if (written && n == n_written && memcmp(bytes, written, n) == 0)
                        return 0;

                (void) index_write(r->io, h->segment, bytes, n);
                if (!has_gap)
                        return 0;
                mem_free(written);
                written = TAKE_PTR(bytes);
                n_written = n;
        }
}

/* Looks into a closed segment's index. @ret_first, @ret_more as index_file_points(). Return: how
 * many; 0 the partition is not there; -EAGAIN; -ENOMEM. */
static int look_up(struct log_read *r,
                   struct held_segment *h,
                   uint64_t key,
                   size_t n_max,
                   struct index_point *ret,
                   struct index_point *ret_first,
                   bool *ret_more) {
        const struct index_point *built = NULL;
        size_t n;
        int k;

        if (!h->built) {
                _cleanup_(index_file_closep) struct index_file *f = NULL;

                if (!r->may_block)
                        return -EAGAIN; /* I5 */

                k = index_file_open(r->io, h->segment, r->is_careful && !h->is_index_trusted, &f);
                if (k >= 0) {
                        h->has_verified_index |= index_file_is_verified(f);
                        r->n_unverified += !index_file_is_verified(f) && !h->is_index_trusted;
                        k = index_file_last_offset(f, r->partition_id, &h->last_offset);
                }
                if (k >= 0)
                        k = index_file_points(
                                f, r->partition_id, r->what, key, n_max, ret, ret_first, ret_more);
                if (k >= 0 || k == -ENOMEM || k == -EMFILE || k == -ENFILE)
                        return k;

                k = build_index(r, h);
                if (k < 0)
                        return k;
        }

        h->last_offset = index_builder_last_offset(h->built, r->partition_id);
        n = index_builder_points(h->built, r->partition_id, r->what, key, n_max + 1, &built);
        if (n == 0)
                return 0;
        *ret_more = n > n_max;
        n = MIN(n, n_max);
        memcpy(ret, built, n * sizeof(struct index_point));
        (void) index_builder_points(h->built, r->partition_id, INDEX_KEY_OFFSET, 0, 1, &built);
        *ret_first = built[0];
        return (int) n;
}

/* Finds the points of the segment at hand from @key on. Return: 0; errors as look_up(). */
static int find_points(struct log_read *r, uint64_t key) {
        struct held_segment *h = r->segments + r->segment_i;
        struct index_point first;
        size_t n_max = POINTS_MAX;
        int n;

        if (r->what == INDEX_KEY_OFFSET && !r->is_careful && r->limit_offset > key)
                n_max = (size_t) MIN(r->limit_offset - key, (uint64_t) POINTS_MAX - 2) + 2;

        r->point_i = 0;
        if (h->is_known) {
                assert(!r->has_points);
                r->points = h->known;
                r->n_points = h->n_known;
                r->has_more_points = h->known_more;
                r->has_points = true;
                return 0;
        }
        if (h->is_probed && !h->has_partition) {
                r->n_points = 0;
                r->has_points = true;
                return 0;
        }

        if (!r->looked_up) {
                r->looked_up = new (struct index_point, POINTS_MAX);
                if (!r->looked_up)
                        return -ENOMEM;
        }
        r->has_more_points = false;
        n = look_up(r, h, key, n_max, r->looked_up, &first, &r->has_more_points);
        if (n < 0)
                return n;
        r->points = r->looked_up;
        r->n_points = (size_t) n;
        r->has_points = true;
        return 0;
}

/* Whether the partition is in a segment, and with which first point. Return: 1; 0 it is not; errors
 * as look_up(). */
static int probe(struct log_read *r, struct held_segment *h) {
        struct index_point point;
        bool more;
        int n;

        if (h->is_known) {
                h->has_partition = h->n_known > 0;
                if (h->has_partition)
                        h->first = h->known[0]; /* nothing before it is of interest */
                return h->has_partition;
        }

        if (!h->is_probed) {
                n = look_up(r, h, r->key, 1, &point, &h->first, &more);
                if (n < 0)
                        return n;
                h->is_probed = true;
                h->has_partition = n > 0;
        }
        return h->has_partition;
}

/* The last segment in which the partition begins before the key, else the first one: what is looked
 * for lies there, or is the first that follows. By halves; a segment without the partition says
 * nothing, then the next one is asked. */
static int find_segment(struct log_read *r, size_t *ret) {
        size_t low = 0, high = r->n_segments, found = 0;

        /* What is in memory first: most who come without a hint want the newest. */
        while (high > 0 && r->segments[high - 1].is_known) {
                struct held_segment *h = r->segments + high - 1;

                if (probe(r, h) > 0 && begins_before(r, &h->first)) {
                        *ret = high - 1;
                        return 0;
                }
                high--;
        }

        while (low < high) {
                size_t middle = low + (high - low) / 2, i;
                int k = 0;

                for (i = middle; i < high; i++) {
                        k = probe(r, r->segments + i);
                        if (k != 0)
                                break;
                }
                if (k < 0)
                        return k;

                if (k > 0 && begins_before(r, &r->segments[i].first)) {
                        found = i;
                        low = i + 1;
                } else
                        high = middle;
        }

        *ret = found;
        return 0;
}

/* ---- Slices ---- */

/* The window is left: where little of it is shared, the batches move into memory of their own, so
 * that small batches far apart do not hold all that lies between them. Return: 0; -ENOMEM. */
static int settle(struct log_read *r) {
        size_t n_bytes = 0;

        if (!r->window)
                return 0;

        for (size_t i = r->n_settled; i < r->n_slices; i++)
                n_bytes += r->slices[i].batch.size;

        if (n_bytes >= r->window->capacity / 2) {
                r->n_held_bytes += r->window->capacity;
                r->n_settled = r->n_slices;
                r->window = NULL;
                return 0;
        }

        if (!r->gather || n_bytes > r->gather->capacity - r->n_gather_bytes) {
                struct buf *b = buf_new(MAX(n_bytes, GATHER_BYTES_MIN));

                if (!b)
                        return -ENOMEM;
                buf_unref(r->gather);
                r->gather = b;
                r->n_gather_bytes = 0;
                r->n_held_bytes += b->capacity;
        }
        for (; r->n_settled < r->n_slices; r->n_settled++) {
                struct slice *s = &r->slices[r->n_settled].batch;
                uint8_t *to = r->gather->data + r->n_gather_bytes;
                size_t n = s->size;

                memcpy(to, s->data, n);
                slice_done(s);
                *s = slice_of(r->gather, to, n);
                r->n_gather_bytes += n;
        }
        r->window = NULL;
        return 0;
}

static int add_slice(struct log_read *r, const struct entry *e, const struct entry_slice *s) {
        int k;

        if (r->window != r->cursor.buf) {
                k = settle(r);
                if (k < 0)
                        return k;
        }
        if (!grow(r->slices, r->n_slices_allocated, r->n_slices + 1))
                return -ENOMEM;

        r->window = r->cursor.buf;
        r->slices[r->n_slices++] = (struct log_read_slice){
                .index = e->index,
                .term = e->term,
                .base_offset = s->base_offset,
                .append_time_ms = e->append_time_ms,
                .not_before_ms = s->not_before_ms,
                .expires_at_ms = s->expires_at_ms,
                .priority = s->priority,
                .batch = slice_of(r->cursor.buf, s->batch, s->batch_bytes),
        };
        r->n_gathered_bytes += s->batch_bytes;
        return 0;
}

static void note_position(struct log_read *r, uint64_t pos) {
        const struct segment *s = r->segments[r->segment_i].segment;

        r->position = (struct log_position){
                .segment_first_index = s->header.first_index,
                .generation = s->header.generation,
                .pos = pos,
                .offset = r->next_offset,
                .batch_end_pos = r->batch_end_pos,
                .dense_bytes = r->dense_bytes,
                .has_large_entries = r->has_large_entries,
        };
}

static void note_damage(struct log_read *r, uint64_t pos, uint64_t index) {
        if (r->is_damaged)
                return;

        r->is_damaged = true;
        r->damage_segment_i = r->segment_i;
        r->damage_pos = pos;
        r->damage_index = index;
}

enum take {
        TAKE_GOES_ON,
        TAKE_ENOUGH, /* what is gathered is all for this run */
};

/* A good batch of ours. Return: enum take; SUSPICIOUS; -EBADMSG; -ENOMEM. */
static int take_batch(struct log_read *r,
                      const struct entry *e,
                      const struct entry_slice *s,
                      const struct batch_view *view) {
        bool by_offset = r->what == INDEX_KEY_OFFSET;
        uint64_t last_offset = s->base_offset + (uint64_t) view->last_offset_delta;
        int k;

        if (by_offset ? last_offset < r->next_offset : e->append_time_ms < (int64_t) r->key) {
                r->is_damaged = false; /* I2: what is wanted is behind this */
                return TAKE_GOES_ON;
        }

        if (by_offset && s->base_offset > r->next_offset) {
                if (r->n_slices > 0)
                        return TAKE_ENOUGH; /* the next run looks into it */
                if (r->n_unverified > 0)
                        return SUSPICIOUS; /* I3 */
                /* it was not seen itself: it is before this */
                note_damage(r, r->cursor.pos, e->index);
                r->next_good_offset = s->base_offset;
                return -EBADMSG; /* I2 */
        }
        r->is_damaged = false;
        if (s->base_offset >= r->limit_offset)
                return TAKE_ENOUGH;

        if (r->n_slices > 0 &&
            r->n_gathered_bytes + s->batch_bytes > r->max_bytes + LOG_READ_OVER_BYTES)
                return TAKE_ENOUGH;

        k = add_slice(r, e, s);
        if (k < 0)
                return k;
        r->next_offset = last_offset + 1;
        return r->n_gathered_bytes >= r->max_bytes || r->next_offset >= r->limit_offset
                       ? TAKE_ENOUGH
                       : TAKE_GOES_ON;
}

/* Return: 1 and the view; 0 its bytes are bad. */
static int verify_batch(const struct entry_slice *s, struct batch_view *ret) {
        return batch_view_init(s->batch, s->batch_bytes, ret) == 0 &&
               (uint64_t) ret->base_offset == s->base_offset && batch_verify(ret) >= 0;
}

/* The distance from the end of the partition's last batch to @pos. */
static uint64_t gap_bytes(const struct log_read *r, uint64_t pos) {
        return pos - MIN(pos, r->batch_end_pos);
}

static void note_batch(struct log_read *r, uint64_t end_pos, uint64_t n_bytes) {
        const uint64_t gap = gap_bytes(r, end_pos - n_bytes);

        r->dense_bytes = (gap < GAP_BYTES ? r->dense_bytes + gap : 0) + n_bytes;
        r->batch_end_pos = end_pos;
}

/* Looks for our slices in the entry at @pos. Return: as take_batch(). */
static int take_entry(struct log_read *r, const struct entry *e, uint64_t pos) {
        bool is_ours = false;
        size_t n_slices_before = r->n_slices, n_slices;
        uint64_t end_pos = pos + entry_front_size(e);
        int k;

        for (unsigned i = 0; i < e->n_slices; i++) {
                struct entry_slice *s = e->slices + i;
                struct batch_view view;

                end_pos += s->batch_bytes;
                if (s->partition_id != r->partition_id)
                        continue;
                is_ours = true;
                note_batch(r, end_pos, s->batch_bytes);

                if (i + 1 < e->n_slices && s[1].partition_id == s->partition_id &&
                    s[1].base_offset <= r->next_offset)
                        continue; /* it ends before the wanted offset */

                /* As in walk(), half is enough. A response that exceeds its size costs more per byte. */
                if (r->cursor.has_deferred && r->n_gathered_bytes > r->max_bytes / 2 &&
                    r->n_gathered_bytes + s->batch_bytes > r->max_bytes) {
                        if (r->n_slices > n_slices_before)
                                note_position(r, pos);
                        return TAKE_ENOUGH;
                }

                k = segment_cursor_batch(&r->cursor, end_pos - s->batch_bytes, s);
                if (k < 0 && k != -EBADMSG) {
                        if (r->n_slices > n_slices_before)
                                note_position(r, pos);
                        return k;
                }
                if (k < 0 || !verify_batch(s, &view)) {
                        note_damage(r, pos, e->index);
                        continue;
                }
                n_slices = r->n_slices;
                k = take_batch(r, e, s, &view);
                if (k < 0)
                        return k;
                if (k == TAKE_ENOUGH) {
                        /* In the middle of the entry, or behind it. */
                        if (r->n_slices > n_slices_before)
                                note_position(r,
                                              r->n_slices > n_slices && i + 1 == e->n_slices
                                                      ? r->cursor.pos
                                                      : pos);
                        return k;
                }
        }

        if (!is_ours)
                return TAKE_GOES_ON;

        r->hit_bytes += (size_t) (r->cursor.pos - pos);
        if (!r->has_points)
                r->stretch_end = r->cursor.pos + INDEX_DISTANCE_BYTES;
        if (r->n_slices > 0)
                note_position(r, r->cursor.pos);
        return TAKE_GOES_ON;
}

/* ---- Walking ---- */

static void begin_segment(struct log_read *r, size_t i, uint64_t pos) {
        struct held_segment *h = r->segments + i;

        r->n_bytes_before += r->cursor.n_bytes_read;
        segment_cursor_done(&r->cursor);
        segment_cursor_init(
                &r->cursor, h->segment, h->end_pos, r->may_block ? 0 : IO_READ_NOWAIT); /* I4, I5 */
        r->cursor.recent = r->recent;
        if (pos > SEGMENT_HEADER_BYTES)
                segment_cursor_seek(&r->cursor, pos);

        r->segment_i = i;
        r->stretch_end = pos + INDEX_DISTANCE_BYTES;
        r->hit_bytes = 0;
        r->batch_end_pos = pos;
        r->has_points = false;
        r->has_more_points = false;
        r->n_points = r->point_i = 0;
}

/* Goes to the next point at or behind the cursor. Return: 1; 0 there is none in this segment;
 * -ENODATA there are more than are at hand, and something is gathered; errors as look_up(). */
static int next_stretch(struct log_read *r) {
        struct segment_cursor *c = &r->cursor;
        int k;

        if (!r->has_points) {
                k = find_points(r, r->what == INDEX_KEY_OFFSET ? r->next_offset : r->key);
                if (k < 0)
                        return k;
        }

        for (;;) {
                for (; r->point_i < r->n_points; r->point_i++) {
                        const struct index_point *p = r->points + r->point_i;

                        if (p->pos < c->pos && p->pos + INDEX_DISTANCE_BYTES <= c->pos)
                                continue;

                        /* At or before the cursor: its batch has been read, but not all that
                         * belongs to it. */
                        if (p->pos > c->pos)
                                segment_cursor_seek(c, p->pos);
                        r->stretch_end = p->pos + INDEX_DISTANCE_BYTES;
                        r->point_i++;
                        return 1;
                }
                if (!r->has_more_points)
                        return 0;
                if (r->n_slices > 0)
                        return -ENODATA;
                if (r->segments[r->segment_i].is_known || r->what == INDEX_KEY_TIME) {
                        /* So many, and all damaged: there is nothing quicker left. */
                        r->has_more_points = false;
                        r->stretch_end = c->end_pos;
                        return 1;
                }

                k = find_points(r, MAX(r->next_offset, r->points[r->n_points - 1].offset + 1));
                if (k < 0)
                        return k;
        }
}

static bool is_sparse(const struct log_read *r) {
        return !r->is_careful && !r->is_damaged &&
               (r->dense_bytes < DENSE_BYTES_MIN || gap_bytes(r, r->cursor.pos) >= GAP_BYTES);
}

/* Moves the cursor to the last point at or before the next offset, or ends the stretch if that offset
 * is not in the segment. Return: 0; errors as look_up(). */
static int skip_ahead(struct log_read *r) {
        const struct held_segment *h = r->segments + r->segment_i;
        struct segment_cursor *c = &r->cursor;

        if (!r->has_points) {
                int k;

                /* An index file needs a job, so first see whether the next batch is adjacent. */
                if (!h->is_known && !r->may_block &&
                    gap_bytes(r, c->pos) < READ_SMALL_FIRST_BYTES / 2)
                        return 0;
                k = find_points(r, r->next_offset);
                if (k < 0)
                        return k;
        }

        if (r->n_points == 0 || r->next_offset > h->last_offset) {
                r->n_unverified++;
                r->stretch_end = c->pos;
                r->point_i = r->n_points;
                r->has_more_points = false;
        }
        for (; r->point_i < r->n_points && r->points[r->point_i].offset <= r->next_offset;
             r->point_i++) {
                const uint64_t pos = r->points[r->point_i].pos;

                if (pos > c->pos) {
                        r->n_unverified++;
                        segment_cursor_seek(c, pos);
                }
                r->stretch_end = MAX(r->stretch_end, pos + INDEX_DISTANCE_BYTES);
        }
        return 0;
}

/* How long a message is likely to be, by those that were found. */
static uint64_t message_bytes(const struct log_read *r) {
        const uint64_t n = r->n_slices > 0 ? r->next_offset - r->slices[0].base_offset : 0;

        return n > 0 ? MAX(r->n_gathered_bytes / n, (uint64_t) 1024) : 1024;
}

/* How much the next read takes: much where most of what was read was ours, and more than a few
 * messages are wanted. */
static size_t read_bytes(const struct log_read *r) {
        const struct segment_cursor *c = &r->cursor;
        uint64_t left = r->max_bytes > r->n_gathered_bytes ? r->max_bytes - r->n_gathered_bytes : 0;
        const bool wants_few =
                r->limit_offset > r->next_offset && r->limit_offset - r->next_offset < READ_FEW;

        if (wants_few)
                left = MIN(left, (r->limit_offset - r->next_offset) * message_bytes(r));
        left = MIN(left + left / 16 + 4096, READ_BYTES_MAX);
        /* After a long run of the partition's batches, a small first read would only be repeated. */
        if (c->n_bytes_read == 0 &&
            (r->dense_bytes < READ_FIRST_BYTES || wants_few || r->is_careful))
                return r->has_points ? READ_SPARSE_BYTES * 2
                                     : (size_t) MIN(left, (uint64_t) READ_FIRST_BYTES);
        if (r->hit_bytes < c->n_bytes_read / 4)
                return READ_SPARSE_BYTES;
        return (size_t) MAX(left, (uint64_t) READ_SPARSE_BYTES);
}

/* Steps over what is damaged at the cursor. Return: 0; -EAGAIN; others as
 * segment_cursor_resync(). */
static int step_over(struct log_read *r) {
        struct segment_cursor *c = &r->cursor;
        uint64_t pos = c->pos;
        int k;

        if (!r->may_block)
                return -EAGAIN;

        note_damage(r, pos, /* index= */ 0);
        k = segment_cursor_resync(c);
        if (k < 0)
                return k;

        /* A point may lead to what the search passed over. */
        if (r->has_points)
                while (r->point_i < r->n_points && r->points[r->point_i].pos <= pos)
                        r->point_i++;
        if (r->has_points && r->point_i < r->n_points && r->points[r->point_i].pos < c->pos)
                segment_cursor_seek(c, r->points[r->point_i].pos);
        return 0;
}

/* Records the cost of the run in the segment of its first batch. The entry at @pos had @n_bytes for it. */
static void note_cost(struct log_read *r, uint64_t pos, uint64_t n_bytes) {
        struct segment *s = r->segments[r->segment_i].segment;
        struct row_miss *m = &r->miss;

        if (!m->segment) {
                *m = (struct row_miss){ .segment = s,
                                        .from_pos = pos,
                                        .commit_index = m->commit_index };
                for (size_t i = r->segment_i; i < r->n_segments; i++)
                        m->lag_bytes += r->segments[i].end_pos;
                m->lag_bytes -= pos;
        }
        if (m->segment != s)
                return;
        m->to_pos = r->cursor.pos;
        m->useful_bytes += n_bytes;
        m->cost_bytes = r->cursor.n_bytes_read + r->cursor.n_parts_read * CALL_BYTES;
}

/* Walks on to the next entry of a stretch and looks at it. Return: as take_batch(). */
static int walk(struct log_read *r) {
        struct segment_cursor *c = &r->cursor;
        const uint64_t from_pos = c->pos, n_before = r->n_gathered_bytes;
        struct entry e;
        uint64_t pos;
        int k;

        c->is_selective = is_sparse(r);
        c->partition_id = r->partition_id;
        c->read_bytes_min = c->is_selective ? READ_SMALL_FIRST_BYTES : 0;
        c->read_bytes = c->is_selective ? READ_SMALL_BYTES : read_bytes(r);
        if (!r->is_careful) /* a short burst is no reason to read far ahead */
                c->read_bytes = (size_t) MIN((uint64_t) c->read_bytes,
                                             MAX(8 * r->dense_bytes, (uint64_t) READ_SMALL_BYTES));
        /* Half of what was asked for is enough where more would cost another read. */
        c->stays = r->n_slices > 0 && r->n_gathered_bytes >= r->max_bytes / 2;
        if (r->has_large_entries && !r->is_careful) {
                c->read_bytes = READ_SMALL_BYTES;
                c->stays = false;
        }
        c->may_defer = !r->may_block; /* the disk is faster with one read */
        k = segment_cursor_next(c, ENTRY_VERIFY_HEADER, &e, &pos);
        if (k == -EBADMSG) {
                k = step_over(r);
                if (k >= 0)
                        return TAKE_GOES_ON;
        }
        if (k == -ENODATA)
                return TAKE_ENOUGH;
        if (k < 0)
                return k;
        if (k == 0) {
                /* The end of the segment; what was walked up to here needs no index. */
                r->stretch_end = c->pos;
                if (!r->has_points && !r->is_damaged) {
                        r->has_points = true;
                        r->n_points = r->point_i = 0;
                }
                return TAKE_GOES_ON;
        }

        /* Points that lie inside a stretch make it longer. */
        while (r->has_points && r->point_i < r->n_points && r->points[r->point_i].pos <= pos) {
                r->stretch_end = r->points[r->point_i].pos + INDEX_DISTANCE_BYTES;
                r->point_i++;
        }

        if (e.n_slices > 0)
                r->has_large_entries = c->pos - pos >= SEGMENT_CURSOR_LARGE_BYTES;
        k = take_entry(r, &e, pos);
        /* Rows would not save the padding before an entry. */
        if (r->n_gathered_bytes > n_before)
                note_cost(r,
                          pos,
                          r->n_gathered_bytes - n_before + (e.n_slices == 1 ? pos - from_pos : 0));
        return k;
}

static uint64_t n_bytes_read(const struct log_read *r) {
        return r->n_bytes_before + r->cursor.n_bytes_read;
}

static bool is_in_stretch(const struct log_read *r) {
        return r->cursor.pos < r->stretch_end && r->cursor.pos < r->cursor.end_pos;
}

/* One stretch after the other, to the end. Return: 0; errors as take_batch(). */
static int run_stretches(struct log_read *r) {
        for (;;) {
                int k = is_in_stretch(r) && is_sparse(r) ? skip_ahead(r) : 0;

                if (k < 0)
                        return k;
                if (is_in_stretch(r))
                        k = walk(r);
                else {
                        k = next_stretch(r);
                        if (k == -ENODATA)
                                return 0;
                        if (k < 0)
                                return k;
                        if (k == 0 && r->segment_i + 1 == r->n_segments)
                                return 0;
                        if (k == 0) {
                                begin_segment(r, r->segment_i + 1, SEGMENT_HEADER_BYTES);
                                if (r->may_block || r->segments[r->segment_i].is_known)
                                        r->stretch_end = SEGMENT_HEADER_BYTES; /* points first */
                                if (r->n_slices > 0)
                                        note_position(r, SEGMENT_HEADER_BYTES);
                        } else if (r->n_slices > 0)
                                note_position(r, r->cursor.pos);
                        k = TAKE_GOES_ON;
                }
                if (k < 0)
                        return k;
                if (k == TAKE_ENOUGH)
                        return 0;

                if (!r->may_block && n_bytes_read(r) > STEP_BYTES_MAX + r->max_bytes)
                        return -EAGAIN;
                if (r->n_slices > 0 && n_bytes_read(r) > JOB_BYTES_MAX)
                        return 0;
        }
}

/* Which index is damaged, where the walk does not know because it began behind the start of the
 * segment. */
static int find_damaged_index(struct log_read *r) {
        const struct held_segment *h = r->segments + r->damage_segment_i;
        _cleanup_(segment_cursor_done) struct segment_cursor c = {};
        struct entry e;
        uint64_t pos;
        int k;

        segment_cursor_init(&c, h->segment, h->end_pos, /* read_flags= */ 0);
        c.read_bytes = SEGMENT_CURSOR_READ_BYTES_MAX;
        while (c.pos < r->damage_pos) {
                k = segment_cursor_next(&c, ENTRY_VERIFY_HEADER, &e, &pos);
                if (k == 0)
                        break;
                if (k == -EBADMSG && c.pos >= r->damage_pos)
                        break;
                if (k == -EBADMSG)
                        k = segment_cursor_resync(&c);
                if (k < 0)
                        return k;
        }

        r->damage_index = c.next_index;
        return 0;
}

static int run_once(struct log_read *r) {
        size_t i;
        int k;

        drop_slices(r);
        r->n_unverified = 0;
        r->miss.segment = NULL;
        r->n_bytes_before = r->cursor.n_bytes_read = 0;
        r->is_damaged = false;
        r->dense_bytes = 0;
        r->next_good_offset = 0;
        r->next_offset = r->what == INDEX_KEY_OFFSET ? r->key : 0;
        if (r->n_segments == 0)
                return 0;

        if (r->hint.pos > 0 && !r->is_careful) {
                r->n_unverified++;
                begin_segment(r, 0, r->hint.pos);
                r->batch_end_pos = r->hint.batch_end_pos;
                r->dense_bytes = r->hint.dense_bytes;
                r->has_large_entries = r->hint.has_large_entries;
        } else {
                k = find_segment(r, &i);
                if (k < 0)
                        return k;
                begin_segment(r, i, SEGMENT_HEADER_BYTES);
                r->stretch_end = SEGMENT_HEADER_BYTES; /* points first */
        }

        k = run_stretches(r);
        if (k == -EAGAIN || k == SUSPICIOUS)
                if (r->n_slices > 0)
                        k = 0; /* the next run meets it again */
        if (k < 0 && k != -EBADMSG)
                return k;

        if (r->n_slices > 0)
                return settle(r) < 0 ? -ENOMEM : 1;
        if (r->n_unverified > 0)
                return SUSPICIOUS; /* I3: there was to be something, and whole */
        if (k == 0 && !r->is_damaged)
                return 0;
        if (r->damage_index == 0) {
                k = find_damaged_index(r);
                if (k < 0)
                        return k;
        }
        return -EBADMSG;
}

static int note_stored(struct log_read *r, int k) {
        if (k > 0)
                r->position.offset = store_result_next_offset(&r->stored);
        if (k == -EBADMSG) {
                r->damage_index = r->stored.bad_pack ? r->stored.bad_pack->info.first_index : 0;
                r->next_good_offset = r->stored.next_good_offset;
        }
        return k;
}

int log_read_gather(struct log_read *r, struct read_plan **plans, size_t n, bool may_block) {
        struct gather_source source = {
                .file = r->planned_segment->file,
                .read_flags = may_block ? 0 : IO_READ_NOWAIT, /* I5 */
                .recent = r->recent,
                .segment = r->planned_segment->header.first_index,
        };
        const int k = gather(&source, plans, n);

        r->n_planned_bytes_read = source.n_bytes_read;
        return k;
}

/* Return: 1; 0 there is no plan, or it has failed; -EAGAIN; -ENOMEM. */
static int run_plan(struct log_read *r, bool may_block) {
        struct read_plan *plan = &r->plan;

        if (plan->n == 0 || plan->buf)
                return plan->n > 0;
        if (!may_block && plan->n * CALL_BYTES > STEP_BYTES_MAX)
                return -EAGAIN;
        return log_read_gather(r, &plan, 1, may_block) ?: plan->n > 0;
}

int log_read_run_store(struct log_read *r, struct pack_cursor *cursor) {
        struct store_query q = query_of(r);

        q.skips_evicted = true; /* cold_result is 0 */
        q.cursor = cursor;
        return note_stored(r, store_read(r->io, r->store, &q, &r->stored));
}

int log_read_fill(struct log_read *r,
                  int (*fill)(void *userdata,
                              const struct store_query *q,
                              struct store_result *result),
                  void *userdata) {
        const struct store_query q = query_of(r);

        if (r->cold_result == -EREMOTE)
                r->cold_result = note_stored(r, fill(userdata, &q, &r->stored));
        return r->cold_result;
}

int log_read_cold_result(const struct log_read *r) {
        return r->cold_result;
}

int log_read_run(struct log_read *r, bool may_block) {
        int k;

        assert(r);

        if (r->what == INDEX_KEY_OFFSET && r->key >= r->limit_offset)
                return 0;
        if (r->cold_result != 0)
                return r->cold_result;

        k = !r->store ? 0 : may_block ? log_read_run_store(r, /* cursor= */ NULL) : -EAGAIN;
        if (k == 0)
                k = run_plan(r, may_block);
        if (k != 0)
                return k;

        r->may_block = may_block;
        r->is_careful = r->what == INDEX_KEY_TIME;
        k = run_once(r);
        if (k == SUSPICIOUS && !may_block)
                k = -EAGAIN;
        if (k == SUSPICIOUS) {
                r->is_careful = true;
                for (size_t i = 0; i < r->n_segments; i++)
                        r->segments[i].is_probed = false;
                k = run_once(r);
                assert(k != SUSPICIOUS);
        }

        /* What was read ahead and is not shared is of no use to anybody. */
        segment_cursor_done(&r->cursor);
        return k;
}

static struct log_read_slice *slices_of(const struct log_read *r) {
        return r->stored.n_slices > 0 ? r->stored.slices : r->plan.buf ? r->plan.slices : r->slices;
}

const struct log_read_slice *log_read_slices(const struct log_read *r, size_t *ret_n) {
        assert(r);
        assert(ret_n);

        *ret_n = r->stored.n_slices > 0 ? r->stored.n_slices
                 : r->plan.buf          ? r->plan.n
                                        : r->n_slices;
        return slices_of(r);
}

int log_read_hide(struct log_read *r, size_t i) {
        struct log_read_slice *slice = slices_of(r) + i;
        _cleanup_(buf_unrefp) struct buf *b = buf_new(BATCH_HEADER_BYTES);
        struct batch_view v;

        if (!b)
                return -ENOMEM;
        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return -EBADMSG;
        filler_make(b->data, MIN((uint64_t) v.last_offset_delta + 1, FILLER_MESSAGES_MAX));
        batch_assign(b->data, v.base_offset, v.leader_epoch);
        slice_done(&slice->batch);
        slice->batch = slice_of(b, b->data, BATCH_HEADER_BYTES);
        slice->is_hidden = true;
        return 0;
}

void log_read_position(const struct log_read *r, struct log_position *ret) {
        assert(r);
        assert(r->n_slices > 0 || r->stored.n_slices > 0 || r->plan.buf);
        assert(ret);

        *ret = r->plan.buf ? (struct log_position){ .offset = r->plan.next_offset } : r->position;
}

void log_read_replace(struct log_read *r, size_t i, struct slice batch) {
        struct log_read_slice *slice = slices_of(r) + i;

        slice_done(&slice->batch);
        slice->batch = batch;
        r->n_held_bytes += batch.size;
}

void log_read_damage(const struct log_read *r,
                     uint64_t *ret_index,
                     uint64_t *ret_next_good_offset) {
        assert(r);
        assert(ret_index);
        assert(ret_next_good_offset);

        *ret_index = r->damage_index;
        *ret_next_good_offset = r->next_good_offset;
}

struct pack *log_read_bad_pack(const struct log_read *r) {
        return r->stored.bad_pack;
}

usec_t log_read_begun_usec(const struct log_read *r) {
        assert(r);

        return r->begun_usec;
}

size_t log_read_bytes(const struct log_read *r) {
        assert(r);

        return r->n_held_bytes + r->stored.n_held_bytes + read_plan_memory(&r->plan) +
               (r->n_slices_allocated + r->stored.n_slices_allocated) *
                       sizeof(struct log_read_slice);
}

uint64_t log_read_bytes_read(const struct log_read *r) {
        assert(r);

        return n_bytes_read(r) + r->stored.n_bytes_read + r->n_planned_bytes_read;
}
