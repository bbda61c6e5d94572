/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the batches of one partition in the segments of a read, with the help of their indexes.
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
 *  I6  The position stays in the segment of the last batch. A read with that hint holds no earlier segment, so it
 *      could not find batches that a corrupt index has made this run skip.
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
#include "base/alloc.h"
#include "batch/batch.h"
#include "log/read/around.h"
#include "log/read/reader-internal.h"

/* The first read of a run, a read in a stretch with few batches of the partition, the largest. */
#define READ_FIRST_BYTES (64u * 1024u)
#define READ_SPARSE_BYTES (INDEX_DISTANCE_BYTES + 4096u)
#define READ_BYTES_MAX (UINT64_C(4) << 20)
/* Where fewer messages than this are wanted, no more is read ahead than they are likely to take. */
#define READ_FEW 4096u
/* A run in a job ends once it has read this much, if it has found anything. */
#define JOB_BYTES_MAX (UINT64_C(64) << 20)
/* A partition is sparse until its batches span DENSE_BYTES_MIN without a gap of GAP_BYTES. */
#define GAP_BYTES 4096u
#define DENSE_BYTES_MIN 8192u
/* While it is sparse: the first read at a position, and the reads that follow it. */
#define READ_SMALL_FIRST_BYTES 2048u
#define READ_SMALL_BYTES 4096u

/* Of the functions below: what they found contradicts an index that has not been verified. */
#define SUSPICIOUS (-EUCLEAN)

struct walk {
        struct log_read *read;
        struct read_result *result;

        bool may_block;
        bool is_careful;       /* indices are verified whole, the hint is not used */
        unsigned n_unverified; /* what was taken on trust so far */
        uint64_t next_offset;  /* what must come next; INDEX_KEY_TIME: unknown */
        size_t segment_i;
        size_t batch_segment_i; /* of the last batch in the result */
        struct segment_cursor cursor;
        uint64_t stretch_end;
        uint64_t loaded_end;     /* of the last call of load_around() in this segment */
        uint64_t n_bytes_before; /* read with cursors before this one */
        size_t hit_bytes;        /* entries with something for us, of what the cursor read */
        uint64_t batch_end_pos, dense_bytes; /* as in struct log_position */
        bool has_large_entries;
        bool has_points; /* of this segment */
        bool has_more_points;
        struct index_point *points; /* borrows: looked_up or known ones */
        size_t n_points;
        size_t point_i; /* the next one */
        struct index_point *looked_up;

        bool is_damaged; /* something was stepped over since the last good batch of ours */
        size_t damage_segment_i;
        uint64_t damage_pos;
};

/* ---- Points ---- */

/* The index is missing or bad: from the segment itself. It is written too, for the next one; not
 * being able to is no reason not to read. What it leaves out, because it could not be read, may be put
 * back meanwhile (M3 of mend.c), and would be hidden for good: so that is looked at again once it is
 * written. */
static int build_index(struct walk *w, struct held_segment *h) {
        _cleanup_(mem_freep) uint8_t *written = NULL;
        size_t n_written = 0;

        assert(w->may_block); /* I5 */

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

                (void) index_write(w->read->io, h->segment, bytes, n);
                if (!has_gap)
                        return 0;
                mem_free(written);
                written = TAKE_PTR(bytes);
                n_written = n;
        }
}

/* Looks into a closed segment's index. @ret_first, @ret_more as index_file_points(). Return: how
 * many; 0 the partition is not there; -EAGAIN; -ENOMEM. */
static int look_up(struct walk *w,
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

                if (!w->may_block)
                        return -EAGAIN; /* I5 */

                k = index_file_open(
                        w->read->io, h->segment, w->is_careful && !h->is_index_trusted, &f);
                if (k >= 0) {
                        h->has_verified_index |= index_file_is_verified(f);
                        w->n_unverified += !index_file_is_verified(f) && !h->is_index_trusted;
                        k = index_file_last_offset(f, w->read->partition_id, &h->last_offset);
                }
                if (k >= 0)
                        k = index_file_points(f,
                                              w->read->partition_id,
                                              w->read->what,
                                              key,
                                              n_max,
                                              ret,
                                              ret_first,
                                              ret_more);
                if (k >= 0 || k == -ENOMEM || k == -EMFILE || k == -ENFILE)
                        return k;

                k = build_index(w, h);
                if (k < 0)
                        return k;
        }

        h->last_offset = index_builder_last_offset(h->built, w->read->partition_id);
        n = index_builder_points(
                h->built, w->read->partition_id, w->read->what, key, n_max + 1, &built);
        if (n == 0)
                return 0;
        *ret_more = n > n_max;
        n = MIN(n, n_max);
        memcpy(ret, built, n * sizeof(struct index_point));
        (void) index_builder_points(
                h->built, w->read->partition_id, INDEX_KEY_OFFSET, 0, 1, &built);
        *ret_first = built[0];
        return (int) n;
}

