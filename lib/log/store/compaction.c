/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/compaction.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/map.h"
#include "batch/filter.h"
#include "log/store/key-map.h"

#define AHEAD_BYTES ((size_t) 256 << 10)
/* A task that only reads ends after this many steps, so that the cleaner's other tasks get their turn. */
#define STEPS_PER_TASK 32u
/* A rewrite leaves this much of the disk for the manifest and the log. */
#define SPARE_BYTES (UINT64_C(1) << 20)
/* A batch may grow when it is compressed again, but must still fit into a response. */
#define GROWN_BYTES_MAX ((size_t) 16 << 20)

struct aborted {
        uint64_t partition_id;
        int64_t producer_id;
        uint64_t first, end;
};

/* One partition's share of the pass. */
struct part {
        struct store_partition before;
        uint64_t end;           /* the keys from before.compacted_offset up to here are mapped */
        uint64_t tombstone_end; /* I2 */
        struct key_scope keys;  /* values are relative to before.compacted_offset */
        bool has_aborted;       /* above before.compacted_offset */
};

enum phase {
        PHASE_MAP,
        PHASE_SEARCH, /* for the next pack in which something can be removed */
        PHASE_REWRITE,
        PHASE_DONE,
};

struct compaction {
        struct io *io;
        struct compaction_order order;
        struct codec_context *codecs;
        struct key_map map;
        struct part *parts;
        size_t n_parts, n_parts_allocated;
        struct aborted *aborted; /* sorted when the first task begins */
        size_t n_aborted, n_aborted_allocated;
        bool is_sorted;
        bool has_met_corruption;

        enum phase phase;
        size_t n_mapped;      /* parts */
        uint64_t offset;      /* where reading continues, in that part or in the extent below */
        uint64_t swept_index; /* the packs that end at or before this entry are done */
        /* I5: the finished packs of the stretch that follows swept_index. */
        uint64_t done_ids[2 * PACK_SLOTS];
        size_t n_done;
        uint64_t pack_id;  /* of the pack that is being searched or is to be rewritten */
        size_t n_searched; /* extents of that pack */

        /* The current task. */
        const struct store *store;
        const struct store_rules *rules;
        size_t at; /* the position of that pack */
        unsigned n_steps, n_rewrites;
        uint64_t rewritten_bytes;
        bool is_yielding; /* it has used up its steps, or the next pack has to wait for space */
        bool has_checked_space;
        struct store_rewrite *rewrite;
        struct compaction_sums sums;

        /* The current batch. */
        struct part *part;
        bool may_drop_tombstones;
        struct compaction_sums found;
};

int compaction_new(struct io *io, const struct compaction_order *order, struct compaction **ret) {
        _cleanup_(compaction_freep) struct compaction *c = new0(struct compaction, 1);

        if (!c)
                return -ENOMEM;

        c->io = io;
        c->order = *order;
        c->map = (struct key_map){ .max_bytes = order->map_bytes, .seed = io_random_u64(io) };
        c->codecs = codec_context_new();
        if (!c->codecs)
                return -ENOMEM;

        *ret = TAKE_PTR(c);
        return 0;
}

struct compaction *compaction_free(struct compaction *c) {
        if (!c)
                return NULL;

        store_rewrite_free(c->rewrite);
        codec_context_free(c->codecs);
        key_map_done(&c->map);
        mem_free(c->parts);
        mem_free(c->aborted);
        return mem_free(c);
}

int compaction_add(struct compaction *c,
                   const struct store *s,
                   uint64_t partition_id,
                   uint64_t horizon,
                   uint64_t tombstone_horizon) {
        const struct store_partition *found = store_partition(s, partition_id);
        const struct store_partition p =
                found ? *found : (struct store_partition){ .id = partition_id };

        assert(c->n_parts == 0 || c->parts[c->n_parts - 1].before.id < partition_id);

        if (!grow(c->parts, c->n_parts_allocated, c->n_parts + 1))
                return -ENOMEM;

        c->parts[c->n_parts++] = (struct part){
                .before = p,
                .end = MAX(horizon, p.compacted_offset),
                .tombstone_end = MIN(tombstone_horizon, p.compacted_offset),
        };
        return 0;
}

