/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/file.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/journal/stamp.h"

/* The file takes at most this fraction of the free space above the reserve. */
#define SPACE_PART 8u
/* Larger writes would make the page cache use larger pages, which each record then dirties whole. */
#define FILL_BYTES ((size_t) 64 << 10)

/* Stamps the whole ring, so that a part that is zeroed later does not look unused. */
static int fill_ring(const struct journal_file *f) {
        const size_t size = journal_file_bytes(&f->header);
        const size_t step = MIN(FILL_BYTES, journal_record_bytes_max(&f->header));
        int r = 0;

        for (size_t pos = JOURNAL_RING_POS; r >= 0 && pos < size; pos += step) {
                const size_t n = MIN(step, size - pos);

                journal_stamp_unused(&f->header, pos, f->stamped, n);
                r = io_pwrite(f->file, f->stamped, n, pos);
        }
        return r < 0 ? r : io_fdatasync(f->file);
}

/* Writes the header, and finds out in doing so whether direct I/O works. */
static int write_header(struct journal_file *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *direct = NULL;
        int r;

        journal_header_encode(&f->header, f->record);
        journal_header_encode(&f->header, f->record + JOURNAL_BLOCK_BYTES);
        r = f->is_cached ? -EINVAL
                         : io_open(f->io, path, IO_OPEN_WRITE | IO_OPEN_UNCACHED, &direct);
        if (r >= 0)
                r = io_pwrite(direct, f->record, JOURNAL_RING_POS, 0);
        if (r >= 0) {
                io_file_unref(f->file);
                f->file = TAKE_PTR(direct);
        } else if (r == -EINVAL)
                r = io_pwrite(f->file, f->record, JOURNAL_RING_POS, 0);
        return r < 0 ? r : io_fdatasync(f->file);
}

int journal_file_create(struct journal_file *f) {
        const char *dir = datadir_path(f->dir);
        const bool is_stamped = f->header.format == JOURNAL_FORMAT_STAMPED;
        const uint64_t size = journal_file_bytes(&f->header);
        const size_t n_max = journal_record_bytes_max(&f->header);
        _cleanup_(mem_freep) char *from = mem_asprintf("%s/incoming/" JOURNAL_FILE_NAME, dir);
        _cleanup_(mem_freep) char *to = mem_asprintf("%s/" JOURNAL_FILE_NAME, dir);
        uint64_t free_bytes, total_bytes;
        int r;

        if (!from || !to ||
            (io_space(f->io, dir, &free_bytes, &total_bytes) >= 0 &&
             free_bytes < MIN(f->reserve_bytes, total_bytes / SPACE_PART) + size * SPACE_PART))
                return 0;
        f->memory = mem_alloc(2 * n_max + JOURNAL_BLOCK_BYTES);
        if (!f->memory)
                return 0;
        f->record = f->memory + -(uintptr_t) f->memory % JOURNAL_BLOCK_BYTES;
        f->stamped = f->record + n_max;
        f->capacity = is_stamped ? journal_stamped_capacity(n_max) : n_max;

        r = segment_make_file(f->io, from, is_stamped ? JOURNAL_RING_POS : size, &f->file);
        if (r >= 0 && is_stamped)
                r = fill_ring(f);
        if (r >= 0)
                r = write_header(f, from);
        if (r >= 0)
                r = io_rename(f->io, from, to);
        if (r < 0) {
                journal_file_done(f);
                (void) io_unlink(f->io, from); /* or the next start does */
                return r == -EIO ? r : 0;
        }

        r = io_sync_dir(f->io, dir);
        return r < 0 ? r : datadir_mark_journal(f->dir, journal_mark(&f->header));
}

int journal_file_write(const struct journal_file *f, uint64_t sequence, size_t n) {
        const bool is_stamped = f->header.format == JOURNAL_FORMAT_STAMPED;
        int r;

        if (is_stamped)
                journal_stamp(&f->header, sequence, f->record, n, f->stamped);
        r = io_pwrite(f->file,
                      is_stamped ? f->stamped : f->record,
                      journal_record_space(&f->header, n),
                      journal_record_pos(&f->header, sequence));
        return r < 0 || BUG(SKIP_FSYNC) ? r : io_fdatasync(f->file);
}

void journal_file_done(struct journal_file *f) {
        f->file = io_file_unref(f->file);
        f->stamped = f->record = f->memory = mem_free(f->memory);
}

int journal_file_remove(struct io *io, struct datadir *dir) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" JOURNAL_FILE_NAME, datadir_path(dir));
        int r;

        r = path ? datadir_mark_journal(dir, /* mark= */ 0) : -ENOMEM;
        if (r >= 0)
                r = io_unlink(io, path);
        return r < 0 && r != -ENOENT ? r : io_sync_dir(io, datadir_path(dir));
}
