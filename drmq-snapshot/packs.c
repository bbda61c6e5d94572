/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/packs.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/newer.h"
#include "batch/batch.h"
#include "log/format.h"
#include "log/store/store.h"
#include "offline/pruned.h"

/* A batch begins with its base offset and with the length of what follows these two fields. */
#define BATCH_LENGTH_POS 8u
#define BATCH_LENGTH_END 12u

static int fail(const struct packs *p, int error, const char *what) {
        if (error == -EPROTONOSUPPORT)
                return log_error_errno(error, "%s " NEWER_FORMAT, p->file->path);
        if (error != -EBADMSG)
                return log_error_errno(error, "Cannot check %s: %m", p->file->path);
        return log_error_errno(
                error, "%s is corrupt at byte %" PRIu64 ": %s", p->file->path, p->pos, what);
}

int packs_begin_file(struct packs *p,
                     const struct manifest *contents,
                     const struct manifest_file *f) {
        p->contents = contents;
        p->file = f;
        p->pending.size = 0;
        p->pos = 0;
        p->is_past_batches = false;
        p->batches_crc = 0;

        if (!manifest_find_file(contents, f->shard, MANIFEST_STORE, 0))
                return log_error_errno(
                        -EBADMSG, "Shard %" PRIu64 " has packs, but no manifest", f->shard);
        /* ID.seg directly follows ID.pack. */
        if (f->kind == MANIFEST_PACK_SEGMENT &&
            (p->n_seen == 0 || p->seen[p->n_seen - 1].id != f->index ||
             !p->seen[p->n_seen - 1].has_segment))
                return log_error_errno(-EBADMSG, "%s belongs to no pack", f->path);
        return 0;
}

static uint32_t add_to_crc(uint32_t crc, const struct pack_row *row) {
        const uint64_t fields[] = {
                row->pos, row->n_bytes, row->head_crc, row->base_offset, row->next_offset
        };

        return crc32c(crc, fields, sizeof(fields));
}

/* In ID.pack the rows come last, so the batches end at the first bytes that are not an intact batch.
 * Returns how many bytes were checked. */
static size_t take_batches(struct packs *p, const uint8_t *data, size_t n) {
        size_t at = 0;

        while (!p->is_past_batches && n - at >= BATCH_LENGTH_END) {
                const uint64_t size =
                        (uint64_t) be32_load(data + at + BATCH_LENGTH_POS) + BATCH_LENGTH_END;
                struct pack_row row = { .pos = (uint32_t) (p->pos + at),
                                        .n_bytes = (uint32_t) size };

                if (size <= ENTRY_BYTES_MAX && size > n - at)
                        break;
                p->is_past_batches =
                        size > ENTRY_BYTES_MAX || pack_row_describe(&row, data + at) < 0;
                if (!p->is_past_batches) {
                        p->batches_crc = add_to_crc(p->batches_crc, &row);
                        at += size;
                }
        }
        return at;
}

/* Of ID.seg, only the batches that the rows point to matter. Returns how many bytes are done with. */
static ssize_t take_segment(struct packs *p, const uint8_t *data, size_t n) {
        for (; p->next_row < p->n_rows; p->next_row++) {
                const struct pack_row *row = p->rows + p->next_row;

                if (row->n_bytes == 0)
                        continue;
                if ((uint64_t) row->pos + row->n_bytes > p->pos + n)
                        return (ssize_t) MIN(row->pos - p->pos, (uint64_t) n);
                if (!pack_row_matches(row, data + (row->pos - p->pos))) {
                        p->pos = row->pos;
                        return fail(p, -EBADMSG, "the batch is invalid");
                }
        }
        return (ssize_t) n;
}

int packs_take(struct packs *p, const uint8_t *data, size_t n) {
        struct byte_writer *w = &p->pending;
        ssize_t k = 0;

        byte_writer_bytes(w, data, n);
        if (w->failed)
                return fail(p, -ENOMEM, NULL);

        if (p->file->kind == MANIFEST_PACK)
                k = (ssize_t) take_batches(p, w->data, w->size);
        else if (p->file->kind == MANIFEST_PACK_SEGMENT)
                k = take_segment(p, w->data, w->size);
        if (k <= 0)
                return (int) k;

        w->size -= (size_t) k;
        memmove(w->data, w->data + k, w->size);
        p->pos += (uint64_t) k;
        return 0;
}

