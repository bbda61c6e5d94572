/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/child.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/map.h"
#include "log/hardstate.h"
#include "log/recovery.h"
#include "log/segments/segment.h"

/* Batches are sorted in memory, so a new pack ends at the first entry after this size. */
#define GATHER_BYTES_MAX (UINT32_C(32) << 20)

struct child {
        struct io *io;
        const char *dir;
        const struct child_order *order;
        struct store *store;
        /* The next pack. The position of a row is that of its batch in @batches. */
        struct pack_row *rows;
        size_t n_rows, n_rows_allocated;
        struct byte_writer batches;
};

static void child_done(struct child *c) {
        store_unref(c->store);
        mem_free(c->rows);
        byte_writer_done(&c->batches);
}

static int partition_compare(const void *key, const void *p) {
        return CMP(*(const uint64_t *) key, ((const struct child_partition *) p)->id);
}

static const struct child_partition *find_partition(const struct child_order *o, uint64_t id) {
        return bsearch(
                &id, o->partitions, o->n_partitions, sizeof(*o->partitions), partition_compare);
}

/* ---- The parent's packs ---- */

static bool is_needed(const struct child_order *o, const struct pack *p) {
        for (size_t i = 0; i < p->n_extents; i++)
                if (find_partition(o, p->extents[i].partition_id))
                        return true;
        for (size_t i = 0; p->health == PACK_UNREADABLE && i < o->n_partitions; i++)
                if (pack_may_have(p, o->partitions[i].id))
                        return true;
        return false;
}

/* A file that is missing in the parent is missing in the child too, which reports and repairs it. */
static int link_file(struct io *io, const char *from, const char *to) {
        const int r = io_link(io, from, to);

        return r == -ENOENT ? 0 : r;
}

static int link_pack(struct child *c, const struct pack *from) {
        _cleanup_(pack_unrefp) struct pack *to = NULL;
        int r;

        r = pack_open(/* io= */ NULL, c->dir, c->order->shard, &from->info, &to);
        if (r >= 0)
                r = link_file(c->io, from->path, to->path);
        if (r >= 0 && from->info.has_segment)
                r = link_file(c->io, from->data_path, to->data_path);
        if (r < 0)
                return r;
        pack_set_notes(to, &from->notes);
        return store_replace(c->store, c->store->n_packs, 0, to);
}

static int inherit_store(struct child *c) {
        const struct child_order *o = c->order;
        int r = 0;

        c->store->last_index = o->store->last_index;
        for (size_t i = 0; r >= 0 && i < o->store->n_packs; i++)
                if (is_needed(o, o->store->packs[i]))
                        r = link_pack(c, o->store->packs[i]);

        for (size_t i = 0; r >= 0 && i < o->n_partitions; i++) {
                const struct store_partition *from = store_partition(o->store, o->partitions[i].id);
                struct store_partition *to;

                r = store_get_partition(c->store, o->partitions[i].id, &to);
                if (r >= 0 && from)
                        *to = *from;
        }
        return r;
}

/* ---- The parent's log ---- */

static int add_row(struct child *c, const struct pack_row *row) {
        if (!grow(c->rows, c->n_rows_allocated, c->n_rows + 1))
                return -ENOMEM;
        c->rows[c->n_rows++] = *row;
        return 0;
}

/* Makes the store responsible for a partition up to @next. Live offsets that it lacks below @base are lost. */
static int advance(struct child *c, const struct child_partition *p, uint64_t base, uint64_t next) {
        struct store_partition *stored;
        struct pack_row gap = { .partition_id = p->id, .next_offset = base };
        const int r = store_get_partition(c->store, p->id, &stored);

        if (r < 0)
                return r;
        gap.base_offset = MAX(stored->next_offset, p->first_offset);
        stored->next_offset = MAX(stored->next_offset, next);
        if (gap.base_offset >= gap.next_offset || BUG(SPLIT_NO_TAIL))
                return 0;
        return c->order->may_lose ? add_row(c, &gap) : -EBADMSG;
}

