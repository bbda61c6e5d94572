/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/pack.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/map.h"
#include "batch/batch.h"
#include "log/format.h"
#include "log/store/pack-scratch.h"
#include "log/segments/segment.h"

#define PACK_MAGIC UINT32_C(0x4b505244) /* "DRPK" */
#define PACK_VERSION 1u
/* The version of a pack that has a slot. Older releases must reject such a pack, because they would
 * keep only one pack of each stretch. */
#define PACK_VERSION_SLOT 2u
#define FLAG_SEGMENT 1u
#define FLAG_SLOT 2u
#define ID_DIGITS 20
/* A passing read error must not make a batch count as lost. */
#define READ_ATTEMPTS 3u
#define ROWS_PER_READ 128u
/* Without the kernel's read-ahead, each read waits for the disk. */
#define ROWS_PER_RANDOM_READ 768u
#define GUESSES_MAX 4u
/* Batches that are no further apart than this are read together. */
#define READ_GAP_BYTES 4096u
#define WRITE_BUFFER_BYTES ((size_t) 1 << 20)
/* io_pwrite() starts to write larger pieces to the disk at once. */
#define SCRATCH_PIECE_BYTES ((size_t) 128 << 10)

/* ---- Encoding ---- */

static uint32_t row_crc(const uint8_t *p, uint64_t id, uint32_t number) {
        uint8_t seed[12];

        le64_store(seed, id);
        le32_store(seed + 8, number);
        return crc32c(crc32c(0, seed, sizeof(seed)), p + 4, PACK_ROW_BYTES - 4);
}

static void row_encode(const struct pack_row *row, uint64_t id, uint32_t number, uint8_t *p) {
        le32_store(p + 4, row->head_crc);
        le64_store(p + 8, row->partition_id);
        le64_store(p + 16, row->base_offset);
        le64_store(p + 24, row->next_offset);
        le32_store(p + 32, row->pos);
        le32_store(p + 36, row->n_bytes);
        le32_store(p + 40, row->n_records);
        le32_store(p + 44, row->priority);
        le64_store(p + 48, row->index);
        le64_store(p + 56, row->term);
        le64_store(p + 64, (uint64_t) row->append_time_ms);
        le64_store(p + 72, (uint64_t) row->not_before_ms);
        le64_store(p + 80, (uint64_t) row->expires_at_ms);
        le64_store(p + 88, (uint64_t) row->max_timestamp_ms);
        le32_store(p, row_crc(p, id, number));
}

static bool
row_decode(const uint8_t *p, const struct pack_info *info, uint32_t number, struct pack_row *ret) {
        if (le32_load(p) != row_crc(p, info->id, number))
                return false;

        *ret = (struct pack_row){
                .head_crc = le32_load(p + 4),
                .partition_id = le64_load(p + 8),
                .base_offset = le64_load(p + 16),
                .next_offset = le64_load(p + 24),
                .pos = le32_load(p + 32),
                .n_bytes = le32_load(p + 36),
                .n_records = le32_load(p + 40),
                .priority = p[44],
                .index = le64_load(p + 48),
                .term = le64_load(p + 56),
                .append_time_ms = (int64_t) le64_load(p + 64),
                .not_before_ms = (int64_t) le64_load(p + 72),
                .expires_at_ms = (int64_t) le64_load(p + 80),
                .max_timestamp_ms = (int64_t) le64_load(p + 88),
        };
        return ret->base_offset < ret->next_offset && ret->next_offset <= INT64_MAX &&
               (uint64_t) ret->pos + ret->n_bytes <= info->data_bytes;
}

static void extent_encode(const struct pack_extent *e, struct byte_writer *w) {
        byte_writer_le64(w, e->partition_id);
        byte_writer_le64(w, e->first_offset);
        byte_writer_le64(w, e->next_offset);
        byte_writer_le32(w, e->first_row);
        byte_writer_le32(w, e->n_rows);
        byte_writer_le32(w, e->n_bytes);
        byte_writer_le32(w, e->n_lost);
        byte_writer_le64(w, e->n_records);
        byte_writer_le64(w, (uint64_t) e->last_time_ms);
        byte_writer_le64(w, (uint64_t) e->max_timestamp_ms);
        byte_writer_le64(w, (uint64_t) e->min_expires_ms);
        byte_writer_le64(w, (uint64_t) e->max_expires_ms);
}

static void extent_decode(struct byte_reader *b, struct pack_extent *ret) {
        ret->partition_id = byte_reader_le64(b);
        ret->first_offset = byte_reader_le64(b);
        ret->next_offset = byte_reader_le64(b);
        ret->first_row = byte_reader_le32(b);
        ret->n_rows = byte_reader_le32(b);
        ret->n_bytes = byte_reader_le32(b);
        ret->n_lost = byte_reader_le32(b);
        ret->n_records = byte_reader_le64(b);
        ret->last_time_ms = (int64_t) byte_reader_le64(b);
        ret->max_timestamp_ms = (int64_t) byte_reader_le64(b);
        ret->min_expires_ms = (int64_t) byte_reader_le64(b);
        ret->max_expires_ms = (int64_t) byte_reader_le64(b);
}