static int compare_positions(const void *a, const void *b) {
        return CMP(((const struct pack_row *) a)->pos, ((const struct pack_row *) b)->pos);
}

static int end_pack(struct packs *p) {
        const struct manifest_file *f = p->file;
        struct pack_info info;
        uint32_t crc = 0;
        size_t n_lost = 0;
        int r;

        p->rows = mem_free(p->rows);
        p->n_rows = p->next_row = 0;
        r = pack_decode_rows(p->pending.data, p->pending.size, f->shard, f->index, &info, &p->rows);
        if (r < 0)
                return fail(p, r, "expected a batch, or the rows and the trailer");
        p->n_rows = info.n_rows;
        qsort(p->rows, p->n_rows, sizeof(*p->rows), compare_positions);

        for (size_t i = 0; i < p->n_rows; i++)
                if (p->rows[i].n_bytes == 0)
                        n_lost++;
                else if (!info.has_segment)
                        crc = add_to_crc(crc, p->rows + i);
        if (crc != p->batches_crc || p->pos != (info.has_segment ? 0 : info.data_bytes))
                return fail(p, -EBADMSG, "the rows do not match the batches before them");
        if (info.has_segment &&
            !manifest_find_file(p->contents, f->shard, MANIFEST_PACK_SEGMENT, f->index))
                return log_error_errno(-EBADMSG, "The segment of %s is missing", f->path);
        if (n_lost > 0)
                log_warning("%s records %zu range(s) of messages that the node had already lost",
                            f->path,
                            n_lost);

        if (!grow(p->seen, p->n_seen_allocated, p->n_seen + 1))
                return fail(p, -ENOMEM, NULL);
        p->seen[p->n_seen++] = info;
        return 0;
}

static int compare_ids(const void *a, const void *b) {
        return CMP(((const struct pack_info *) a)->id, ((const struct pack_info *) b)->id);
}

static bool has_seen(const struct packs *p, const struct pack_info *info) {
        const struct pack_info *x =
                p->n_seen > 0 ? bsearch(info, p->seen, p->n_seen, sizeof(*info), compare_ids)
                              : NULL;

        return x && x->first_index == info->first_index && x->last_index == info->last_index &&
               x->data_bytes == info->data_bytes && x->n_rows == info->n_rows &&
               x->n_extents == info->n_extents && x->has_segment == info->has_segment;
}

static int end_manifest(struct packs *p) {
        _cleanup_(store_unrefp) struct store *store = NULL;
        char dir[32];
        int r;

        (void) snprintf(dir, sizeof(dir), "shard-%" PRIu64, p->file->shard);
        r = store_decode(
                /* io= */ NULL, dir, p->file->shard, p->pending.data, p->pending.size, &store);
        if (r < 0)
                return fail(p, r, "both copies are invalid");

        for (size_t i = 0; i < store->n_packs; i++)
                if (!has_seen(p, &store->packs[i]->info))
                        return log_error_errno(-EBADMSG, "%s is missing", store->packs[i]->path);
        if (store->n_packs != p->n_seen)
                return log_error_errno(
                        -EBADMSG, "%s does not list all packs of its shard", p->file->path);

        if (store->pruned_index > 0)
                log_warning("Shard %" PRIu64 " " PRUNED_WARNING, p->file->shard);
        if (store_has_evicted(store))
                log_notice("Shard %" PRIu64 " has messages in cold storage, which are not in the "
                           "archive",
                           p->file->shard);

        p->n_seen = 0;
        p->last_index = store->last_index;
        return 0;
}

int packs_end_file(struct packs *p) {
        if (p->file->kind == MANIFEST_PACK)
                return end_pack(p);
        if (p->file->kind == MANIFEST_STORE)
                return end_manifest(p);
        return p->next_row < p->n_rows ? fail(p, -EBADMSG, "the file is truncated") : 0;
}

void packs_done(struct packs *p) {
        byte_writer_done(&p->pending);
        mem_free(p->rows);
        mem_free(p->seen);
        *p = (struct packs){};
}