int compaction_add_aborted(struct compaction *c,
                           int64_t producer_id,
                           uint64_t first,
                           uint64_t end) {
        struct part *p = c->parts + c->n_parts - 1;

        if (end <= p->before.compacted_offset || first >= p->end) /* I4 */
                return 0;
        if (!grow(c->aborted, c->n_aborted_allocated, c->n_aborted + 1))
                return -ENOMEM;

        c->aborted[c->n_aborted++] = (struct aborted){ p->before.id, producer_id, first, end };
        p->has_aborted = true;
        return 0;
}

/* Ranges that overlap are equal. */
static int aborted_compare(const void *left, const void *right) {
        const struct aborted *a = left, *b = right;

        return CMP(a->partition_id, b->partition_id)
                       ?: CMP(a->producer_id, b->producer_id)
                                  ?: (a->first >= b->end) - (b->first >= a->end);
}

static bool
is_aborted(const struct compaction *c, const struct part *p, const struct batch_view *v) {
        const uint64_t offset = (uint64_t) v->base_offset;
        const struct aborted key = { p->before.id, v->producer_id, offset, offset + 1 };

        return p->has_aborted && batch_is_transactional(v) && !batch_is_control(v) &&
               bsearch(&key, c->aborted, c->n_aborted, sizeof(key), aborted_compare);
}

/* Whether the pass drops a batch of the current part without looking at its records (I4). */
static bool drops_batch(const struct compaction *c, const struct batch_view *v) {
        if (v->n_records == 0)
                return (uint64_t) batch_next_offset(v) <= c->part->tombstone_end;
        if (!batch_is_transactional(v))
                return false; /* such a control batch holds a job: see batch/envelope.h */
        return batch_is_control(v) ? (uint64_t) v->base_offset < c->part->tombstone_end
                                   : is_aborted(c, c->part, v);
}

static int part_compare(const void *key, const void *part) {
        return CMP(*(const uint64_t *) key, ((const struct part *) part)->before.id);
}

/* Returns the part if the pass may remove something between these offsets of the partition, or NULL. */
static struct part *
part_for(const struct compaction *c, uint64_t partition_id, uint64_t first, uint64_t end) {
        struct part *p = bsearch(&partition_id, c->parts, c->n_parts, sizeof(*p), part_compare);

        if (p && p->keys.end > p->keys.begin && first < p->end)
                return p;
        if (p && p->has_aborted && first < p->end && end > p->before.compacted_offset)
                return p;
        return p && MAX(first, p->before.tombstone_offset) < MIN(end, p->tombstone_end) ? p : NULL;
}

/* ---- Reading ---- */

/* Return: 1 and the row's batch; 0 it has no live message; -EBADMSG; -ENOMEM, -EMFILE, …. */
static int read_batch(const struct compaction *c,
                      struct pack_cursor *cursor,
                      const struct pack_row *row,
                      struct batch_view *ret) {
        const bool is_lost = row->n_bytes == 0 && cursor->extent->n_lost > 0;
        const uint8_t *batch;
        int r;

        /* A lost range that was mapped before can come back only from a replica that may be mixed in. */
        if (!store_rules_keep(c->rules, row) ||
            (is_lost && (c->order.skips_lost || c->phase != PHASE_MAP)))
                return 0;

        r = pack_cursor_batch(cursor, row, &batch);
        if (r >= 0)
                r = batch_view_init(batch, row->n_bytes, ret);
        return r < 0 ? r : 1;
}

/* Calls @visit for the rows of an extent from c->offset on, which it advances, until a step's bytes are
 * read. Return: 1 the extent is done; 0 the step is; anything but 0 that @visit returns; an error. */