static uint32_t info_flags(const struct pack_info *info) {
        const struct pack_slot s = info->slot;

        return (info->has_segment ? FLAG_SEGMENT : 0) |
               (s.is_set ? FLAG_SLOT | (uint32_t) s.number << 8U | (uint32_t) s.n_written << 16U
                         : 0);
}

static uint32_t info_version(const struct pack_info *info) {
        return info->slot.is_set ? PACK_VERSION_SLOT : PACK_VERSION;
}

void pack_info_encode(const struct pack_info *info, struct byte_writer *w) {
        byte_writer_le64(w, info->id);
        byte_writer_le64(w, info->first_index);
        byte_writer_le64(w, info->last_index);
        byte_writer_le64(w, (uint64_t) info->first_time_ms);
        byte_writer_le64(w, (uint64_t) info->last_time_ms);
        byte_writer_le32(w, info->data_bytes);
        byte_writer_le32(w, info->n_rows);
        byte_writer_le32(w, info->n_extents);
        byte_writer_le32(w, info_flags(info));
}

int pack_info_decode(struct byte_reader *b, struct pack_info *ret) {
        uint32_t flags;

        ret->id = byte_reader_le64(b);
        ret->first_index = byte_reader_le64(b);
        ret->last_index = byte_reader_le64(b);
        ret->first_time_ms = (int64_t) byte_reader_le64(b);
        ret->last_time_ms = (int64_t) byte_reader_le64(b);
        ret->data_bytes = byte_reader_le32(b);
        ret->n_rows = byte_reader_le32(b);
        ret->n_extents = byte_reader_le32(b);
        flags = byte_reader_le32(b);
        ret->has_segment = flags & FLAG_SEGMENT;
        ret->slot = (struct pack_slot){ flags & FLAG_SLOT,
                                        (uint8_t) (flags >> 8U),
                                        (uint8_t) (flags >> 16U) };

        if (b->failed || flags != info_flags(ret) || ret->slot.number >= PACK_SLOTS ||
            ret->slot.n_written > PACK_SLOTS || ret->id == 0 ||
            ret->first_index > ret->last_index || ret->n_extents == 0 ||
            ret->n_extents > ret->n_rows || ret->first_time_ms < 0 ||
            ret->first_time_ms > ret->last_time_ms)
                return -EBADMSG;
        return 0;
}

static uint64_t row_pos(const struct pack_info *info, uint32_t number) {
        return (info->has_segment ? 0 : info->data_bytes) + (uint64_t) number * PACK_ROW_BYTES;
}

static uint64_t table_bytes(const struct pack_info *info) {
        return (uint64_t) info->n_extents * PACK_EXTENT_BYTES + PACK_TRAILER_BYTES;
}

uint64_t pack_file_bytes(const struct pack_info *info) {
        return row_pos(info, info->n_rows) + table_bytes(info);
}

uint64_t pack_count_links(struct io *io, const struct pack *p) {
        struct io_stat st;

        return io_stat(io, p->data_path, &st) < 0 ? 0 : st.n_links;
}

uint64_t pack_disk_bytes(const struct pack_info *info) {
        return pack_file_bytes(info) + (info->has_segment ? info->data_bytes : 0);
}

/* Appends the extents and the trailer. */
static int table_encode(const struct pack *p, uint64_t shard, struct byte_writer *w) {
        size_t at;

        assert(w->size == 0);

        for (size_t i = 0; i < p->n_extents; i++)
                extent_encode(p->extents + i, w);
        at = w->size;
        byte_writer_le32(w, 0);
        byte_writer_le32(w, PACK_MAGIC);
        byte_writer_le32(w, info_version(&p->info));
        byte_writer_le32(w, w->failed ? 0 : crc32c(0, w->data, at));
        byte_writer_le64(w, shard);
        pack_info_encode(&p->info, w);
        if (w->failed)
                return -ENOMEM;

        le32_store(w->data + at, crc32c(0, w->data + at + 4, PACK_TRAILER_BYTES - 4));
        return 0;
}

int pack_decode_trailer(const uint8_t *p, uint64_t shard, uint64_t id, struct pack_info *ret) {
        struct byte_reader b;

        if (le32_load(p + 4) != PACK_MAGIC ||
            le32_load(p) != crc32c(0, p + 4, PACK_TRAILER_BYTES - 4))
                return -EBADMSG;
        if (le32_load(p + 8) != PACK_VERSION && le32_load(p + 8) != PACK_VERSION_SLOT)
                return -EPROTONOSUPPORT;

        byte_reader_init(&b, p + 24, PACK_INFO_BYTES);
        /* A shard inherits packs from the shards that it was split from, which have lower numbers. */
        if (le64_load(p + 16) > shard || pack_info_decode(&b, ret) < 0 || ret->id != id ||
            le32_load(p + 8) != info_version(ret))
                return -EBADMSG;
        return 0;
}

