/* SPDX-License-Identifier: Apache-2.0 */
/* Prepares a read, and chooses among its sources. */
#include "log/read/reader.h"

#include "base/alloc.h"
#include "batch/batch.h"
#include "batch/filler.h"
#include "log/read/around.h"
#include "log/read/reader-internal.h"
#include "log/shard-log-internal.h"

/* A search by time usually comes with one for each other partition, and they share the check of an index. */
#define INDEX_TRUSTED_USEC USEC_PER_SEC

/* ---- Preparing ---- */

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

/* Copies the points of a segment that is open, or whose index file is still being written. */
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

/* Returns the number of the first segment that the read may need. */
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
                                      .max_bytes = max_bytes,
                                      .result = &r->result };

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
        if (read_result_add(&r->result, slice) < 0 || read_result_finish(&r->result) < 0)
                return log_read_free(r);
        r->position = *position;
        return r;
}

void log_read_accept_runs(struct log_read *r) {
        r->result.run_limit_bytes = r->max_bytes;
}

void log_read_load_around(struct log_read *r) {
        r->loads_around = true;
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

        read_result_done(&r->result);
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
        store_unref(r->store);
        mem_free(r->segments);
        return mem_free(r);
}

/* ---- Running ---- */

bool log_read_gather(struct log_read *r, struct read_plan **plans, size_t n, bool may_block) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct gather g = { .read_flags = may_block ? 0 : IO_READ_NOWAIT };

        if (r->planned_segment) {
                g.file = r->planned_segment->file;
                g.recent = r->recent;
                g.segment = r->planned_segment->header.first_index;
        } else if (io_open(r->io, r->planned_pack->data_path, IO_OPEN_READ, &file) >= 0)
                g.file = file;

        for (size_t i = 0; !g.file && i < n; i++)
                read_plan_clear(plans[i]);
        return !g.file || read_plans_run(&g, plans, n);
}

/* Return: 1; 0 there is no plan, or it has failed; -EAGAIN. */
static int run_plan(struct log_read *r, bool may_block) {
        struct read_plan *plan = &r->plan;

        if (plan->n == 0)
                return 0;
        if ((!may_block && plan->n * CALL_BYTES > STEP_BYTES_MAX) ||
            !log_read_gather(r, &plan, 1, may_block))
                return -EAGAIN;
        return r->result.n_slices > 0;
}

int log_read_run_store(struct log_read *r, struct pack_cursor *cursor) {
        struct store_query q = query_of(r);

        q.skips_evicted = true; /* cold_result is 0 */
        q.cursor = cursor;
        q.loads_around = r->loads_around;
        return store_read(r->io, r->store, &q, &r->result);
}

int log_read_fill(struct log_read *r,
                  int (*fill)(void *userdata,
                              const struct store_query *q,
                              struct read_result *result),
                  void *userdata) {
        const struct store_query q = query_of(r);

        if (r->cold_result == -EREMOTE)
                r->cold_result = fill(userdata, &q, &r->result);
        return r->cold_result;
}

int log_read_cold_result(const struct log_read *r) {
        return r->cold_result;
}

int log_read_run(struct log_read *r, bool may_block) {
        int k = 0;

        assert(r);

        if (r->what == INDEX_KEY_OFFSET && r->key >= r->limit_offset)
                return 0;
        if (r->cold_result != 0)
                return r->cold_result;

        r->position = (struct log_position){};
        if (r->store)
                k = may_block ? log_read_run_store(r, /* cursor= */ NULL) : -EAGAIN;
        return k ?: run_plan(r, may_block) ?: log_read_walk(r, may_block);
}

/* ---- The result ---- */

const struct log_read_slice *log_read_slices(const struct log_read *r, size_t *ret_n) {
        *ret_n = r->result.n_slices;
        return r->result.slices;
}

int log_read_hide(struct log_read *r, size_t i) {
        struct log_read_slice *slice = r->result.slices + i;
        _cleanup_(buf_unrefp) struct buf *b = buf_new(BATCH_HEADER_BYTES);
        struct batch_view v;

        if (!b)
                return -ENOMEM;
        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return -EBADMSG;
        filler_make(b->data, MIN((uint64_t) v.last_offset_delta + 1, FILLER_MESSAGES_MAX));
        batch_assign(b->data, v.base_offset, v.leader_epoch);
        log_read_replace(r, i, slice_of(b, b->data, BATCH_HEADER_BYTES));
        slice->is_hidden = true;
        return 0;
}

void log_read_position(const struct log_read *r, struct log_position *ret) {
        assert(r->result.n_slices > 0);

        *ret = r->position;
        ret->offset = ret->offset ?: r->result.next_offset;
}

void log_read_replace(struct log_read *r, size_t i, struct slice batch) {
        read_result_replace(&r->result, i, batch);
}

void log_read_damage(const struct log_read *r,
                     uint64_t *ret_index,
                     uint64_t *ret_next_good_offset) {
        *ret_index =
                r->result.bad_pack ? r->result.bad_pack->info.first_index : r->result.bad_index;
        *ret_next_good_offset = r->result.next_good_offset;
}

struct pack *log_read_bad_pack(const struct log_read *r) {
        return r->result.bad_pack;
}

usec_t log_read_begun_usec(const struct log_read *r) {
        return r->begun_usec;
}

size_t log_read_bytes(const struct log_read *r) {
        return r->result.n_held_bytes + read_plan_memory(&r->plan) +
               r->result.n_slices_allocated * sizeof(struct log_read_slice);
}

uint64_t log_read_bytes_read(const struct log_read *r) {
        return r->result.n_bytes_read;
}
