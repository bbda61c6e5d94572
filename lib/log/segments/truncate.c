/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Truncation: finding the cut, and making it. The policy is in log/recovery.h.
 *
 *  I1  What stays is not written to, but for the header of the group that is cut in two, and the
 *      sector where it ends from now on; where there is no room for a copy, the file's own header too.
 *  I2  Bad bytes that may belong to what stays stay.
 *  I3  Cut short anywhere and begun again, it ends at the same: the cut is found by the entries
 *      that stay.
 *  I4  On a device with sectors above 512 bytes, a sector that holds entries that stay is rewritten
 *      only if the file cannot be copied.
 */
#include "log/recovery.h"

#include "base/alloc.h"
#include "base/bytes.h"
#include "log/segments/cursor.h"
#include "log/segments/window.h"

#define COPY_BYTES (UINT64_C(1) << 20)

/* Where an index stands in a file, and what follows it there. */
struct cut {
        struct segment *segment;
        struct window window;
        bool is_found; /* the index is there, or right before the file: its term */
        uint64_t term;
        uint64_t end_pos;   /* what is behind this goes */
        uint64_t group_pos; /* the group write of which group_bytes stay; 0: none is cut in two */
        size_t group_bytes;
        struct group_header group;
        bool copy_is_optional; /* the file can also be cut in place */
};

static void cut_done(struct cut *c) {
        segment_unref(c->segment);
        window_done(&c->window);
}

/* Walks a group up to an entry of it; what is bad before that is passed over. Return: 0; -EBADMSG that entry
 * is bad. */
static int find_end(const struct cut *c,
                    uint64_t pos,
                    size_t n,
                    uint64_t index,
                    size_t *ret,
                    uint64_t *ret_term) {
        struct segment_cursor cursor;
        struct entry e;
        uint64_t at;
        int r;

        segment_cursor_init(&cursor, c->segment, pos + n, /* read_flags= */ 0);
        segment_cursor_seek(&cursor, pos);
        do {
                r = segment_cursor_next(&cursor, ENTRY_VERIFY_HEADER, &e, &at);
                if (r == -EBADMSG) {
                        r = segment_cursor_resync(&cursor);
                        e.index = 0;
                } else if (r == 0 || (r > 0 && e.index > index))
                        r = -EBADMSG;
        } while (r >= 0 && e.index < index);
        if (r >= 0) {
                *ret = (size_t) (cursor.pos - pos);
                *ret_term = e.term;
        }
        segment_cursor_done(&cursor);
        return MIN(r, 0);
}

/* Where what stays ends with the group, but something stands in its last sector behind it, a cut in two was
 * cut short when its new header was written: what goes would be read as what comes next (I3). */
static int cut_group(struct cut *c, const struct group_header *g, uint64_t pos, uint64_t index) {
        const size_t n = g->length_bytes, n_padded = (size_t) group_padded_bytes(n);
        const uint8_t *p;
        size_t at;
        int r;

        r = find_end(c, pos, n, index, &at, &c->term);
        if (r >= 0)
                r = window_get(&c->window, pos, n_padded, &p);
        if (r < 0)
                return r;

        c->is_found = true;
        c->end_pos = pos + group_padded_bytes(at);
        c->group = *g;
        if (index < g->last_index || !bytes_are_zero(p + n, n_padded - n)) {
                c->group_pos = pos;
                c->group_bytes = at;
        }
        return 0;
}

/* Return: 0; -EBADMSG the header block is bad, or the group that holds the index is. */
static int cut_find(struct cut *c,
                    struct io *io,
                    const char *dir,
                    uint64_t shard,
                    uint64_t first_index,
                    uint64_t index) {
        uint64_t pos = SEGMENT_HEADER_BYTES;
        int r;

        r = segment_open(io, dir, shard, first_index, IO_OPEN_READ | IO_OPEN_WRITE, &c->segment);
        if (r < 0)
                return r;
        r = window_open(&c->window, io, c->segment->path);
        if (r < 0)
                return r;
        r = segment_read_footer(c->segment);
        if (r < 0)
                return r;
        c->segment->is_closed = r > 0;

        c->end_pos = pos;
        if (index + 1 == first_index) {
                c->is_found = true;
                c->term = c->segment->header.previous_term;
                return 0;
        }

        while (pos + LOG_SECTOR_BYTES <= c->window.size) {
                struct segment_footer footer;
                struct group_header g;
                enum place place;

                r = window_look_at(&c->window, pos, c->segment->header.salt, &place, &g, &footer);
                if (r < 0)
                        return r;
                if (place != PLACE_GROUP ||
                    group_padded_bytes(g.length_bytes) > c->window.size - pos) {
                        pos += LOG_SECTOR_BYTES;
                        continue;
                }
                if (g.first_index > index)
                        break;
                if (g.last_index >= index)
                        return cut_group(c, &g, pos, index);
                pos += group_padded_bytes(g.length_bytes);
        }

        c->end_pos = pos; /* I2 */
        return 0;
}