/* Adds a row to the extents of a pack. Return: 0; -EINVAL it is out of order; -ENOMEM. */
static int extents_add(struct pack *p, size_t *n_allocated, const struct pack_row *row) {
        struct pack_extent *e = p->n_extents > 0 ? p->extents + p->n_extents - 1 : NULL;
        const int64_t expires_ms = row->expires_at_ms != 0 ? row->expires_at_ms : INT64_MAX;

        if (row->base_offset >= row->next_offset ||
            (e && (row->partition_id < e->partition_id ||
                   (row->partition_id == e->partition_id && row->base_offset < e->next_offset))))
                return -EINVAL;

        if (!e || e->partition_id != row->partition_id) {
                const uint32_t first_row = e ? e->first_row + e->n_rows : 0;

                if (!grow(p->extents, *n_allocated, p->n_extents + 1))
                        return -ENOMEM;
                assert(p->extents);
                e = p->extents + p->n_extents++;
                *e = (struct pack_extent){
                        .partition_id = row->partition_id,
                        .first_offset = row->base_offset,
                        .first_row = first_row,
                        .max_timestamp_ms = -1,
                        .min_expires_ms = INT64_MAX,
                };
        }

        e->next_offset = row->next_offset;
        e->n_rows++;
        e->n_bytes += row->n_bytes;
        e->n_lost += row->n_bytes == 0;
        e->n_records += row->n_records;
        e->last_time_ms = MAX(e->last_time_ms, row->append_time_ms);
        e->max_timestamp_ms = MAX(e->max_timestamp_ms, row->max_timestamp_ms);
        e->min_expires_ms = MIN(e->min_expires_ms, expires_ms);
        e->max_expires_ms = MAX(e->max_expires_ms, expires_ms);
        return 0;
}

int pack_row_describe(struct pack_row *row, const uint8_t *batch) {
        struct batch_view v;

        if (batch_view_init(batch, row->n_bytes, &v) != 0 || batch_verify(&v) < 0)
                return -EBADMSG;

        row->base_offset = (uint64_t) v.base_offset;
        row->next_offset = (uint64_t) batch_next_offset(&v);
        row->n_records = (uint32_t) v.n_records;
        row->head_crc = crc32c(0, batch, BATCH_CHECKED_FROM);
        row->max_timestamp_ms = v.max_timestamp_ms;
        return 0;
}

bool pack_row_matches(const struct pack_row *row, const uint8_t *batch) {
        struct pack_row found = *row;

        return pack_row_describe(&found, batch) >= 0 && found.head_crc == row->head_crc &&
               found.base_offset == row->base_offset && found.next_offset == row->next_offset;
}

int pack_decode_rows(const uint8_t *p,
                     size_t n,
                     uint64_t shard,
                     uint64_t id,
                     struct pack_info *ret_info,
                     struct pack_row **ret_rows) {
        _cleanup_(mem_freep) struct pack_row *rows = NULL;
        struct pack_info info;
        const uint8_t *trailer;
        size_t rows_bytes;
        int r;

        if (n < PACK_TRAILER_BYTES)
                return -EBADMSG;
        trailer = p + n - PACK_TRAILER_BYTES;
        r = pack_decode_trailer(trailer, shard, id, &info);
        if (r < 0)
                return r;
        if (n != (uint64_t) info.n_rows * PACK_ROW_BYTES + table_bytes(&info))
                return -EBADMSG;
        rows_bytes = (size_t) info.n_rows * PACK_ROW_BYTES;
        if (le32_load(trailer + 12) !=
            crc32c(0, p + rows_bytes, n - rows_bytes - PACK_TRAILER_BYTES))
                return -EBADMSG;

        rows = new (struct pack_row, info.n_rows);
        if (!rows)
                return -ENOMEM;
        for (uint32_t i = 0; i < info.n_rows; i++)
                if (!row_decode(p + (size_t) i * PACK_ROW_BYTES, &info, i, rows + i))
                        return -EBADMSG;

        *ret_info = info;
        *ret_rows = TAKE_PTR(rows);
        return 0;
}

/* ---- Opening ---- */

bool pack_name_parse(const char *name, uint64_t *ret_id) {
        char segment_name[ID_DIGITS + sizeof(".log")];

        if (strlen(name) <= ID_DIGITS ||
            !(streq(name + ID_DIGITS, PACK_SUFFIX) || streq(name + ID_DIGITS, PACK_SEGMENT_SUFFIX)))
                return false;

        (void) snprintf(segment_name, sizeof(segment_name), "%.*s.log", ID_DIGITS, name);
        return segment_name_parse(segment_name, ret_id);
}