static int visit_rows(struct compaction *c,
                      const struct pack *pack,
                      const struct pack_extent *e,
                      int (*visit)(struct compaction *c,
                                   struct pack_cursor *cursor,
                                   const struct pack_row *row),
                      uint64_t *io_bytes) {
        _cleanup_(pack_cursor_done) struct pack_cursor cursor = { .io = c->io,
                                                                  .pack = pack,
                                                                  .ahead_bytes = AHEAD_BYTES };
        const uint64_t n_before = *io_bytes;
        struct pack_row row;
        int r;

        r = pack_cursor_seek(&cursor, e, PACK_KEY_OFFSET, c->offset);
        while (r >= 0 && (r = pack_cursor_next(&cursor, &row)) > 0) {
                if (row.next_offset <= c->offset)
                        continue;
                r = visit(c, &cursor, &row);
                c->offset = row.next_offset;
                *io_bytes = n_before + cursor.n_bytes_read;
                if (r != 0 || *io_bytes >= STORE_STEP_BYTES)
                        return r;
        }
        if (r < 0)
                return r;

        c->offset = MAX(c->offset, e->next_offset);
        return 1;
}

/* ---- Mapping ---- */

static int map_batch(struct compaction *c, struct part *p, const struct batch_view *v) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        const uint64_t first = p->before.compacted_offset;
        struct record record;
        int r;

        r = batch_iterator_init_checked(&it, v, c->codecs);
        c->sums.n_undecodable += r == -EBADMSG; /* I3 */
        if (r < 0)
                return r == -EBADMSG ? 0 : r;

        key_map_prefetch(&c->map, &p->keys, &it);
        while (batch_iterator_next(&it, &record) > 0 && (uint64_t) record.offset < p->end) {
                const uint64_t offset = (uint64_t) record.offset;

                if (offset < first || !record.key || (!record.value && BUG(SKIP_TOMBSTONE)))
                        continue;
                if (offset - first > UINT32_MAX) {
                        p->end = offset;
                        break;
                }
                r = key_map_put(&c->map,
                                &p->keys,
                                record.key,
                                record.key_size,
                                (uint32_t) (offset - first));
                if (r == -ENOBUFS)
                        p->end = offset;
                else if (r < 0)
                        return r;
        }
        return 0;
}

static int map_row(struct compaction *c, struct pack_cursor *cursor, const struct pack_row *row) {
        struct part *p = c->parts + c->n_mapped;
        struct batch_view v;
        int r = 0;

        if (row->base_offset < p->end && row->expires_at_ms == 0) /* I3 */
                r = read_batch(c, cursor, row, &v);
        if (r == -EBADMSG) {
                c->has_met_corruption = true;
                p->end = MAX(row->base_offset, p->before.compacted_offset);
                return 1;
        }
        if (r > 0 && !batch_is_control(&v) && (!is_aborted(c, p, &v) || BUG(ABORTED_SUPERSEDES)))
                r = map_batch(c, p, &v);
        return r < 0 ? r : row->next_offset >= p->end;
}

static int map_step(struct compaction *c, uint64_t *io_bytes) {
        while (c->n_mapped < c->n_parts) {
                const struct part *p = c->parts + c->n_mapped;
                size_t i;
                int r;

                if (*io_bytes >= STORE_STEP_BYTES)
                        return 0;

                c->offset = MAX(c->offset, p->before.compacted_offset);
                i = store_find(c->store, p->before.id, c->offset);
                if (c->offset >= p->end || i == c->store->n_packs) {
                        c->offset = 0;
                        if (++c->n_mapped < c->n_parts)
                                c->parts[c->n_mapped].keys = key_map_scope(&c->map);
                        continue;
                }

                r = visit_rows(c,
                               c->store->packs[i],
                               pack_extent(c->store->packs[i], p->before.id),
                               map_row,
                               io_bytes);
                if (r < 0)
                        return r;
        }

        c->phase = PHASE_SEARCH;
        return 0;
}

/* ---- Removing ---- */