int recovery_find_term(
        struct io *io, const char *dir, uint64_t shard, uint64_t index, uint64_t *ret_term) {
        _cleanup_(cut_done) struct cut cut = {};
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        size_t n;
        int r;

        if (index == 0) {
                *ret_term = 0;
                return 0;
        }

        r = segment_list(io, dir, &indices, &n);
        if (r < 0)
                return r;
        while (n > 1 && indices[n - 1] > index)
                n--;
        if (n == 0)
                return -ENOENT;

        r = cut_find(&cut, io, dir, shard, indices[n - 1], index);
        if (r < 0 && r != -EBADMSG)
                return r;
        if (r < 0 || !cut.is_found)
                return -ENOENT;

        *ret_term = cut.term;
        return 0;
}

/* Writes what stays of the group that is cut in two, under a header that says so. Its sectors
 * between the first and the last stay as they are. */
static int rewrite_group(struct cut *c, struct io_file *file, uint64_t last_index) {
        const size_t n = (size_t) group_padded_bytes(c->group_bytes);
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        const uint8_t *p;
        int r;

        if (c->group_pos == 0)
                return 0;

        bytes = mem_alloc(n);
        if (!bytes)
                return -ENOMEM;
        r = window_get(&c->window, c->group_pos, c->group_bytes, &p);
        if (r < 0)
                return r;

        memcpy(bytes, p, c->group_bytes);
        memset(bytes + c->group_bytes, 0, n - c->group_bytes);
        c->group.last_index = last_index;
        c->group.last_term = c->term;
        c->group.length_bytes = (uint32_t) c->group_bytes;
        c->group.is_weak = false; /* it is synced before anything follows it */
        c->group.commit_index = MIN(c->group.commit_index, last_index);
        c->group.n_zero_sectors = count_zero_sectors(bytes, n);
        group_header_encode(&c->group, c->segment->header.salt, bytes);

        return io_pwrite(file, bytes, n, c->group_pos);
}

/* Fills the copy with empty group writes from the cut up to @end_pos. They can name all entries as
 * durable, because the copy is synced before it gets its name. */
static int
pad_copy(const struct cut *c, struct io_file *file, uint64_t last_index, uint64_t end_pos) {
        const size_t n = (size_t) (end_pos - c->end_pos);
        const struct group_header next = {
                .first_index = last_index + 1,
                .durable_index = last_index,
                .durable_term = c->term,
                .commit_index = c->group.commit_index,
        };
        uint8_t padding[IO_SECTOR_BYTES_MAX];

        if (n == 0)
                return 0;

        group_padding_encode(&next, c->term, c->segment->header.salt, padding, n);
        return io_pwrite(file, padding, n, c->end_pos);
}

/* A copy of what stays takes the file's place, open again, and c->segment refers to it. Return: 0; 1 there is
 * no room for it, or it is optional and the file cannot be read whole: nothing has changed. */