static struct pack *pack_new(const char *dir, const struct pack_info *info) {
        _cleanup_(pack_unrefp) struct pack *p = new0(struct pack, 1);

        if (!p)
                return NULL;

        p->n_refs = 1;
        p->info = *info;
        p->path = segment_path(dir, info->id, PACK_SUFFIX);
        p->data_path =
                segment_path(dir, info->id, info->has_segment ? PACK_SEGMENT_SUFFIX : PACK_SUFFIX);
        return p->path && p->data_path ? TAKE_PTR(p) : NULL;
}

struct pack *pack_ref(struct pack *p) {
        assert(p->n_refs > 0);
        p->n_refs++;
        return p;
}

struct pack *pack_unref(struct pack *p) {
        if (!p || --p->n_refs > 0)
                return NULL;

        mem_free(p->path);
        mem_free(p->data_path);
        mem_free(p->extents);
        return mem_free(p);
}

static int extent_compare(const void *key, const void *e) {
        return CMP(*(const uint64_t *) key, ((const struct pack_extent *) e)->partition_id);
}

const struct pack_extent *pack_extent(const struct pack *p, uint64_t partition_id) {
        if (p->n_extents == 0 || partition_id < p->extents->partition_id ||
            partition_id > p->extents[p->n_extents - 1].partition_id)
                return NULL;

        return bsearch(
                &partition_id, p->extents, p->n_extents, sizeof(*p->extents), extent_compare);
}

/* A missing file and a failing disk count as corruption. */
static int as_corruption(int error) {
        return error == -ENOENT || error == -EIO ? -EBADMSG : error;
}

/* Opens the file if necessary. Return: 0; -EBADMSG the bytes are not all there; -EMFILE, …. */
static int read_at(struct pack_cursor *c, bool is_data, void *p, size_t n, uint64_t pos) {
        struct io_file **file = is_data && c->pack->info.has_segment ? &c->data_file : &c->file;
        ssize_t k;

        if (!*file) {
                k = io_open(c->io,
                            is_data ? c->pack->data_path : c->pack->path,
                            IO_OPEN_READ | (c->is_random ? IO_OPEN_RANDOM : 0),
                            file);
                if (k < 0)
                        return as_corruption((int) k);
        }

        k = -EIO;
        for (unsigned i = 0; i < READ_ATTEMPTS && k == -EIO; i++)
                k = io_pread(*file, p, n, pos, /* flags= */ 0);
        if (k < 0)
                return as_corruption((int) k);
        c->n_bytes_read += (uint64_t) k;
        return (size_t) k == n ? 0 : -EBADMSG;
}

/* Return: 0; -EBADMSG; errors of read_at(). */
static int row_get(struct pack_cursor *c, uint32_t number, uint32_t n_ahead, struct pack_row *ret) {
        const struct pack_info *info = &c->pack->info;

        if (number < c->rows_first || number - c->rows_first >= c->n_rows) {
                uint32_t n = MIN(MIN(n_ahead, c->is_random ? ROWS_PER_RANDOM_READ : ROWS_PER_READ),
                                 info->n_rows - number);
                const uint64_t pos = row_pos(info, number);
                int r;

                if (!grow(c->rows, c->rows_bytes, (size_t) n * PACK_ROW_BYTES))
                        return -ENOMEM;
                c->n_rows = 0;
                r = read_at(c, /* is_data= */ false, c->rows, (size_t) n * PACK_ROW_BYTES, pos);
                if (r == -EBADMSG && n > 1) {
                        n = 1;
                        r = read_at(c, /* is_data= */ false, c->rows, PACK_ROW_BYTES, pos);
                }
                if (r < 0)
                        return r;
                c->rows_first = number;
                c->n_rows = n;
        }

        return row_decode(c->rows + (size_t) (number - c->rows_first) * PACK_ROW_BYTES,
                          info,
                          number,
                          ret)
                       ? 0
                       : -EBADMSG;
}

static int table_read(struct pack *p, struct pack_cursor *c, uint64_t shard) {
        const size_t n = table_bytes(&p->info), at = n - PACK_TRAILER_BYTES;
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        struct pack_info info;
        struct byte_reader b;
        struct io_stat st;
        uint64_t n_rows = 0;
        int r;

        r = io_stat(c->io, p->path, &st);
        if (r < 0)
                return as_corruption(r);
        if (st.size_bytes != pack_file_bytes(&p->info))
                return -EBADMSG;

        bytes = mem_alloc(n);
        p->extents = new (struct pack_extent, p->info.n_extents);
        if (!bytes || !p->extents)
                return -ENOMEM;
        r = read_at(c, /* is_data= */ false, bytes, n, st.size_bytes - n);
        if (r >= 0)
                r = pack_decode_trailer(bytes + at, shard, p->info.id, &info);
        if (r < 0)
                return r;
        if (le32_load(bytes + at + 12) != crc32c(0, bytes, at))
                return -EBADMSG;

        byte_reader_init(&b, bytes, at);
        for (struct pack_extent *e = p->extents; e < p->extents + p->info.n_extents; e++) {
                extent_decode(&b, e);
                if (e->first_row != n_rows || e->n_rows == 0 || e->first_offset >= e->next_offset ||
                    e->next_offset > INT64_MAX ||
                    (e > p->extents && e->partition_id <= e[-1].partition_id))
                        return -EBADMSG;
                n_rows += e->n_rows;
        }
        if (n_rows != p->info.n_rows)
                return -EBADMSG;

        p->n_extents = p->info.n_extents;
        return 0;
}