/* Finds the points of the segment at hand from @key on. Return: 0; errors as look_up(). */
static int find_points(struct walk *w, uint64_t key) {
        struct held_segment *h = w->read->segments + w->segment_i;
        struct index_point first;
        size_t n_max = POINTS_MAX;
        int n;

        if (w->read->what == INDEX_KEY_OFFSET && !w->is_careful && w->read->limit_offset > key)
                n_max = (size_t) MIN(w->read->limit_offset - key, (uint64_t) POINTS_MAX - 2) + 2;

        w->point_i = 0;
        if (h->is_known) {
                assert(!w->has_points);
                w->points = h->known;
                w->n_points = h->n_known;
                w->has_more_points = h->known_more;
                w->has_points = true;
                return 0;
        }
        if (h->is_probed && !h->has_partition) {
                w->n_points = 0;
                w->has_points = true;
                return 0;
        }

        if (!w->looked_up) {
                w->looked_up = new (struct index_point, POINTS_MAX);
                if (!w->looked_up)
                        return -ENOMEM;
        }
        w->has_more_points = false;
        n = look_up(w, h, key, n_max, w->looked_up, &first, &w->has_more_points);
        if (n < 0)
                return n;
        w->points = w->looked_up;
        w->n_points = (size_t) n;
        w->has_points = true;
        return 0;
}

/* Whether the partition is in a segment, and with which first point. Return: 1; 0 it is not; errors
 * as look_up(). */