static void prepare(void *userdata, const struct batch_iterator *records) {
        const struct compaction *c = userdata;

        key_map_prefetch(&c->map, &c->part->keys, records);
}

static bool keeps(void *userdata, const struct record *record) {
        struct compaction *c = userdata;
        const struct part *p = c->part;
        const uint64_t offset = (uint64_t) record->offset;
        uint32_t latest;

        if (!record->key || offset >= p->end)
                return true;

        if (key_map_get(&c->map, &p->keys, record->key, record->key_size, &latest) &&
            p->before.compacted_offset + latest + BUG(COMPACT_LATEST) > offset) {
                c->found.n_superseded++;
                return false;
        }
        if (!record->value && offset < p->tombstone_end && c->may_drop_tombstones) {
                c->found.n_tombstones++;
                return false;
        }
        return true;
}

/* Prepares keeps() for the batch of a row. Returns false if all of it stays. */
static bool select_row(struct compaction *c, const struct pack_row *row) {
        c->part = part_for(c, row->partition_id, row->base_offset, row->next_offset);
        c->may_drop_tombstones = row->expires_at_ms == 0; /* I3 */
        c->found = (struct compaction_sums){ 0 };
        return c->part;
}

static int
search_row(struct compaction *c, struct pack_cursor *cursor, const struct pack_row *row) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        struct record record;
        struct batch_view v;
        int r;

        r = select_row(c, row) ? read_batch(c, cursor, row, &v) : 0;
        if (r <= 0)
                return r;
        if (drops_batch(c, &v)) {
                c->phase = PHASE_REWRITE;
                return 1;
        }
        if (batch_is_control(&v))
                return 0;
        r = batch_iterator_init_checked(&it, &v, c->codecs);
        if (r < 0)
                return r == -EBADMSG ? 0 : r;

        prepare(c, &it);
        while (batch_iterator_next(&it, &record) > 0)
                if (!keeps(c, &record)) {
                        c->phase = PHASE_REWRITE;
                        return 1;
                }
        return 0;
}

/* If the list is full, it is emptied. That is harmless, because the forgotten packs are only
 * searched again. */
static void mark_done(struct compaction *c, const struct pack *p) {
        c->n_done %= ELEMENTSOF(c->done_ids);
        c->done_ids[c->n_done++] = p->info.id;
}

static bool may_have_part(const struct compaction *c, const struct pack *p) {
        for (const struct pack_span *s = p->notes.spans; s < p->notes.spans + p->notes.n_spans;
             s++) {
                size_t low = 0, high = c->n_parts;

                while (low < high) {
                        const size_t middle = low + (high - low) / 2;

                        if (c->parts[middle].before.id < s->first)
                                low = middle + 1;
                        else
                                high = middle;
                }
                if (low < c->n_parts && c->parts[low].before.id <= s->last)
                        return true;
        }
        return p->notes.n_spans == 0;
}

static bool is_done(const struct compaction *c, const struct pack *p) {
        for (size_t i = 0; i < c->n_done; i++)
                if (c->done_ids[i] == p->info.id)
                        return true;
        return p->info.last_index <= c->swept_index || p->health == PACK_UNREADABLE ||
               !may_have_part(c, p);
}

/* Moves to the first pack that is not done. If that is not the one from before, its search starts over. */
static void find_pack(struct compaction *c) {
        const struct store *s = c->store;

        for (; c->at < s->n_packs && is_done(c, s->packs[c->at]); c->at++)
                if (s->packs[c->at]->info.last_index > c->swept_index &&
                    (c->at + 1 == store_stretch_end(s, c->at) || BUG(SKIP_SIBLING))) {
                        c->swept_index = s->packs[c->at]->info.last_index;
                        c->n_done = 0;
                }
        if (c->at < s->n_packs && s->packs[c->at]->info.id == c->pack_id)
                return;

        c->phase = c->at < s->n_packs ? PHASE_SEARCH : PHASE_DONE;
        c->pack_id = c->at < s->n_packs ? s->packs[c->at]->info.id : 0;
        c->n_searched = 0;
        c->offset = 0;
}

