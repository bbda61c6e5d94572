/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the reads of several partitions together: log/read/reader.h. */
#include "base/alloc.h"
#include "log/read/reader-internal.h"
#include "log/shard-log-internal.h"

/* A plan ends with its pack, so a partition with fewer batches in each pack is read on its own. */
#define SCATTERED_ROWS_MIN 8u

static const struct pack_extent *find_extent(const struct store *s,
                                             uint64_t partition_id,
                                             uint64_t offset,
                                             const struct pack **ret) {
        const size_t i = store_find(s, partition_id, offset);

        if (i == s->n_packs || offset < store_evicted_offset(s, partition_id))
                return NULL;
        *ret = s->packs[i];
        return pack_extent(*ret, partition_id);
}

static bool is_scattered(const struct pack *p, const struct pack_extent *e) {
        return p->info.has_segment && e->n_rows >= SCATTERED_ROWS_MIN &&
               e->n_rows < p->info.n_rows && e->n_bytes / e->n_rows < LOG_SMALL_BATCH_BYTES;
}

bool shard_log_locate(const struct shard_log *l,
                      uint64_t partition_id,
                      uint64_t offset,
                      struct log_layout *ret) {
        const struct pack_extent *e;
        const struct pack *p;

        ret->is_stored = offset < store_next_offset(l->store, partition_id);
        if (!ret->is_stored) {
                if (!row_cache_locate(l, partition_id, offset, ret))
                        return false;
                ret->is_scattered = ret->batch_bytes < LOG_SMALL_BATCH_BYTES;
                return true;
        }

        e = find_extent(l->store, partition_id, offset, &p);
        if (!e)
                return false;
        ret->is_scattered = is_scattered(p, e);
        log_layout_set_averages(ret, e->n_bytes, e->n_rows, e->next_offset - e->first_offset);
        return true;
}

/* Returns whether the read has a plan now. Removed and corrupt batches are left to store_read(). */
static bool plan_from_pack(struct log_read *r, struct pack_cursor *c) {
        const struct pack *p;
        const struct pack_extent *e = find_extent(r->store, r->partition_id, r->key, &p);
        uint64_t offset = r->key;
        struct pack_row row;

        if (!e || !is_scattered(p, e))
                return false;

        pack_cursor_switch(c, p);
        pack_cursor_expect(c, e, offset, r->limit_offset, r->max_bytes);
        if (pack_cursor_seek(c, e, PACK_KEY_OFFSET, offset) < 0)
                return false;
        r->plan.max_bytes = r->max_bytes;
        while (offset < r->limit_offset && pack_cursor_next(c, &row) > 0) {
                const struct log_read_slice slice =
                        store_slice_of(&row, (struct slice){ .size = row.n_bytes });

                if (row.next_offset <= offset)
                        continue;
                if (row.base_offset > offset || row.n_bytes == 0 || row.n_bytes > ENTRY_BYTES_MAX ||
                    !read_plan_add(&r->plan, &slice, (struct batch_place){ row.pos, row.head_crc }))
                        break;
                offset = row.next_offset;
        }
        r->planned_pack = p;
        return r->plan.n > 0;
}

/* Gathers the plans in the file of the first read. @plans has room for @n. Returns false if that would block. */
static bool
gather_file(struct log_read **reads, size_t n, struct read_plan **plans, bool may_block) {
        struct log_read *first = reads[0];
        size_t n_plans = 0;

        for (size_t i = 0; i < n; i++)
                if (reads[i]->plan.n > 0 && reads[i]->planned_pack == first->planned_pack &&
                    reads[i]->planned_segment == first->planned_segment)
                        plans[n_plans++] = &reads[i]->plan;

        return log_read_gather(first, plans, n_plans, may_block);
}

void log_reads_prefetch(struct log_read **reads, size_t n, size_t max_bytes) {
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = reads[0]->io };

        for (size_t i = 0; i < n && max_bytes > 0; i++) {
                const struct log_read *r = reads[i];
                size_t left = MIN(r->max_bytes, max_bytes);

                for (uint64_t offset = r->key; r->store && left > 0 && offset < r->limit_offset;) {
                        const struct pack *p;
                        const struct pack_extent *e =
                                find_extent(r->store, r->partition_id, offset, &p);
                        size_t n_bytes;

                        if (!e || p->info.has_segment)
                                break;
                        pack_cursor_switch(&c, p);
                        n_bytes = pack_cursor_prefetch(&c, e, offset, left);
                        left -= n_bytes;
                        max_bytes -= n_bytes;
                        offset = e->next_offset;
                }
        }
}

int log_reads_run(struct log_read **reads, size_t n, size_t max_bytes, bool may_block) {
        _cleanup_(pack_cursor_done) struct pack_cursor cursor = { .io = reads[0]->io };
        _cleanup_(mem_freep) struct read_plan **plans = new (struct read_plan *, n);
        size_t n_started = 0;
        int result = 0;

        if (!plans)
                return -ENOMEM;

        for (size_t n_bytes = 0; n_started < n && n_bytes < max_bytes; n_started++) {
                struct log_read *r = reads[n_started];

                assert(may_block || !r->store);
                if (n_started > 0)
                        r->max_bytes = MIN(r->max_bytes, max_bytes - n_bytes);
                if (r->store ? !plan_from_pack(r, &cursor)
                             : may_block && r->plan.n == 0 && r->result.n_slices == 0) {
                        const int k = r->store ? log_read_run_store(r, &cursor)
                                               : log_read_run(r, may_block);

                        if (k < 0 && k != -EBADMSG)
                                read_result_done(&r->result);
                        if (n_started == 0)
                                result = k;
                }
                n_bytes += log_read_bytes(r);
        }
        pack_cursor_done(&cursor);

        for (size_t i = 0; i < n_started; i++)
                if (reads[i]->plan.n > 0 &&
                    !gather_file(reads + i, n_started - i, plans, may_block))
                        return -EAGAIN;
        return reads[0]->result.n_slices > 0 ? 1 : result ?: log_read_run(reads[0], may_block);
}
