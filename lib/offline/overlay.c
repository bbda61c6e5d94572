/* SPDX-License-Identifier: Apache-2.0 */

#include "offline/overlay.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/datadir.h"
#include "log/journal/replay.h"

#define READ_ATTEMPTS 3u

struct patched_file {
        const struct io_file *file;
        const struct journal_patch *patch;
};

struct overlay {
        struct io_ops ops;
        const struct io_ops *inner;
        struct io *io;
        char *journal_path;
        struct journal_patches patches;
        struct patched_file *files;
        size_t n_files, n_files_allocated;
};

static struct overlay *overlay_of(const struct io *io) {
        return CONTAINER_OF((struct io_ops *) io->ops, struct overlay, ops);
}

static int overlay_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        struct overlay *o = overlay_of(io);
        int r;

        if (!grow(o->files, o->n_files_allocated, o->n_files + 1))
                return -ENOMEM;

        r = o->inner->open(io, path, flags, ret);
        for (size_t i = 0; r >= 0 && i < o->patches.n; i++)
                if (o->patches.items[i].differs && streq(o->patches.items[i].path, path)) {
                        o->files[o->n_files++] =
                                (struct patched_file){ *ret, o->patches.items + i };
                        break;
                }
        return r;
}

static struct patched_file *find_file(const struct overlay *o, const struct io_file *f) {
        for (size_t i = 0; i < o->n_files; i++)
                if (o->files[i].file == f)
                        return o->files + i;
        return NULL;
}

static void overlay_close(struct io_file *f) {
        struct overlay *o = overlay_of(f->io);
        struct patched_file *found = find_file(o, f);

        if (found)
                *found = o->files[--o->n_files];
        o->inner->close(f);
}

static uint64_t patch_end(const struct journal_patch *patch) {
        return patch->row.run_pos + patch->n_bytes;
}

/* Replay extends a segment that was shortened. */
static int overlay_size(struct io_file *f, uint64_t *ret) {
        const struct overlay *o = overlay_of(f->io);
        const struct patched_file *found = find_file(o, f);
        const int r = o->inner->size(f, ret);

        if (r >= 0 && found)
                *ret = MAX(*ret, patch_end(found->patch));
        return r;
}

static ssize_t overlay_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags) {
        const struct overlay *o = overlay_of(f->io);
        const struct patched_file *found = find_file(o, f);
        ssize_t k = o->inner->pread(f, p, n, pos, flags);

        if (found && k >= 0 && (size_t) k < n && pos + (uint64_t) k < patch_end(found->patch)) {
                const size_t n_patched = (size_t) MIN((uint64_t) n, patch_end(found->patch) - pos);

                memset((uint8_t *) p + k, 0, n_patched - (size_t) k);
                k = (ssize_t) n_patched;
        }
        if (found && k > 0) {
                const uint64_t run_pos = found->patch->row.run_pos;
                const uint64_t from = MAX(pos, run_pos);
                const uint64_t to = MIN(pos + (uint64_t) k, patch_end(found->patch));

                if (from < to)
                        memcpy((uint8_t *) p + (from - pos),
                               found->patch->data + (from - run_pos),
                               (size_t) (to - from));
        }
        return k;
}

/* A running node may remove its journal after the mark was read, so a missing file is looked for again. */
static int read_if_marked(struct overlay *o, const char *dir) {
        for (unsigned i = 0; i < READ_ATTEMPTS; i++) {
                struct datadir_info info;
                int r;

                r = datadir_read(o->io, dir, &info);
                if (r < 0 || !(info.has_journal || info.is_guessed))
                        return r;
                r = journal_read(o->io, dir, &o->patches);
                if (r != -ENOENT)
                        return r;
                if (info.is_guessed)
                        return 0;
        }
        return -EBADMSG;
}

int overlay_new(struct io *io, const char *dir, struct overlay **ret) {
        _cleanup_(overlay_freep) struct overlay *o = NULL;
        bool differs = false;
        int r;

        *ret = NULL;
        if (io->ops->open == overlay_open || BUG(JOURNAL_UNSEEN))
                return 0;

        o = new0(struct overlay, 1);
        if (!o)
                return -ENOMEM;
        o->io = io;
        o->inner = io->ops;
        o->journal_path = mem_asprintf("%s/" JOURNAL_FILE_NAME, dir);
        r = o->journal_path ? read_if_marked(o, dir) : -ENOMEM;
        if (r < 0)
                return r;
        for (size_t i = 0; i < o->patches.n; i++)
                differs |= o->patches.items[i].differs;
        if (!differs)
                return 0;

        o->ops = *io->ops;
        o->ops.open = overlay_open;
        o->ops.close = overlay_close;
        o->ops.pread = overlay_pread;
        o->ops.size = overlay_size;
        io->ops = &o->ops;
        *ret = TAKE_PTR(o);
        return 0;
}

struct overlay *overlay_free(struct overlay *o) {
        if (!o)
                return NULL;

        o->io->ops = o->inner;
        journal_patches_done(&o->patches);
        mem_free(o->journal_path);
        mem_free(o->files);
        return mem_free(o);
}

bool overlay_is_stale(const struct overlay *o) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        const int r = io_open(o->io, o->journal_path, IO_OPEN_READ, &file);
        uint8_t block[JOURNAL_BLOCK_BYTES] = {};
        uint32_t salt;

        if (r < 0)
                return r == -ENOENT;

        /* The node may already have created its next journal. */
        return io_pread(file, block, sizeof(block), 0, /* flags= */ 0) >= 0 &&
               journal_header_decode(block, &salt) >= 0 && salt != o->patches.salt;
}
