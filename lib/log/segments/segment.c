/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Segment files: the coding of their blocks (the tables are in log/format.h) and the steps by which
 * a file is made, begun and closed. What they hold is writes.c's to write and recovery.c's to
 * judge.
 *
 *  I1  A decoder looks at nothing but magic and version before the checksum is right.
 *  I2  A file gets its final name only when its header is synced, and a header only when its space
 *      is zeroed and synced; so under a final name there is never a file without a header.
 *  I3  A footer is synced before a file that follows gets its header.
 *  I4  A closed file ends behind its footer, but for zeroes that are still to be cut off.
 */
#include "log/segments/segment.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/bytes.h"
#include "base/crc32c.h"

#define SEGMENT_MAGIC UINT32_C(0x47535244) /* "DRSG" */
#define GROUP_MAGIC UINT32_C(0x57475244)   /* "DRGW" */
#define FOOTER_MAGIC UINT32_C(0x46535244)  /* "DRSF" */

/* In the number of zero sectors. */
#define GROUP_WEAK (UINT32_C(1) << 31)

#define ZERO_CHUNK_BYTES (UINT64_C(64) << 10) /* stays in a cache */
/* A sync of the log waits behind at most this many zeroes in the device's queue. */
#define ZERO_PIECE_BYTES (UINT64_C(256) << 10)
#define INDEX_DIGITS 20u
#define LOOK_BYTES (64u << 10)

static_assert(SEGMENT_HEADER_BYTES % LOG_SECTOR_BYTES == 0, "groups begin on a sector");
static_assert(SEGMENT_HEADER_BYTES % IO_SECTOR_BYTES_MAX == 0,
              "no group shares the header's sector");
static_assert(SEGMENT_FOOTER_BYTES == LOG_SECTOR_BYTES, "a footer does not tear");
static_assert(GROUP_HEADER_BYTES <= LOG_SECTOR_BYTES, "a group's header does not tear");
static_assert(GROUP_HEADER_BYTES % 8 == 0, "entries begin on a boundary");

char *segment_path(const char *dir, uint64_t first_index, const char *suffix) {
        return mem_asprintf("%s/%020" PRIu64 "%s", dir, first_index, suffix);
}

/* 20 digits and @suffix. */
static bool name_parse(const char *name, const char *suffix, uint64_t *ret_first_index) {
        uint64_t v = 0;

        if (strlen(name) <= INDEX_DIGITS || !streq(name + INDEX_DIGITS, suffix))
                return false;

        for (unsigned i = 0; i < INDEX_DIGITS; i++) {
                if (name[i] < '0' || name[i] > '9' || __builtin_mul_overflow(v, UINT64_C(10), &v) ||
                    __builtin_add_overflow(v, (uint64_t) (name[i] - '0'), &v))
                        return false;
        }
        if (v == 0)
                return false;

        *ret_first_index = v;
        return true;
}

bool segment_name_parse(const char *name, uint64_t *ret_first_index) {
        return name_parse(name, ".log", ret_first_index);
}

bool index_name_parse(const char *name, uint64_t *ret_first_index) {
        return name_parse(name, ".idx", ret_first_index) ||
               name_parse(name, ".idx.new", ret_first_index);
}

int segment_list(struct io *io, const char *dir, uint64_t **ret, size_t *ret_n) {
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        size_t n_names, n = 0;
        char **names;
        int r;

        r = io_list(io, dir, &names, &n_names);
        if (r < 0)
                return r;

        indices = new (uint64_t, MAX(n_names, (size_t) 1));
        for (size_t i = 0; indices && i < n_names; i++)
                n += segment_name_parse(names[i], indices + n);
        io_names_free(names, n_names);
        if (!indices)
                return -ENOMEM;

        *ret = TAKE_PTR(indices);
        *ret_n = n;
        return 0;
}

int segment_unlink(struct io *io, const char *dir, uint64_t first_index) {
        static const char *const suffixes[] = { ".idx", ".log" };

        for (size_t i = 0; i < ELEMENTSOF(suffixes); i++) {
                _cleanup_(mem_freep) char *path = segment_path(dir, first_index, suffixes[i]);
                int r;

                if (!path)
                        return -ENOMEM;
                r = io_unlink(io, path);
                if (r < 0 && r != -ENOENT)
                        return r;
        }

        return 0;
}

uint32_t segment_new_salt(struct io *io) {
        uint32_t salt = 0;

        while (salt == 0)
                io_random(io, &salt, sizeof(salt));

        return salt;
}