static int search_step(struct compaction *c, uint64_t *io_bytes) {
        for (find_pack(c); c->phase == PHASE_SEARCH && *io_bytes < STORE_STEP_BYTES;) {
                const struct pack *pack = c->store->packs[c->at];
                const struct pack_extent *e = pack->extents + c->n_searched;
                int r = 1;

                if (c->n_searched == pack->n_extents) {
                        mark_done(c, pack);
                        c->at = store_stretch_begin(c->store, c->at);
                        find_pack(c);
                        continue;
                }
                if (part_for(c, e->partition_id, e->first_offset, e->next_offset))
                        r = visit_rows(c, pack, e, search_row, io_bytes);
                if (r <= 0)
                        return r;
                c->n_searched++;
                c->offset = 0;
        }
        return 0;
}

static int
edit_row(void *userdata, const struct pack_row *row, const uint8_t *batch, struct pack_writer *w) {
        _cleanup_(slice_done) struct slice rest = { 0 };
        struct compaction *c = userdata;
        struct pack_row edited = *row;
        struct batch_view v;
        int r;

        if (!batch || !select_row(c, row) || batch_view_init(batch, row->n_bytes, &v) < 0)
                return 0;
        if (drops_batch(c, &v))
                return 1;
        if (batch_is_control(&v))
                return 0;

        r = batch_filter(&v, c->codecs, &(struct batch_selector){ prepare, keeps, c }, &rest);
        if (r <= 0)
                return r == -EBADMSG ? 0 : r; /* I3 */
        c->sums.n_superseded += c->found.n_superseded;
        c->sums.n_tombstones += c->found.n_tombstones;
        if (rest.size == 0)
                return 1;
        if (rest.size > MAX((size_t) row->n_bytes, GROWN_BYTES_MAX))
                return -EMSGSIZE;

        edited.n_bytes = (uint32_t) rest.size;
        r = pack_row_describe(&edited, rest.data);
        if (r >= 0)
                r = pack_writer_add(w, &edited, rest.data);
        return r < 0 ? r : 1;
}

/* ---- Tasks ---- */

static int begin_rewrite(struct compaction *c) {
        c->has_checked_space = false;
        return store_rewrite_new(c->io,
                                 &(struct store_rewrite_order){
                                         .dir = c->order.dir,
                                         .store = c->store,
                                         .at = c->at,
                                         .n_packs = 1,
                                         .hints = c->order.hints,
                                         .rules = c->rules,
                                         .gather_bytes = key_map_spare_bytes(&c->map),
                                         .edit = edit_row,
                                         .userdata = c,
                                 },
                                 &c->rewrite);
}

int compaction_begin(struct compaction *c,
                     const struct store *next,
                     const struct store_rules *rules) {
        for (const struct part *p = c->parts; p < c->parts + c->n_parts; p++) {
                const struct store_partition *now = store_partition(next, p->before.id);

                if (now && now->n_mixes != p->before.n_mixes)
                        return -ESTALE;
        }
        for (size_t i = 0; i < next->n_packs; i++)
                for (size_t k = 0; next->packs[i]->health == PACK_UNREADABLE && k < c->n_parts; k++)
                        if (store_may_have_lost(next, i, c->parts[k].before.id))
                                return -EBADMSG;

        if (!c->is_sorted && c->n_aborted > 0)
                qsort(c->aborted, c->n_aborted, sizeof(*c->aborted), aborted_compare);
        c->is_sorted = true;
        c->store = next;
        c->rules = rules;
        c->at = 0;
        c->n_steps = c->n_rewrites = 0;
        c->rewritten_bytes = 0;
        c->is_yielding = false;
        if (c->phase != PHASE_MAP)
                find_pack(c);
        return c->phase == PHASE_REWRITE ? begin_rewrite(c) : 0;
}