static int table_rebuild(struct pack *p, struct pack_cursor *c) {
        size_t n_allocated = 0;

        p->extents = mem_free(p->extents);
        for (uint32_t i = 0; i < p->info.n_rows; i++) {
                struct pack_row row;
                int r;

                r = row_get(c, i, ROWS_PER_READ, &row);
                if (r >= 0)
                        r = extents_add(p, &n_allocated, &row);
                if (r < 0)
                        return r == -EINVAL ? -EBADMSG : r;
        }
        return 0;
}

int pack_open(struct io *io,
              const char *dir,
              uint64_t shard,
              const struct pack_info *info,
              struct pack **ret) {
        _cleanup_(pack_unrefp) struct pack *p = pack_new(dir, info);
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = io, .pack = p };
        struct io_stat st;
        int r;

        if (!p)
                return -ENOMEM;

        r = io ? table_read(p, &c, shard) : -EBADMSG;
        if (r == -EBADMSG && io) {
                p->health = PACK_REBUILT;
                r = table_rebuild(p, &c);
        }
        if (r >= 0 && info->has_segment)
                r = as_corruption(io_stat(io, p->data_path, &st));
        if (r == -EBADMSG) {
                p->health = PACK_UNREADABLE;
                p->n_extents = 0;
        } else if (r < 0)
                return r;

        pack_find_spans(p);
        *ret = TAKE_PTR(p);
        return 0;
}

int pack_read_info(
        struct io *io, const char *dir, uint64_t shard, uint64_t id, struct pack_info *ret) {
        _cleanup_(pack_unrefp) struct pack *p = pack_new(dir, &(struct pack_info){ .id = id });
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = io, .pack = p };
        uint8_t trailer[PACK_TRAILER_BYTES];
        struct io_stat st;
        int r;

        if (!p)
                return -ENOMEM;
        r = io_stat(io, p->path, &st);
        if (r < 0)
                return r;
        if (st.size_bytes < sizeof(trailer))
                return -EBADMSG;

        r = read_at(&c,
                    /* is_data= */ false,
                    trailer,
                    sizeof(trailer),
                    st.size_bytes - sizeof(trailer));
        return r < 0 ? r : pack_decode_trailer(trailer, shard, id, ret);
}

/* ---- Reading ---- */

void pack_cursor_done(struct pack_cursor *c) {
        io_file_unref(c->file);
        io_file_unref(c->data_file);
        mem_free(c->rows);
        buf_unref(c->window);
        *c = (struct pack_cursor){ .io = c->io, .pack = c->pack, .n_bytes_read = c->n_bytes_read };
}

void pack_cursor_switch(struct pack_cursor *c, const struct pack *p) {
        if (c->pack != p)
                pack_cursor_done(c);
        c->pack = p;
}

void pack_cursor_expect(struct pack_cursor *c,
                        const struct pack_extent *e,
                        uint64_t offset,
                        uint64_t end_offset,
                        size_t max_bytes) {
        const uint64_t message_bytes =
                e->n_bytes / MAX(e->next_offset - e->first_offset, UINT64_C(1));

        c->end_offset = MIN(
                end_offset,
                offset + 1 + MIN(max_bytes, (size_t) e->n_bytes) / MAX(message_bytes, UINT64_C(1)));
}

size_t pack_cursor_prefetch(struct pack_cursor *c,
                            const struct pack_extent *e,
                            uint64_t offset,
                            size_t max_bytes) {
        const uint64_t row =
                (uint64_t) ((unsigned __int128) (MAX(offset, e->first_offset) - e->first_offset) *
                            e->n_rows / (e->next_offset - e->first_offset));
        const uint64_t skipped = row * e->n_bytes / e->n_rows;
        const size_t n = (size_t) MIN((uint64_t) max_bytes, e->n_bytes - skipped);
        uint64_t pos = skipped;

        if (n == 0 || (!c->file && io_open(c->io, c->pack->path, IO_OPEN_READ, &c->file) < 0))
                return n;
        for (const struct pack_extent *before = c->pack->extents; before < e; before++)
                pos += before->n_bytes;
        io_prefetch(c->file,
                    row_pos(&c->pack->info, e->first_row + (uint32_t) row),
                    ((uint64_t) n * e->n_rows / e->n_bytes + 1) * PACK_ROW_BYTES);
        io_prefetch(c->file, pos, n);
        return n;
}