int segment_new(struct io_file *file,
                const char *dir,
                const struct segment_header *header,
                struct segment **ret) {
        struct segment *s;

        assert(file);
        assert(header->first_index > 0);

        s = new0(struct segment, 1);
        if (!s)
                return -ENOMEM;

        s->path = segment_path(dir, header->first_index, ".log");
        if (!s->path) {
                mem_free(s);
                return -ENOMEM;
        }

        s->n_refs = 1;
        s->file = io_file_ref(file);
        s->header = *header;
        s->last_index = header->first_index - 1;
        s->last_term = header->previous_term;
        s->end_pos = SEGMENT_HEADER_BYTES;

        *ret = s;
        return 0;
}

struct segment *segment_ref(struct segment *s) {
        assert(s->n_refs > 0);
        s->n_refs++;
        return s;
}

struct segment *segment_unref(struct segment *s) {
        if (!s)
                return NULL;

        assert(s->n_refs > 0);
        if (--s->n_refs > 0)
                return NULL;

        if (s->rows)
                s->free_rows(s);
        io_file_unref(s->file);
        mem_free(s->path);
        mem_free(s->marks);
        return mem_free(s);
}

void segment_note_group(struct segment *s, uint64_t first_index, uint64_t pos) {
        const struct segment_mark *last = s->n_marks > 0 ? s->marks + s->n_marks - 1 : NULL;

        assert(!last || (pos > last->pos && first_index >= last->first_index));

        if (pos - (last ? last->pos : SEGMENT_HEADER_BYTES) < SEGMENT_MARK_BYTES ||
            !grow(s->marks, s->n_marks_allocated, s->n_marks + 1))
                return;

        s->marks[s->n_marks++] = (struct segment_mark){ .first_index = first_index, .pos = pos };
}

/* How many marks there are up to an index. */
static size_t marks_up_to(const struct segment *s, uint64_t index) {
        size_t low = 0, high = s->n_marks;

        while (low < high) {
                size_t middle = low + (high - low) / 2;

                if (s->marks[middle].first_index <= index)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low;
}

void segment_find_range(const struct segment *s,
                        uint64_t from_index,
                        uint64_t to_index,
                        uint64_t *ret_pos,
                        uint64_t *ret_end_pos) {
        size_t from = marks_up_to(s, from_index), to = marks_up_to(s, to_index);

        assert(ret_pos);
        assert(ret_end_pos);

        *ret_pos = from > 0 ? s->marks[from - 1].pos : SEGMENT_HEADER_BYTES;
        *ret_end_pos = to < s->n_marks ? s->marks[to].pos : s->end_pos;
}

int segment_open(struct io *io,
                 const char *dir,
                 uint64_t shard,
                 uint64_t first_index,
                 unsigned flags,
                 struct segment **ret) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) char *path = NULL;
        _cleanup_(mem_freep) uint8_t *block = NULL;
        struct segment_header header;
        ssize_t n;
        int r;

        path = segment_path(dir, first_index, ".log");
        block = mem_alloc(SEGMENT_HEADER_BYTES);
        if (!path || !block)
                return -ENOMEM;

        r = io_open(io, path, flags, &file);
        if (r < 0)
                return r;

        n = io_pread(file, block, SEGMENT_HEADER_BYTES, 0, /* flags= */ 0);
        if (n < 0)
                return (int) n;
        if (n < (ssize_t) SEGMENT_HEADER_BYTES)
                return -EBADMSG;

        r = segment_header_decode(block, &header);
        if (r < 0)
                return r;
        if (header.shard != shard || header.first_index != first_index)
                return -EBADMSG;

        return segment_new(file, dir, &header, ret);
}

/* Whether a good footer ends at a position, which is taken. Return: 1; 0; errors but -EIO. */
static int read_footer_before(struct segment *s, uint64_t end) {
        uint8_t block[SEGMENT_FOOTER_BYTES];
        struct segment_footer footer;
        ssize_t n;

        if (end < SEGMENT_HEADER_BYTES + SEGMENT_FOOTER_BYTES)
                return 0;

        n = io_pread(s->file, block, sizeof(block), end - sizeof(block), /* flags= */ 0);
        if (n < 0 && n != -EIO)
                return (int) n;
        if (n != sizeof(block) || segment_footer_decode(block, s->header.salt, &footer) < 0 ||
            footer.pos != end - sizeof(block) || footer.last_index < s->header.first_index - 1)
                return 0;

        s->footer = footer;
        return 1;
}

