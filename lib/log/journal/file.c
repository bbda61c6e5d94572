/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/file.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/journal/record.h"

/* The file takes at most this fraction of the free space above the reserve. */
#define SPACE_PART 8u

/* Writes the header, and finds out in doing so whether direct I/O works. */
static int write_header(struct journal_file *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *direct = NULL;
        int r;

        journal_header_encode(f->salt, f->record);
        journal_header_encode(f->salt, f->record + JOURNAL_BLOCK_BYTES);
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
        const uint64_t size = JOURNAL_RING_POS + f->ring_bytes + f->record_bytes_max;
        _cleanup_(mem_freep) char *from = mem_asprintf("%s/incoming/" JOURNAL_FILE_NAME, dir);
        _cleanup_(mem_freep) char *to = mem_asprintf("%s/" JOURNAL_FILE_NAME, dir);
        uint64_t free_bytes, total_bytes;
        int r;

        if (!from || !to ||
            (io_space(f->io, dir, &free_bytes, &total_bytes) >= 0 &&
             free_bytes < MIN(f->reserve_bytes, total_bytes / SPACE_PART) + size * SPACE_PART))
                return 0;
        f->memory = mem_alloc(f->record_bytes_max + JOURNAL_BLOCK_BYTES);
        if (!f->memory)
                return 0;
        f->record = f->memory + -(uintptr_t) f->memory % JOURNAL_BLOCK_BYTES;

        r = segment_make_file(f->io, from, size, &f->file);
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
        return r < 0 ? r : datadir_mark_journal(f->dir, /* has_journal= */ true);
}

int journal_file_write(const struct journal_file *f, uint64_t sequence, size_t n) {
        const int r = io_pwrite(f->file, f->record, n, JOURNAL_RING_POS + sequence % f->ring_bytes);

        return r < 0 || BUG(SKIP_FSYNC) ? r : io_fdatasync(f->file);
}

void journal_file_done(struct journal_file *f) {
        f->file = io_file_unref(f->file);
        f->record = f->memory = mem_free(f->memory);
}

int journal_file_remove(struct io *io, struct datadir *dir) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" JOURNAL_FILE_NAME, datadir_path(dir));
        int r;

        r = path ? datadir_mark_journal(dir, /* has_journal= */ false) : -ENOMEM;
        if (r >= 0)
                r = io_unlink(io, path);
        return r < 0 && r != -ENOENT ? r : io_sync_dir(io, datadir_path(dir));
}