void pack_cursor_begin(struct pack_cursor *c, const struct pack_extent *e) {
        c->extent = e;
        c->next_row = e->first_row;
        c->next_offset = e->first_offset;
}

bool pack_row_is_before(const struct pack_row *row, enum pack_key what, uint64_t key) {
        if (what == PACK_KEY_OFFSET)
                return row->next_offset <= key;

        return (what == PACK_KEY_APPEND_TIME ? row->append_time_ms : row->max_timestamp_ms) <
               (int64_t) key;
}

static int corruption_error(const struct pack_cursor *c) {
        return c->is_strict ? -EILSEQ : -EBADMSG;
}

/* Like row_get(), and checks that the row can follow the cursor's position. */
static int
row_get_next(struct pack_cursor *c, uint32_t number, uint32_t n_ahead, struct pack_row *ret) {
        int r;

        r = row_get(c, number, n_ahead, ret);
        if (r < 0)
                return r == -EBADMSG ? corruption_error(c) : r;

        return ret->partition_id == c->extent->partition_id && ret->base_offset >= c->next_offset &&
                               ret->next_offset <= c->extent->next_offset
                       ? 0
                       : corruption_error(c);
}

int pack_cursor_seek(struct pack_cursor *c,
                     const struct pack_extent *e,
                     enum pack_key what,
                     uint64_t key) {
        uint32_t high = e->first_row + e->n_rows;
        uint64_t high_offset = e->next_offset;

        pack_cursor_begin(c, e);
        if (what == PACK_KEY_OFFSET && key <= e->first_offset)
                return 0;

        for (unsigned i = 0; c->next_row < high; i++) {
                const uint32_t n = high - c->next_row;
                /* Batches tend to be of one size, so the first probes interpolate. */
                const bool guesses =
                        what == PACK_KEY_OFFSET && i < GUESSES_MAX && key < high_offset;
                const uint32_t middle =
                        c->next_row +
                        (guesses ? (uint32_t) ((unsigned __int128) (key - c->next_offset) * n /
                                               (high_offset - c->next_offset))
                                 : n / 2);
                struct pack_row row;
                int r;

                /* If only a few rows are left, load them all, which costs less than reading them
                 * one by one. */
                if (what != PACK_KEY_OFFSET && n <= ROWS_PER_READ)
                        (void) row_get(c, c->next_row, n, &row);
                r = row_get_next(c, middle, /* n_ahead= */ 1, &row);
                if (r < 0 && r != -EBADMSG)
                        return r;
                /* A corrupt row or a lost range has no times, so the search continues before it. */
                if (r >= 0 && row.n_bytes > 0 && pack_row_is_before(&row, what, key)) {
                        c->next_row = middle + 1;
                        c->next_offset = row.next_offset;
                } else if (r >= 0 && row.n_bytes > 0 && what == PACK_KEY_OFFSET &&
                           row.base_offset <= key) {
                        c->next_row = high = middle;
                        c->next_offset = row.base_offset;
                } else {
                        high = middle;
                        high_offset = r >= 0 ? row.base_offset : high_offset;
                }
        }
        return 0;
}

int pack_cursor_next(struct pack_cursor *c, struct pack_row *ret) {
        const uint32_t first = c->next_row, end = c->extent->first_row + c->extent->n_rows;
        uint64_t good_offset = c->extent->next_offset;

        for (; c->next_row < end; c->next_row++) {
                uint64_t n_ahead = end - c->next_row;
                int r;

                if (c->end_offset > c->next_offset)
                        n_ahead = MIN(n_ahead, c->end_offset - c->next_offset);
                r = row_get_next(c, c->next_row, (uint32_t) n_ahead, ret);
                if (r == -EBADMSG)
                        continue;
                if (r < 0)
                        return r;
                if (c->next_row > first && ret->base_offset > c->next_offset) {
                        good_offset = ret->base_offset;
                        break;
                }

                c->next_row++;
                c->next_offset = ret->next_offset;
                return 1;
        }
        if (c->next_row == first || good_offset == c->next_offset)
                return 0;

        *ret = (struct pack_row){
                .partition_id = c->extent->partition_id,
                .base_offset = c->next_offset,
                .next_offset = good_offset,
                .max_timestamp_ms = -1,
        };
        c->next_offset = good_offset;
        return 1; /* I3 */
}

int pack_cursor_row(struct pack_cursor *c, uint32_t number, struct pack_row *ret) {
        assert(number < c->pack->info.n_rows);
        return row_get(c, number, ROWS_PER_READ, ret);
}