/* Behind the last sector that is not zero. Return: 0; -ENOMEM; -EIO. */
static int find_nonzero_end(const struct segment *s, uint64_t size, uint64_t *ret) {
        _cleanup_(mem_freep) uint8_t *p = mem_alloc(LOOK_BYTES);

        if (!p)
                return -ENOMEM;

        while (size > 0) {
                size_t n = (size_t) MIN(size, (uint64_t) LOOK_BYTES);

                if (io_pread(s->file, p, n, size - n, /* flags= */ 0) != (ssize_t) n)
                        return -EIO;
                for (; n > 0 && bytes_are_zero(p + n - LOG_SECTOR_BYTES, LOG_SECTOR_BYTES);
                     n -= LOG_SECTOR_BYTES)
                        size -= LOG_SECTOR_BYTES;
                if (n > 0)
                        break;
        }

        *ret = size;
        return 0;
}

/* Whether a good footer is the last of the file but for zeroes (I4). Return: 1; 0; errors. */
static int find_footer(struct segment *s, uint64_t size) {
        uint64_t end;
        int r;

        if (size % LOG_SECTOR_BYTES != 0)
                return 0;
        r = read_footer_before(s, size);
        if (r != 0)
                return r;
        r = find_nonzero_end(s, size, &end);
        if (r < 0)
                return r == -EIO ? 0 : r;
        return end < size ? read_footer_before(s, end) : 0;
}

int segment_read_footer(struct segment *s) {
        uint64_t size, size_now;
        int r;

        r = io_file_size(s->file, &size);
        if (r < 0)
                return r;
        r = find_footer(s, size);
        if (r == 0 && io_file_size(s->file, &size_now) >= 0 && size_now < size) {
                size = size_now; /* a node that runs has just cut the zeroes off */
                r = find_footer(s, size);
        }
        if (r < 0)
                return r;

        s->is_closed = true;
        s->end_pos = MAX(size - size % LOG_SECTOR_BYTES, (uint64_t) SEGMENT_HEADER_BYTES);
        s->zeroed_pos = 0;
        if (r == 0)
                return 0;

        s->last_index = s->footer.last_index;
        s->last_term = s->footer.last_term;
        s->last_time_ms = s->footer.last_time_ms;
        s->n_entries = s->footer.n_entries;
        s->end_pos = s->footer.pos;
        s->zeroed_pos = size;
        return 1;
}

int segment_closed_bytes(
        struct io *io, const char *dir, uint64_t shard, uint64_t first_index, uint64_t *ret) {
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        int r;

        r = segment_open(io, dir, shard, first_index, IO_OPEN_READ, &s);
        if (r < 0)
                return r;
        r = segment_read_footer(s);
        if (r <= 0)
                return r < 0 ? r : -EBADMSG;

        *ret = s->end_pos + SEGMENT_FOOTER_BYTES;
        return 0;
}

int segment_zero(struct io_file *file, uint64_t from_pos, uint64_t to_pos) {
        const size_t chunk = (size_t) MIN(to_pos - from_pos, ZERO_CHUNK_BYTES);
        _cleanup_(mem_freep) uint8_t *zeroes = NULL;

        assert(from_pos <= to_pos);

        if (from_pos == to_pos)
                return 0;

        zeroes = mem_alloc0(chunk);
        if (!zeroes)
                return -ENOMEM;

        for (uint64_t piece_pos = from_pos; from_pos < to_pos;) {
                size_t n = (size_t) MIN(to_pos - from_pos, (uint64_t) chunk);
                int r;

                r = io_pwrite(file, zeroes, n, from_pos);
                if (r < 0)
                        return r;
                from_pos += n;

                if (from_pos - piece_pos >= ZERO_PIECE_BYTES) {
                        r = io_write_back(file, piece_pos, from_pos);
                        if (r < 0)
                                return r;
                        piece_pos = from_pos;
                }
        }

        return 0;
}

static int make_file(struct io *io,
                     const char *path,
                     uint64_t zeroed_pos,
                     bool allocates,
                     struct io_file **ret) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        assert(zeroed_pos >= SEGMENT_HEADER_BYTES);

        r = io_unlink(io, path);
        if (r < 0 && r != -ENOENT)
                return r;

        r = io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        if (r < 0)
                return r;

        r = allocates ? io_allocate(file, 0, zeroed_pos) : -EOPNOTSUPP;
        if (r == -EOPNOTSUPP)
                r = segment_zero(file, 0, zeroed_pos);
        if (r >= 0)
                r = io_fdatasync(file);
        if (r < 0) {
                (void) io_unlink(io, path); /* the first error counts; a start removes it too */
                return r;
        }

        *ret = TAKE_PTR(file);
        return 0;
}