static bool has_space(const struct compaction *c) {
        const struct pack *p = c->store->packs[c->at];
        const uint64_t floor_bytes = pack_count_links(c->io, p) > 1 ? c->order.floor_bytes : 0;
        uint64_t free_bytes, total_bytes;

        return io_space(c->io, c->order.dir, &free_bytes, &total_bytes) < 0 ||
               free_bytes >= pack_disk_bytes(&p->info) + MAX(floor_bytes, SPARE_BYTES);
}

int compaction_step(struct compaction *c, uint64_t *io_bytes) {
        int r;

        if (c->rewrite && !c->has_checked_space && !has_space(c)) {
                /* End the task, because the packs that it has replaced are freed only afterwards,
                 * which may make room for this one. */
                c->is_yielding = true;
                return c->n_rewrites > 0 ? 0 : -ENOSPC;
        }
        c->has_checked_space = true;
        if (c->rewrite)
                return store_rewrite_step(c->rewrite, io_bytes);

        r = c->phase == PHASE_MAP ? map_step(c, io_bytes) : search_step(c, io_bytes);
        if (r < 0 || c->phase >= PHASE_REWRITE)
                return r;
        c->is_yielding = ++c->n_steps >= STEPS_PER_TASK;
        return !c->is_yielding;
}

/* Records the progress of the partitions in @next. @old is the pack that was rewritten, or NULL at
 * the end of the pass. */
static int record_progress(const struct compaction *c, const struct pack *old, struct store *next) {
        for (const struct part *p = c->parts; p < c->parts + c->n_parts; p++) {
                const struct pack_extent *e = old ? pack_extent(old, p->before.id) : NULL;
                struct store_partition *to;

                if (old && !e)
                        continue;
                if (store_get_partition(next, p->before.id, &to) < 0)
                        return -ENOMEM;
                to->tombstone_offset = MAX(to->tombstone_offset,
                                           MIN(p->tombstone_end, e ? e->next_offset : UINT64_MAX));
                if (!old)
                        to->compacted_offset = p->end; /* I1 */
        }
        return 0;
}

static int end_rewrite(struct compaction *c, struct store *next) {
        const struct pack *old = next->packs[c->at];
        struct pack *const *results;
        int r;

        c->n_rewrites++;
        c->rewritten_bytes += pack_disk_bytes(&old->info);
        c->at = store_stretch_begin(next, c->at);
        r = record_progress(c, old, next) ?: store_rewrite_commit(c->rewrite, next);
        if (r < 0)
                return r;

        for (size_t i = store_rewrite_results(c->rewrite, &results); i > 0; i--)
                mark_done(c, results[i - 1]);
        c->rewrite = store_rewrite_free(c->rewrite);
        find_pack(c);
        return 0;
}

int compaction_commit(struct compaction *c, struct store *next) {
        const int r = c->rewrite && !c->is_yielding ? end_rewrite(c, next) : 0;

        if (r < 0)
                return r;
        if (c->phase == PHASE_DONE)
                return record_progress(c, /* old= */ NULL, next) ?: 1;
        if (c->is_yielding || c->n_rewrites == STORE_SERIES_REWRITES_MAX)
                return c->n_rewrites > 0;
        if (c->n_rewrites > 0 &&
            c->rewritten_bytes + (c->phase == PHASE_REWRITE
                                          ? pack_disk_bytes(&next->packs[c->at]->info)
                                          : 0) >
                    STORE_SERIES_BYTES_MAX)
                return 1;
        return (c->phase == PHASE_REWRITE ? begin_rewrite(c) : 0) ?: STORE_TASK_GOES_ON;
}

int compaction_end(struct compaction *c, struct compaction_sums *sums) {
        sums->n_superseded += c->sums.n_superseded;
        sums->n_tombstones += c->sums.n_tombstones;
        sums->n_undecodable += c->sums.n_undecodable;
        c->sums = (struct compaction_sums){ 0 };
        c->rewrite = store_rewrite_free(c->rewrite);

        if (c->phase != PHASE_DONE)
                return 1;
        return c->has_met_corruption ? -EBADMSG : 0;
}