/* How much to read at the batch of @row, judging by the rows after it that are in memory. */
static size_t ahead_bytes(const struct pack_cursor *c, const struct pack_row *row) {
        uint64_t end = (uint64_t) row->pos + row->n_bytes;

        for (uint32_t i = c->next_row; i >= c->rows_first && i - c->rows_first < c->n_rows; i++) {
                /* Unverified, but it only sizes the read. */
                const uint8_t *p = c->rows + (size_t) (i - c->rows_first) * PACK_ROW_BYTES;
                const uint64_t pos = le32_load(p + 32), next_end = pos + le32_load(p + 36);

                if (pos < end || pos > end + READ_GAP_BYTES ||
                    next_end - row->pos > c->ahead_bytes || next_end > c->pack->info.data_bytes)
                        break;
                end = next_end;
        }
        return end - row->pos;
}

static int window_fill(struct pack_cursor *c, uint64_t pos, size_t n) {
        int r;

        c->window_bytes = 0;
        if (!c->window || c->window->n_refs > 1 || n > c->window->capacity) {
                buf_unref(c->window);
                c->window = buf_new(n);
                if (!c->window)
                        return -ENOMEM;
        }

        r = read_at(c, /* is_data= */ true, c->window->data, n, pos);
        if (r < 0)
                return r;
        c->window_pos = pos;
        c->window_bytes = n;
        return 0;
}

int pack_cursor_batch(struct pack_cursor *c, const struct pack_row *row, const uint8_t **ret) {
        const uint8_t *batch;

        if (row->n_bytes == 0 || row->n_bytes > ENTRY_BYTES_MAX)
                return -EBADMSG;

        if (row->pos < c->window_pos ||
            (uint64_t) row->pos + row->n_bytes > c->window_pos + c->window_bytes) {
                const size_t n = ahead_bytes(c, row);
                int r;

                r = window_fill(c, row->pos, n);
                if (r == -EBADMSG && n > row->n_bytes)
                        r = window_fill(c, row->pos, row->n_bytes);
                if (r < 0)
                        return r;
        }

        batch = c->window->data + (row->pos - c->window_pos);
        if (!pack_row_matches(row, batch))
                return corruption_error(c);

        *ret = batch;
        return 0;
}

int pack_verify(struct pack_cursor *c,
                struct pack_place *place,
                uint64_t max_bytes,
                int (*on_bad)(void *userdata, const struct pack_row *row),
                void *userdata) {
        const uint64_t n_before = c->n_bytes_read;

        for (; place->extent < c->pack->n_extents; place->extent++, place->offset = 0) {
                struct pack_row row;
                int r;

                r = pack_cursor_seek(
                        c, c->pack->extents + place->extent, PACK_KEY_OFFSET, place->offset);
                while (r >= 0 && (r = pack_cursor_next(c, &row)) > 0) {
                        const uint8_t *batch;

                        if (row.next_offset <= place->offset)
                                continue;
                        r = pack_cursor_batch(c, &row, &batch);
                        if (r == -EBADMSG)
                                r = on_bad(userdata, &row);
                        if (r < 0)
                                return r;
                        place->offset = row.next_offset;
                        if (c->n_bytes_read - n_before >= max_bytes)
                                return 1;
                }
                if (r < 0)
                        return r;
        }
        return 0;
}

/* ---- Writing ---- */

struct pack_writer {
        struct io *io;
        char *dir;
        uint64_t shard;
        char *segment_path;
        struct pack *pack;
        size_t n_extents_allocated;
        struct io_file *file;
        struct byte_writer data; /* batches that are not written yet */
        struct byte_writer rows;
        uint64_t pos; /* of the next write */
        uint64_t synced_pos;
        bool is_scratch;
};

int pack_writer_new(struct io *io,
                    const char *dir,
                    uint64_t shard,
                    const char *segment_path,
                    uint64_t segment_bytes,
                    struct pack_writer **ret) {
        _cleanup_(pack_writer_freep) struct pack_writer *w = new0(struct pack_writer, 1);
        const struct pack_info info = {
                .id = (io_random_u64(io) >> 1U) + 1,
                .has_segment = segment_path,
                .data_bytes = segment_path ? (uint32_t) segment_bytes : 0,
        };

        if (!w)
                return -ENOMEM;
        if (segment_bytes > UINT32_MAX)
                return -EFBIG;

        w->io = io;
        w->shard = shard;
        w->dir = mem_strdup(dir);
        w->segment_path = segment_path ? mem_strdup(segment_path) : NULL;
        w->pack = pack_new(dir, &info);
        if (!w->dir || !w->pack || (segment_path && !w->segment_path))
                return -ENOMEM;

        *ret = TAKE_PTR(w);
        return 0;
}

struct pack_writer *pack_writer_free(struct pack_writer *w) {
        if (!w)
                return NULL;