int segment_make_file(struct io *io, const char *path, uint64_t zeroed_pos, struct io_file **ret) {
        return make_file(io, path, zeroed_pos, /* allocates= */ false, ret);
}

int segment_allocate_file(struct io *io,
                          const char *path,
                          uint64_t zeroed_pos,
                          struct io_file **ret) {
        return make_file(io, path, zeroed_pos, /* allocates= */ true, ret);
}

int segment_begin(struct io *io,
                  struct io_file *file,
                  const struct segment_header *header,
                  const char *dir,
                  const char *from,
                  const char *to) {
        _cleanup_(mem_freep) uint8_t *block = NULL;
        int r;

        block = mem_alloc(SEGMENT_HEADER_BYTES);
        if (!block)
                return -ENOMEM;

        segment_header_encode(header, block);
        r = io_pwrite(file, block, SEGMENT_HEADER_BYTES, 0);
        if (r < 0)
                return r;
        r = io_fdatasync(file);
        if (r < 0)
                return r;
        r = io_rename(io, from, to); /* I2 */
        if (r < 0)
                return r;

        return io_sync_dir(io, dir);
}

static int put_footer(struct io_file *file, const struct segment_footer *footer, uint32_t salt) {
        uint8_t block[SEGMENT_FOOTER_BYTES];

        segment_footer_encode(footer, salt, block);
        return io_pwrite(file, block, sizeof(block), footer->pos);
}

int segment_close(struct io_file *file, const struct segment_footer *footer, uint32_t salt) {
        int r;

        r = put_footer(file, footer, salt);
        if (r < 0)
                return r;
        r = io_truncate(file, footer->pos + SEGMENT_FOOTER_BYTES);
        if (r < 0)
                return r;

        return io_fdatasync(file);
}

int segment_write_footer(struct io_file *file, const struct segment_footer *footer, uint32_t salt) {
        int r;

        r = put_footer(file, footer, salt);
        return r < 0 ? r : io_fdatasync(file);
}

void segment_header_encode(const struct segment_header *h, uint8_t p[static SEGMENT_HEADER_BYTES]) {
        memset(p, 0, SEGMENT_HEADER_BYTES);
        le32_store(p + 4, SEGMENT_MAGIC);
        le32_store(p + 8, LOG_FORMAT_VERSION);
        le64_store(p + 16, h->shard);
        le64_store(p + 24, h->first_index);
        le64_store(p + 32, h->generation);
        le32_store(p + 40, h->salt);
        le64_store(p + 48, (uint64_t) h->created_ms);
        le64_store(p + 56, h->previous_term);
        le32_store(p, crc32c(0, p + 4, SEGMENT_HEADER_BYTES - 4));
}

int segment_header_decode(const uint8_t p[static SEGMENT_HEADER_BYTES],
                          struct segment_header *ret) {
        if (le32_load(p + 4) != SEGMENT_MAGIC ||
            crc32c(0, p + 4, SEGMENT_HEADER_BYTES - 4) != le32_load(p))
                return -EBADMSG;
        if (le32_load(p + 8) > LOG_FORMAT_VERSION)
                return -EPROTONOSUPPORT;
        if (le32_load(p + 8) == 0 || le64_load(p + 24) == 0 || le32_load(p + 40) == 0)
                return -EBADMSG;

        *ret = (struct segment_header){
                .shard = le64_load(p + 16),
                .first_index = le64_load(p + 24),
                .generation = le64_load(p + 32),
                .salt = le32_load(p + 40),
                .created_ms = (int64_t) le64_load(p + 48),
                .previous_term = le64_load(p + 56),
        };
        return 0;
}

void segment_footer_encode(const struct segment_footer *f,
                           uint32_t salt,
                           uint8_t p[static SEGMENT_FOOTER_BYTES]) {
        memset(p, 0, SEGMENT_FOOTER_BYTES);
        le32_store(p + 4, FOOTER_MAGIC);
        le64_store(p + 8, f->last_index);
        le64_store(p + 16, f->last_term);
        le64_store(p + 24, f->commit_index);
        le64_store(p + 32, f->n_entries);
        le64_store(p + 40, f->pos);
        le64_store(p + 48, (uint64_t) f->last_time_ms);
        le32_store(p, crc32c(salt, p + 4, SEGMENT_FOOTER_BYTES - 4));
}