static int gather(struct child *c, const struct entry *e, const struct entry_slice *slice) {
        const struct child_partition *p = find_partition(c->order, slice->partition_id);
        struct pack_row row = {
                .partition_id = slice->partition_id,
                .index = e->index,
                .term = e->term,
                .append_time_ms = e->append_time_ms,
                .not_before_ms = slice->not_before_ms,
                .expires_at_ms = slice->expires_at_ms,
                .priority = slice->priority,
                .n_bytes = slice->batch_bytes,
                .pos = (uint32_t) c->batches.size,
        };
        int r;

        /* A corrupt batch leaves a gap, which advance() finds. */
        if (!p || BUG(SPLIT_NO_TAIL) || pack_row_describe(&row, slice->batch) < 0)
                return 0;
        r = advance(c, p, row.base_offset, row.next_offset);
        if (r < 0)
                return r;
        byte_writer_bytes(&c->batches, slice->batch, slice->batch_bytes);
        return c->batches.failed ? -ENOMEM : add_row(c, &row);
}

static int row_compare(const void *a, const void *b) {
        const struct pack_row *x = a, *y = b;

        return CMP(x->partition_id, y->partition_id) ?: CMP(x->base_offset, y->base_offset);
}

static int write_pack(struct child *c, uint64_t last_index) {
        _cleanup_(pack_writer_freep) struct pack_writer *w = NULL;
        _cleanup_(pack_unrefp) struct pack *pack = NULL;
        const uint64_t first_index = c->store->last_index + 1;
        int r;

        c->store->last_index = last_index;
        if (c->n_rows == 0)
                return 0;
        if (first_index > last_index)
                return -EBADMSG;

        qsort(c->rows, c->n_rows, sizeof(*c->rows), row_compare);
        r = pack_writer_new(c->io, c->dir, c->order->shard, /* segment_path= */ NULL, 0, &w);
        for (const struct pack_row *row = c->rows; r >= 0 && row < c->rows + c->n_rows; row++)
                r = pack_writer_add(w, row, row->n_bytes > 0 ? c->batches.data + row->pos : NULL);
        if (r >= 0) {
                pack_writer_set_slot(w, (struct pack_slot){ .is_set = c->order->has_slots });
                r = pack_writer_finish(w, first_index, last_index, &pack);
        }
        c->n_rows = c->batches.size = 0;
        return r < 0 ? r : store_replace(c->store, c->store->n_packs, 0, pack);
}

static int copy_log(struct child *c) {
        const struct child_order *o = c->order;
        struct entry e;
        int r;

        while ((r = o->next_entry(o->userdata, &e)) != 0) {
                if (r == -EBADMSG)
                        continue;
                for (unsigned i = 0; r >= 0 && i < e.n_slices; i++)
                        r = gather(c, &e, e.slices + i);
                if (r >= 0 && c->batches.size >= GATHER_BYTES_MAX)
                        r = write_pack(c, e.index);
                if (r < 0)
                        return r;
        }
        for (const struct child_partition *p = o->partitions;
             r >= 0 && p < o->partitions + o->n_partitions;
             p++)
                r = advance(c, p, p->next_offset, p->next_offset);
        c->store->last_time_ms = o->checkpoint->append_time_ms;
        return r < 0 ? r : write_pack(c, o->checkpoint->index);
}

static int write_log(struct io *io, const char *dir, const struct child_order *o) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" HARDSTATE_FILE_NAME, dir);
        _cleanup_(segment_unrefp) struct segment *segment = NULL;
        const struct checkpoint *k = o->checkpoint;
        int r;

        r = path ? hardstate_create(io, path, &(struct hardstate){ .sequence = 1, .term = o->term })
                 : -ENOMEM;
        if (r >= 0)
                r = checkpoint_write(io, dir, o->shard, k);
        return r < 0 ? r
                     : recovery_create_segment(io, dir, o->shard, k->index + 1, k->term, &segment);
}

int child_write(struct io *io, const char *dir, const struct child_order *order) {
        _cleanup_(child_done) struct child c = { .io = io, .dir = dir, .order = order };
        _cleanup_(store_unrefp) struct store *empty = NULL;
        int r;

        if (order->store->is_lost || order->store->last_index > order->checkpoint->index)
                return -EBADMSG;

        r = store_open_manifest(io, dir, order->shard, &empty);
        if (r >= 0)
                r = store_copy(empty, &c.store);
        if (r >= 0)
                r = inherit_store(&c);
        if (r >= 0)
                r = copy_log(&c);
        if (r >= 0)
                r = store_save(io, dir, c.store);
        return r < 0 ? r : write_log(io, dir, order);
}