        io_file_unref(w->file);
        byte_writer_done(&w->data);
        byte_writer_done(&w->rows);
        pack_unref(w->pack);
        mem_free(w->segment_path);
        mem_free(w->dir);
        return mem_free(w);
}

void pack_writer_make_scratch(struct pack_writer *w) {
        w->is_scratch = true;
}

/* Writes and empties a buffer. The first write creates the file. */
static int writer_flush(struct pack_writer *w, struct byte_writer *buffer) {
        const size_t piece_bytes = w->is_scratch ? SCRATCH_PIECE_BYTES : buffer->size;
        int r = 0;

        if (buffer->size == 0)
                return 0;
        if (!w->file)
                r = io_open(w->io, w->pack->path, IO_OPEN_WRITE | IO_OPEN_CREATE, &w->file);
        for (size_t at = 0; r >= 0 && at < buffer->size; at += piece_bytes)
                r = (w->is_scratch ? io_pwrite
                                   : io_pwrite_paced)(w->file,
                                                      buffer->data + at,
                                                      MIN(buffer->size - at, piece_bytes),
                                                      w->pos + at);
        if (r < 0)
                return r;

        w->pos += buffer->size;
        buffer->size = 0;
        return 0;
}

int pack_writer_add(struct pack_writer *w, const struct pack_row *row, const uint8_t *batch) {
        struct pack_info *info = &w->pack->info;
        struct pack_row copy = *row;
        uint8_t *to;
        int r;

        assert(!batch == (info->has_segment || row->n_bytes == 0));

        if (info->n_rows == UINT32_MAX || (batch && row->n_bytes > UINT32_MAX - info->data_bytes))
                return -EFBIG;
        if (row->n_bytes == 0)
                copy = (struct pack_row){
                        .partition_id = row->partition_id,
                        .base_offset = row->base_offset,
                        .next_offset = row->next_offset,
                        .max_timestamp_ms = -1,
                };
        if (batch) {
                /* The running maximum of the old pack may stem from a batch that has been removed. */
                copy.max_timestamp_ms =
                        (int64_t) be64_get(((const struct batch_header *) batch)->max_timestamp_ms);
                copy.pos = info->data_bytes;
        }
        r = extents_add(w->pack, &w->n_extents_allocated, &copy);
        if (r < 0)
                return r;
        copy.max_timestamp_ms = w->pack->extents[w->pack->n_extents - 1].max_timestamp_ms;

        to = byte_writer_put(&w->rows, PACK_ROW_BYTES);
        if (!to)
                return -ENOMEM;
        row_encode(&copy, info->id, info->n_rows++, to);
        if (copy.append_time_ms > 0) {
                if (info->first_time_ms == 0 || copy.append_time_ms < info->first_time_ms)
                        info->first_time_ms = copy.append_time_ms;
                info->last_time_ms = MAX(info->last_time_ms, copy.append_time_ms);
        }
        if (!batch)
                return 0;

        info->data_bytes += row->n_bytes;
        byte_writer_bytes(&w->data, batch, row->n_bytes);
        if (w->data.failed)
                return -ENOMEM;
        return w->data.size >= WRITE_BUFFER_BYTES ? writer_flush(w, &w->data) : 0;
}

bool pack_writer_is_empty(const struct pack_writer *w) {
        return w->pack->info.n_rows == 0;
}

void pack_writer_set_slot(struct pack_writer *w, struct pack_slot slot) {
        w->pack->info.slot = slot;
}

int pack_writer_sync(struct pack_writer *w) {
        int r;

        r = writer_flush(w, &w->data);
        if (r < 0 || w->is_scratch || w->synced_pos == w->pos)
                return r;

        w->synced_pos = w->pos;
        return io_fdatasync(w->file);
}

int pack_writer_finish(struct pack_writer *w,
                       uint64_t first_index,
                       uint64_t last_index,
                       struct pack **ret) {
        _cleanup_(byte_writer_done) struct byte_writer table = { 0 };
        struct pack *p = w->pack;
        int r;

        assert(first_index <= last_index);

        if (p->info.n_rows == 0) {
                *ret = NULL;
                return 0;
        }

        p->info.first_index = first_index;
        p->info.last_index = last_index;
        p->info.n_extents = (uint32_t) p->n_extents;
        r = table_encode(p, w->shard, &table);
        if (r >= 0)
                r = writer_flush(w, &w->data);
        if (r >= 0)
                r = writer_flush(w, &w->rows);
        if (r >= 0)
                r = writer_flush(w, &table);
        if (r >= 0)
                r = pack_writer_sync(w);
        if (r >= 0 && w->segment_path)
                r = io_link(w->io, w->segment_path, p->data_path);
        if (r >= 0)
                r = io_sync_dir(w->io, w->dir);
        if (r < 0)
                return r;

        pack_find_spans(p);
        *ret = TAKE_PTR(w->pack);
        return 0;
}