int segment_footer_decode(const uint8_t p[static SEGMENT_FOOTER_BYTES],
                          uint32_t salt,
                          struct segment_footer *ret) {
        struct segment_footer f;

        if (le32_load(p + 4) != FOOTER_MAGIC ||
            crc32c(salt, p + 4, SEGMENT_FOOTER_BYTES - 4) != le32_load(p))
                return -EBADMSG;

        f = (struct segment_footer){
                .last_index = le64_load(p + 8),
                .last_term = le64_load(p + 16),
                .commit_index = le64_load(p + 24),
                .n_entries = le64_load(p + 32),
                .pos = le64_load(p + 40),
                .last_time_ms = (int64_t) le64_load(p + 48),
        };
        if (f.pos < SEGMENT_HEADER_BYTES || f.pos % LOG_SECTOR_BYTES != 0 ||
            f.commit_index > f.last_index)
                return -EBADMSG;

        *ret = f;
        return 0;
}

void group_header_encode(const struct group_header *g,
                         uint32_t salt,
                         uint8_t p[static GROUP_HEADER_BYTES]) {
        le32_store(p + 4, GROUP_MAGIC);
        le64_store(p + 8, g->first_index);
        le64_store(p + 16, g->last_index);
        le64_store(p + 24, g->last_term);
        le32_store(p + 32, g->length_bytes);
        le32_store(p + 36, g->n_zero_sectors | (g->is_weak ? GROUP_WEAK : 0));
        le64_store(p + 40, g->durable_index);
        le64_store(p + 48, g->commit_index);
        le64_store(p + 56, g->durable_term);
        le32_store(p, crc32c(salt, p + 4, GROUP_HEADER_BYTES - 4));
}

int group_header_decode(const uint8_t p[static GROUP_HEADER_BYTES],
                        uint32_t salt,
                        struct group_header *ret) {
        struct group_header g;

        if (le32_load(p + 4) != GROUP_MAGIC)
                return -EBADMSG;
        if (!BUG(TRUST_LENGTH) && crc32c(salt, p + 4, GROUP_HEADER_BYTES - 4) != le32_load(p))
                return -EBADMSG;

        g = (struct group_header){
                .first_index = le64_load(p + 8),
                .last_index = le64_load(p + 16),
                .last_term = le64_load(p + 24),
                .length_bytes = le32_load(p + 32),
                .n_zero_sectors = le32_load(p + 36) & ~GROUP_WEAK,
                .is_weak = le32_load(p + 36) & GROUP_WEAK,
                .durable_index = le64_load(p + 40),
                .commit_index = le64_load(p + 48),
                .durable_term = le64_load(p + 56),
        };
        if (g.first_index == 0 || g.last_index < g.first_index - 1 || g.last_index == UINT64_MAX)
                return -EBADMSG;
        if (g.length_bytes < GROUP_HEADER_BYTES || g.length_bytes > GROUP_BYTES_MAX ||
            (g.length_bytes == GROUP_HEADER_BYTES) != (g.last_index == g.first_index - 1))
                return -EBADMSG;
        if (g.n_zero_sectors >= group_padded_bytes(g.length_bytes) / LOG_SECTOR_BYTES)
                return -EBADMSG;
        if (g.durable_index >= g.first_index || g.commit_index > g.last_index)
                return -EBADMSG;

        *ret = g;
        return 0;
}

void group_padding_encode(const struct group_header *next,
                          uint64_t previous_term,
                          uint32_t salt,
                          uint8_t *p,
                          size_t n) {
        struct group_header empty = *next;

        assert(n % LOG_SECTOR_BYTES == 0);

        empty.last_index = next->first_index - 1;
        empty.last_term = previous_term;
        empty.commit_index = MIN(next->commit_index, empty.last_index);
        empty.length_bytes = GROUP_HEADER_BYTES;
        empty.n_zero_sectors = 0;

        memset(p, 0, n);
        if (n > 0)
                group_header_encode(&empty, salt, p);
        for (size_t at = LOG_SECTOR_BYTES; at < n; at += LOG_SECTOR_BYTES)
                memcpy(p + at, p, GROUP_HEADER_BYTES);
}

uint32_t count_zero_sectors(const uint8_t *p, size_t n) {
        uint32_t n_zero = 0;

        assert(n % LOG_SECTOR_BYTES == 0);

        for (size_t i = 0; i < n; i += LOG_SECTOR_BYTES)
                n_zero += le64_load(p + i) == 0 && bytes_are_zero(p + i, LOG_SECTOR_BYTES);

        return n_zero;
}