static int replace_file(struct cut *c, struct io *io, const char *dir, uint64_t last_index) {
        const uint64_t end_pos =
                c->is_found ? ALIGN_TO(c->end_pos, (uint64_t) io_sector_size(c->segment->file))
                            : c->end_pos;
        const uint64_t zeroed_pos = end_pos + ZERO_STEP_BYTES_MIN;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) char *path = NULL;
        struct segment_header header = c->segment->header;
        uint64_t free_bytes, total_bytes;
        int r;

        path = mem_asprintf("%s/%s", dir, TRUNCATE_FILE_NAME);
        if (!path)
                return -ENOMEM;

        /* Looked at before: others on the same disk would find it full until this had failed. */
        if (io_space(io, dir, &free_bytes, &total_bytes) >= 0 && free_bytes < zeroed_pos)
                return 1;
        r = segment_make_file(io, path, zeroed_pos, &file);
        if (r < 0)
                return r == -ENOSPC || r == -EDQUOT ? 1 : r;

        for (uint64_t pos = SEGMENT_HEADER_BYTES; pos < c->end_pos;) {
                size_t n = (size_t) MIN(c->end_pos - pos, COPY_BYTES);
                const uint8_t *p;

                r = window_get(&c->window, pos, n, &p);
                if (r < 0)
                        return r;
                r = io_pwrite(file, p, n, pos);
                if (r < 0)
                        return r;
                pos += n;
        }

        r = rewrite_group(c, file, last_index);
        if (r >= 0)
                r = pad_copy(c, file, last_index, end_pos);
        if (r < 0)
                return r;
        if (c->copy_is_optional && c->window.has_unreadable) {
                /* The copy would make a read error permanent. */
                r = io_unlink(io, path);
                return r < 0 ? r : 1;
        }

        header.generation++;
        r = segment_begin(io, file, &header, dir, path, c->segment->path);
        if (r < 0)
                return r;

        io_file_unref(c->segment->file);
        c->segment->file = TAKE_PTR(file);
        c->segment->header = header;
        c->segment->end_pos = end_pos;
        c->segment->zeroed_pos = zeroed_pos;
        return 0;
}

int recovery_align_end(struct segment *s, const char *dir, uint64_t commit_index) {
        _cleanup_(cut_done) struct cut cut = {
                .segment = segment_ref(s),
                .is_found = true,
                .term = s->last_term,
                .end_pos = s->end_pos,
                .group.commit_index = commit_index,
                .copy_is_optional = true,
        };
        struct io *io = s->file->io;
        int r;

        r = window_open(&cut.window, io, s->path);
        return r < 0 ? r : replace_file(&cut, io, dir, s->last_index);
}

/* Whether cutting in place would violate I4, now or with the next append. */
static bool cut_shares_sector(const struct cut *c) {
        const uint32_t sector_bytes = io_sector_size(c->segment->file);

        return sector_bytes > LOG_SECTOR_BYTES && c->is_found &&
               (c->group_pos > 0 || c->end_pos % sector_bytes != 0);
}

/* Makes a closed file one that may be cut where it is: of the next generation, so that no index of what it was
 * counts. That is synced before the footer goes: who begins again without one takes the file for an open one
 * (I3). What else is in the header's block is zero, and a sector does not tear. */
static int reopen_file(const struct cut *c) {
        struct segment_header header = c->segment->header;
        uint8_t block[SEGMENT_HEADER_BYTES];
        int r;

        header.generation++;
        segment_header_encode(&header, block);
        r = io_pwrite(c->segment->file, block, LOG_SECTOR_BYTES, /* pos= */ 0);
        return r < 0 ? r : io_fdatasync(c->segment->file);
}

int recovery_truncate(
        struct io *io, const char *dir, uint64_t shard, uint64_t last_index, uint64_t term) {
        _cleanup_(cut_done) struct cut cut = {};
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        _cleanup_(segment_unrefp) struct segment *first = NULL;
        struct io_stat st;
        size_t n;
        int r;

        r = segment_list(io, dir, &indices, &n);
        if (r < 0)
                return r;

        for (; n > 0 && indices[n - 1] > last_index; n--) {
                r = segment_unlink(io, dir, indices[n - 1]);
                if (r < 0)
                        return r;
        }
        r = io_sync_dir(io, dir);
        if (r < 0)
                return r;
        if (n == 0)
                return recovery_create_segment(io, dir, shard, last_index + 1, term, &first);

        r = cut_find(&cut, io, dir, shard, indices[n - 1], last_index);
        if (r < 0)
                return r;
        if (cut.segment->is_closed && cut.segment->footer.last_index <= last_index)
                return 0; /* all of it stays; recovery_run() makes its successor */

        r = io_stat(io, cut.segment->path, &st);
        if (r < 0)
                return r;
        cut.copy_is_optional = !cut.segment->is_closed && st.n_links <= 1;
        if (!cut.copy_is_optional || cut_shares_sector(&cut)) {
                r = replace_file(&cut, io, dir, last_index);
                if (r <= 0)
                        return r;
        }
        /* A backup that links an open file uses only its committed entries. */
        if (st.n_links > 1 && cut.segment->is_closed)
                return -ENOSPC; /* it is somebody else's too */
        if (cut.segment->is_closed) {
                r = reopen_file(&cut);
                if (r < 0)
                        return r;
        }

        r = rewrite_group(&cut, cut.segment->file, last_index);
        if (r < 0)
                return r;

        return zero_behind(cut.segment->file, cut.end_pos, cut.window.size);
}