static int probe(struct walk *w, struct held_segment *h) {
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
                n = look_up(w, h, w->read->key, 1, &point, &h->first, &more);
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
static int find_segment(struct walk *w, size_t *ret) {
        size_t low = 0, high = w->read->n_segments, found = 0;

        /* What is in memory first: most who come without a hint want the newest. */
        while (high > 0 && w->read->segments[high - 1].is_known) {
                struct held_segment *h = w->read->segments + high - 1;

                if (probe(w, h) > 0 && begins_before(w->read, &h->first)) {
                        *ret = high - 1;
                        return 0;
                }
                high--;
        }

        while (low < high) {
                size_t middle = low + (high - low) / 2, i;
                int k = 0;

                for (i = middle; i < high; i++) {
                        k = probe(w, w->read->segments + i);
                        if (k != 0)
                                break;
                }
                if (k < 0)
                        return k;

                if (k > 0 && begins_before(w->read, &w->read->segments[i].first)) {
                        found = i;
                        low = i + 1;
                } else
                        high = middle;
        }

        *ret = found;
        return 0;
}

/* ---- Slices ---- */

static int add_slice(struct walk *w, const struct entry *e, const struct entry_slice *s) {
        w->batch_segment_i = w->segment_i;
        return read_result_add(w->result,
                               &(struct log_read_slice){
                                       .index = e->index,
                                       .term = e->term,
                                       .base_offset = s->base_offset,
                                       .append_time_ms = e->append_time_ms,
                                       .not_before_ms = s->not_before_ms,
                                       .expires_at_ms = s->expires_at_ms,
                                       .priority = s->priority,
                                       .batch = { w->cursor.buf, s->batch, s->batch_bytes },
                               });
}

static void note_position(struct walk *w, uint64_t pos) {
        const struct segment *s = w->read->segments[w->segment_i].segment;

        if (w->segment_i != w->batch_segment_i)
                return; /* I6 */
        w->read->position = (struct log_position){
                .segment_first_index = s->header.first_index,
                .generation = s->header.generation,
                .pos = pos,
                .offset = w->next_offset,
                .batch_end_pos = w->batch_end_pos,
                .dense_bytes = w->dense_bytes,
                .has_large_entries = w->has_large_entries,
        };
}

static void note_damage(struct walk *w, uint64_t pos, uint64_t index) {
        if (w->is_damaged)
                return;

        w->is_damaged = true;
        w->damage_segment_i = w->segment_i;
        w->damage_pos = pos;
        w->result->bad_index = index;
}

enum take {
        TAKE_GOES_ON,
        TAKE_ENOUGH, /* what is gathered is all for this run */
};

/* A good batch of ours. Return: enum take; SUSPICIOUS; -EBADMSG; -ENOMEM. */
static int take_batch(struct walk *w,
                      const struct entry *e,
                      const struct entry_slice *s,
                      const struct batch_view *view) {
        bool by_offset = w->read->what == INDEX_KEY_OFFSET;
        uint64_t last_offset = s->base_offset + (uint64_t) view->last_offset_delta;
        int k;

        if (by_offset ? last_offset < w->next_offset : e->append_time_ms < (int64_t) w->read->key) {
                w->is_damaged = false; /* I2: what is wanted is behind this */
                return TAKE_GOES_ON;
        }

        if (by_offset && s->base_offset > w->next_offset) {
                if (w->result->n_slices > 0)
                        return TAKE_ENOUGH; /* the next run looks into it */
                if (w->n_unverified > 0)
                        return SUSPICIOUS; /* I3 */
                /* it was not seen itself: it is before this */
                note_damage(w, w->cursor.pos, e->index);
                w->result->next_good_offset = s->base_offset;
                return -EBADMSG; /* I2 */
        }
        w->is_damaged = false;
        if (s->base_offset >= w->read->limit_offset)
                return TAKE_ENOUGH;

        if (w->result->n_slices > 0 &&
            w->result->n_bytes + s->batch_bytes > w->read->max_bytes + LOG_READ_OVER_BYTES)
                return TAKE_ENOUGH;

        k = add_slice(w, e, s);
        if (k < 0)
                return k;
        w->next_offset = last_offset + 1;
        return w->result->n_bytes >= w->read->max_bytes || w->next_offset >= w->read->limit_offset
                       ? TAKE_ENOUGH
                       : TAKE_GOES_ON;
}

/* Return: 1 and the view; 0 its bytes are bad. */
static int verify_batch(const struct entry_slice *s, struct batch_view *ret) {
        return batch_view_init(s->batch, s->batch_bytes, ret) == 0 &&
               (uint64_t) ret->base_offset == s->base_offset && batch_verify(ret) >= 0;
}

/* The distance from the end of the partition's last batch to @pos. */
static uint64_t gap_bytes(const struct walk *w, uint64_t pos) {
        return pos - MIN(pos, w->batch_end_pos);
}

static void note_batch(struct walk *w, uint64_t end_pos, uint64_t n_bytes) {
        const uint64_t gap = gap_bytes(w, end_pos - n_bytes);

        w->dense_bytes = (gap < GAP_BYTES ? w->dense_bytes + gap : 0) + n_bytes;
        w->batch_end_pos = end_pos;
}

/* Looks for our slices in the entry at @pos. Return: as take_batch(). */
static int take_entry(struct walk *w, const struct entry *e, uint64_t pos) {
        bool is_ours = false;
        size_t n_bytes_before = w->result->n_bytes, n_bytes;
        uint64_t end_pos = pos + entry_front_size(e);
        int k;

        for (unsigned i = 0; i < e->n_slices; i++) {
                struct entry_slice *s = e->slices + i;
                struct batch_view view;

                end_pos += s->batch_bytes;
                if (s->partition_id != w->read->partition_id)
                        continue;
                is_ours = true;
                note_batch(w, end_pos, s->batch_bytes);

                if (i + 1 < e->n_slices && s[1].partition_id == s->partition_id &&
                    s[1].base_offset <= w->next_offset)
                        continue; /* it ends before the wanted offset */

                /* As in walk(), half is enough. A response that exceeds its size costs more per byte. */
                if (w->cursor.has_deferred && w->result->n_bytes > w->read->max_bytes / 2 &&
                    w->result->n_bytes + s->batch_bytes > w->read->max_bytes) {
                        if (w->result->n_bytes > n_bytes_before)
                                note_position(w, pos);
                        return TAKE_ENOUGH;
                }

                k = segment_cursor_batch(&w->cursor, end_pos - s->batch_bytes, s);
                if (k < 0 && k != -EBADMSG) {
                        if (w->result->n_bytes > n_bytes_before)
                                note_position(w, pos);
                        return k;
                }
                if (k < 0 || !verify_batch(s, &view)) {
                        note_damage(w, pos, e->index);
                        continue;
                }
                n_bytes = w->result->n_bytes;
                k = take_batch(w, e, s, &view);
                if (k < 0)
                        return k;
                if (k == TAKE_ENOUGH) {
                        /* In the middle of the entry, or behind it. */
                        if (w->result->n_bytes > n_bytes_before)
                                note_position(w,
                                              w->result->n_bytes > n_bytes && i + 1 == e->n_slices
                                                      ? w->cursor.pos
                                                      : pos);
                        return k;
                }
        }

        if (!is_ours)
                return TAKE_GOES_ON;

        w->hit_bytes += (size_t) (w->cursor.pos - pos);
        if (!w->has_points)
                w->stretch_end = w->cursor.pos + INDEX_DISTANCE_BYTES;
        if (w->result->n_slices > 0)
                note_position(w, w->cursor.pos);
        return TAKE_GOES_ON;
}

/* ---- Walking ---- */

static void begin_segment(struct walk *w, size_t i, uint64_t pos) {
        struct held_segment *h = w->read->segments + i;

        w->n_bytes_before += w->cursor.n_bytes_read;
        segment_cursor_done(&w->cursor);
        segment_cursor_init(
                &w->cursor, h->segment, h->end_pos, w->may_block ? 0 : IO_READ_NOWAIT); /* I4, I5 */
        w->cursor.recent = w->read->recent;
        if (pos > SEGMENT_HEADER_BYTES)
                segment_cursor_seek(&w->cursor, pos);

        w->segment_i = i;
        w->stretch_end = pos + INDEX_DISTANCE_BYTES;
        w->hit_bytes = 0;
        w->loaded_end = 0;
        w->batch_end_pos = pos;
        w->has_points = false;
        w->has_more_points = false;
        w->n_points = w->point_i = 0;
}

/* Goes to the next point at or behind the cursor. Return: 1; 0 there is none in this segment;
 * -ENODATA there are more than are at hand, and something is gathered; errors as look_up(). */
static int next_stretch(struct walk *w) {
        struct segment_cursor *c = &w->cursor;
        int k;

        if (!w->has_points) {
                k = find_points(w,
                                w->read->what == INDEX_KEY_OFFSET ? w->next_offset : w->read->key);
                if (k < 0)
                        return k;
        }

        for (;;) {
                for (; w->point_i < w->n_points; w->point_i++) {
                        const struct index_point *p = w->points + w->point_i;

                        if (p->pos < c->pos && p->pos + INDEX_DISTANCE_BYTES <= c->pos)
                                continue;

                        /* At or before the cursor: its batch has been read, but not all that
                         * belongs to it. */
                        if (p->pos > c->pos)
                                segment_cursor_seek(c, p->pos);
                        w->stretch_end = p->pos + INDEX_DISTANCE_BYTES;
                        w->point_i++;
                        return 1;
                }
                if (!w->has_more_points)
                        return 0;
                if (w->result->n_slices > 0)
                        return -ENODATA;
                if (w->read->segments[w->segment_i].is_known || w->read->what == INDEX_KEY_TIME) {
                        /* So many, and all damaged: there is nothing quicker left. */
                        w->has_more_points = false;
                        w->stretch_end = c->end_pos;
                        return 1;
                }

                k = find_points(w, MAX(w->next_offset, w->points[w->n_points - 1].offset + 1));
                if (k < 0)
                        return k;
        }
}

static bool is_sparse(const struct walk *w) {
        return !w->is_careful && !w->is_damaged &&
               (w->dense_bytes < DENSE_BYTES_MIN || gap_bytes(w, w->cursor.pos) >= GAP_BYTES);
}

/* Moves the cursor to the last point at or before the next offset, or ends the stretch if that offset
 * is not in the segment. Return: 0; errors as look_up(). */
static int skip_ahead(struct walk *w) {
        const struct held_segment *h = w->read->segments + w->segment_i;
        struct segment_cursor *c = &w->cursor;

        if (!w->has_points) {
                int k;

                /* An index file needs a job, so first see whether the next batch is adjacent. */
                if (!h->is_known && !w->may_block &&
                    gap_bytes(w, c->pos) < READ_SMALL_FIRST_BYTES / 2)
                        return 0;
                k = find_points(w, w->next_offset);
                if (k < 0)
                        return k;
        }

        if (w->n_points == 0 || w->next_offset > h->last_offset) {
                w->n_unverified++;
                w->stretch_end = c->pos;
                w->point_i = w->n_points;
                w->has_more_points = false;
        }
        for (; w->point_i < w->n_points && w->points[w->point_i].offset <= w->next_offset;
             w->point_i++) {
                const uint64_t pos = w->points[w->point_i].pos;

                if (pos > c->pos) {
                        w->n_unverified++;
                        segment_cursor_seek(c, pos);
                }
                w->stretch_end = MAX(w->stretch_end, pos + INDEX_DISTANCE_BYTES);
        }
        return 0;
}

/* How long a message is likely to be, by those that were found. */
static uint64_t message_bytes(const struct walk *w) {
        const uint64_t n =
                w->result->n_slices > 0 ? w->next_offset - w->result->slices[0].base_offset : 0;

        return n > 0 ? MAX(w->result->n_bytes / n, (uint64_t) 1024) : 1024;
}

/* How much the next read takes: much where most of what was read was ours, and more than a few
 * messages are wanted. */
static size_t read_bytes(const struct walk *w) {
        const struct segment_cursor *c = &w->cursor;
        uint64_t left = w->read->max_bytes > w->result->n_bytes
                                ? w->read->max_bytes - w->result->n_bytes
                                : 0;
        const bool wants_few = w->read->limit_offset > w->next_offset &&
                               w->read->limit_offset - w->next_offset < READ_FEW;

        if (wants_few)
                left = MIN(left, (w->read->limit_offset - w->next_offset) * message_bytes(w));
        left = MIN(left + left / 16 + 4096, READ_BYTES_MAX);
        /* After a long run of the partition's batches, a small first read would only be repeated. */
        if (c->n_bytes_read == 0 &&
            (w->dense_bytes < READ_FIRST_BYTES || wants_few || w->is_careful))
                return w->has_points ? READ_SPARSE_BYTES * 2
                                     : (size_t) MIN(left, (uint64_t) READ_FIRST_BYTES);
        if (w->hit_bytes < c->n_bytes_read / 4)
                return READ_SPARSE_BYTES;
        return (size_t) MAX(left, (uint64_t) READ_SPARSE_BYTES);
}

/* Steps over what is damaged at the cursor. Return: 0; -EAGAIN; others as
 * segment_cursor_resync(). */
static int step_over(struct walk *w) {
        struct segment_cursor *c = &w->cursor;
        uint64_t pos = c->pos;
        int k;

        if (!w->may_block)
                return -EAGAIN;

        note_damage(w, pos, /* index= */ 0);
        k = segment_cursor_resync(c);
        if (k < 0)
                return k;

        /* A point may lead to what the search passed over. */
        if (w->has_points)
                while (w->point_i < w->n_points && w->points[w->point_i].pos <= pos)
                        w->point_i++;
        if (w->has_points && w->point_i < w->n_points && w->points[w->point_i].pos < c->pos)
                segment_cursor_seek(c, w->points[w->point_i].pos);
        return 0;
}

/* Records the cost of the run in the segment of its first batch. The entry at @pos had @n_bytes for it. */
static void note_cost(struct walk *w, uint64_t pos, uint64_t n_bytes) {
        struct segment *s = w->read->segments[w->segment_i].segment;
        struct row_miss *m = &w->read->miss;

        if (!m->segment) {
                *m = (struct row_miss){ .segment = s,
                                        .from_pos = pos,
                                        .commit_index = m->commit_index };
                for (size_t i = w->segment_i; i < w->read->n_segments; i++)
                        m->lag_bytes += w->read->segments[i].end_pos;
                m->lag_bytes -= pos;
        }
        if (m->segment != s)
                return;
        m->to_pos = w->cursor.pos;
        m->useful_bytes += n_bytes;
        m->cost_bytes = w->cursor.n_bytes_read + w->cursor.n_parts_read * CALL_BYTES;
}

/* Loads the blocks for the next READ_BYTES_MAX, because the length of the next entry is not known
 * yet. The last segment is skipped because it may be open, and a small write to it would then dirty
 * a whole huge page. */
static void load_around(struct walk *w) {
        const struct segment_cursor *c = &w->cursor;
        const uint64_t end = MIN(c->pos + READ_BYTES_MAX, c->end_pos);

        if (!w->read->loads_around || !w->may_block || w->segment_i + 1 == w->read->n_segments ||
            end <= w->loaded_end)
                return;
        file_load_around(c->segment->file, c->pos, (size_t) (end - c->pos));
        w->loaded_end = ALIGN_TO(end, HUGE_PAGE_BYTES);
}

/* Walks on to the next entry of a stretch and looks at it. Return: as take_batch(). */
static int walk(struct walk *w) {
        struct segment_cursor *c = &w->cursor;
        const uint64_t from_pos = c->pos, n_before = w->result->n_bytes;
        struct entry e;
        uint64_t pos;
        int k;

        c->is_selective = is_sparse(w);
        c->partition_id = w->read->partition_id;
        c->read_bytes_min = c->is_selective ? READ_SMALL_FIRST_BYTES : 0;
        c->read_bytes = c->is_selective ? READ_SMALL_BYTES : read_bytes(w);
        if (!w->is_careful) /* a short burst is no reason to read far ahead */
                c->read_bytes = (size_t) MIN((uint64_t) c->read_bytes,
                                             MAX(8 * w->dense_bytes, (uint64_t) READ_SMALL_BYTES));
        /* Half of what was asked for is enough where more would cost another read. */
        c->stays = w->result->n_slices > 0 && w->result->n_bytes >= w->read->max_bytes / 2;
        if (w->has_large_entries && !w->is_careful) {
                c->read_bytes = READ_SMALL_BYTES;
                c->stays = false;
        }
        c->may_defer = !w->may_block; /* the disk is faster with one read */
        load_around(w);
        k = segment_cursor_next(c, ENTRY_VERIFY_HEADER, &e, &pos);
        if (k == -EBADMSG) {
                k = step_over(w);
                if (k >= 0)
                        return TAKE_GOES_ON;
        }
        if (k == -ENODATA)
                return TAKE_ENOUGH;
        if (k < 0)
                return k;
        if (k == 0) {
                /* The end of the segment; what was walked up to here needs no index. */
                w->stretch_end = c->pos;
                if (!w->has_points && !w->is_damaged) {
                        w->has_points = true;
                        w->n_points = w->point_i = 0;
                }
                return TAKE_GOES_ON;
        }

        /* Points that lie inside a stretch make it longer. */
        while (w->has_points && w->point_i < w->n_points && w->points[w->point_i].pos <= pos) {
                w->stretch_end = w->points[w->point_i].pos + INDEX_DISTANCE_BYTES;
                w->point_i++;
        }

        if (e.n_slices > 0)
                w->has_large_entries = c->pos - pos >= SEGMENT_CURSOR_LARGE_BYTES;
        k = take_entry(w, &e, pos);
        /* Rows would not save the padding before an entry. */
        if (w->result->n_bytes > n_before)
                note_cost(w,
                          pos,
                          w->result->n_bytes - n_before + (e.n_slices == 1 ? pos - from_pos : 0));
        return k;
}

static uint64_t n_bytes_read(const struct walk *w) {
        return w->n_bytes_before + w->cursor.n_bytes_read;
}

static bool is_in_stretch(const struct walk *w) {
        return w->cursor.pos < w->stretch_end && w->cursor.pos < w->cursor.end_pos;
}

/* One stretch after the other, to the end. Return: 0; errors as take_batch(). */
static int run_stretches(struct walk *w) {
        for (;;) {
                int k = is_in_stretch(w) && is_sparse(w) ? skip_ahead(w) : 0;

                if (k < 0)
                        return k;
                if (is_in_stretch(w))
                        k = walk(w);
                else {
                        k = next_stretch(w);
                        if (k == -ENODATA)
                                return 0;
                        if (k < 0)
                                return k;
                        if (k == 0 && w->segment_i + 1 == w->read->n_segments)
                                return 0;
                        if (k == 0) {
                                begin_segment(w, w->segment_i + 1, SEGMENT_HEADER_BYTES);
                                if (w->may_block || w->read->segments[w->segment_i].is_known)
                                        /* Consult the index before walking the new segment. */
                                        w->stretch_end = SEGMENT_HEADER_BYTES;
                        } else if (w->result->n_slices > 0)
                                note_position(w, w->cursor.pos);
                        k = TAKE_GOES_ON;
                }
                if (k < 0)
                        return k;
                if (k == TAKE_ENOUGH)
                        return 0;

                if (!w->may_block && n_bytes_read(w) > STEP_BYTES_MAX + w->read->max_bytes)
                        return -EAGAIN;
                if (w->result->n_slices > 0 && n_bytes_read(w) > JOB_BYTES_MAX)
                        return 0;
        }
}

/* Which index is damaged, where the walk does not know because it began behind the start of the
 * segment. */
static int find_damaged_index(struct walk *w) {
        const struct held_segment *h = w->read->segments + w->damage_segment_i;
        _cleanup_(segment_cursor_done) struct segment_cursor c = {};
        struct entry e;
        uint64_t pos;
        int k;

        segment_cursor_init(&c, h->segment, h->end_pos, /* read_flags= */ 0);
        c.read_bytes = SEGMENT_CURSOR_READ_BYTES_MAX;
        while (c.pos < w->damage_pos) {
                k = segment_cursor_next(&c, ENTRY_VERIFY_HEADER, &e, &pos);
                if (k == 0)
                        break;
                if (k == -EBADMSG && c.pos >= w->damage_pos)
                        break;
                if (k == -EBADMSG)
                        k = segment_cursor_resync(&c);
                if (k < 0)
                        return k;
        }

        w->result->bad_index = c.next_index;
        return 0;
}

static int run_once(struct walk *w) {
        size_t i;
        int k;

        read_result_done(w->result);
        w->n_unverified = 0;
        w->read->miss.segment = NULL;
        w->n_bytes_before = w->cursor.n_bytes_read = 0;
        w->is_damaged = false;
        w->dense_bytes = 0;
        w->next_offset = w->read->what == INDEX_KEY_OFFSET ? w->read->key : 0;
        if (w->read->n_segments == 0)
                return 0;

        if (w->read->hint.pos > 0 && !w->is_careful) {
                w->n_unverified++;
                begin_segment(w, 0, w->read->hint.pos);
                w->batch_end_pos = w->read->hint.batch_end_pos;
                w->dense_bytes = w->read->hint.dense_bytes;
                w->has_large_entries = w->read->hint.has_large_entries;
        } else {
                k = find_segment(w, &i);
                if (k < 0)
                        return k;
                begin_segment(w, i, SEGMENT_HEADER_BYTES);
                /* Consult the index before walking the new segment. */
                w->stretch_end = SEGMENT_HEADER_BYTES;
        }

        k = run_stretches(w);
        if (k == -EAGAIN || k == SUSPICIOUS)
                if (w->result->n_slices > 0)
                        k = 0; /* the next run meets it again */
        if (k < 0 && k != -EBADMSG)
                return k;

        if (w->result->n_slices > 0)
                return read_result_finish(w->result);
        if (w->n_unverified > 0)
                return SUSPICIOUS; /* I3: there was to be something, and whole */
        if (k == 0 && !w->is_damaged)
                return 0;
        if (w->result->bad_index == 0) {
                k = find_damaged_index(w);
                if (k < 0)
                        return k;
        }
        return -EBADMSG;
}

int log_read_walk(struct log_read *r, bool may_block) {
        struct walk w = {
                .read = r,
                .result = &r->result,
                .may_block = may_block,
                .is_careful = r->what == INDEX_KEY_TIME,
        };
        int k;

        k = run_once(&w);
        if (k == SUSPICIOUS && !may_block)
                k = -EAGAIN;
        if (k == SUSPICIOUS) {
                w.is_careful = true;
                for (size_t i = 0; i < r->n_segments; i++)
                        r->segments[i].is_probed = false;
                k = run_once(&w);
                assert(k != SUSPICIOUS);
        }

        r->result.n_bytes_read = n_bytes_read(&w);
        segment_cursor_done(&w.cursor);
        mem_free(w.looked_up);
        return k;
}
