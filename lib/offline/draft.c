/* SPDX-License-Identifier: Apache-2.0 */

#include "offline/draft.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/crc32c.h"

/* Listing a directory looks this far past the zeroes that end a file for what a node has written. */
#define AFTER_BYTES ((size_t) 1 << 20)

enum change_kind {
        CHANGE_NAME, /* the name refers to the file, or to nothing if that is NULL */
        CHANGE_WRITE,
        CHANGE_SIZE, /* to pos */
};

/* A file is identified by its path on the disk. A file that the draft has created gets a unique path
 * that ends with a slash. */
struct change {
        enum change_kind kind;
        char *name;
        char *file;
        uint64_t pos;
        size_t n;
        uint8_t *data;     /* NULL for zeroes */
        uint32_t checksum; /* of the bytes that the disk had there */
};

struct handle {
        struct io_file *open;
        char *file;
};

struct draft {
        struct io_ops reading, writing;
        const struct io_ops *disk;
        struct io *io;
        void *userdata;
        struct change *changes; /* oldest first */
        size_t n_changes, n_changes_allocated, n_changes_before;
        struct handle *handles; /* of the open files that the draft can affect */
        size_t n_handles, n_handles_allocated;
};

static int draft_unlink(struct io *io, const char *path);

static bool is_writing(const struct io *io) {
        return io->ops->unlink == draft_unlink;
}

static struct draft *draft_of(const struct io *io) {
        struct io_ops *ops = (struct io_ops *) io->ops;

        return is_writing(io) ? CONTAINER_OF(ops, struct draft, writing)
                              : CONTAINER_OF(ops, struct draft, reading);
}

static bool is_new(const char *file) {
        return file[strlen(file) - 1] == '/';
}

static bool is_in(const char *path, const char *dir, size_t n_dir) {
        return path && strncmp(path, dir, n_dir) == 0 && path[n_dir] == '/';
}

/* ---- Changes ---- */

static void change_done(struct change *c) {
        mem_free(c->name);
        mem_free(c->file);
        mem_free(c->data);
}

/* Takes c.data. */
static int add_change(struct draft *d, struct change c, const char *name, const char *file) {
        c.name = name ? mem_strdup(name) : NULL;
        c.file = file ? mem_strdup(file) : NULL;
        if ((name && !c.name) || (file && !c.file) ||
            !grow(d->changes, d->n_changes_allocated, d->n_changes + 1)) {
                change_done(&c);
                return -ENOMEM;
        }
        d->changes[d->n_changes++] = c;
        return 0;
}

static int set_name(struct draft *d, const char *name, const char *file) {
        return add_change(d, (struct change){ .kind = CHANGE_NAME }, name, file);
}

static const char *resolve(const struct draft *d, const char *name) {
        for (size_t i = d->n_changes; i-- > 0;)
                if (d->changes[i].name && streq(d->changes[i].name, name))
                        return d->changes[i].file;
        return name;
}

static bool alters(const struct change *c, const char *file) {
        return c->kind != CHANGE_NAME && streq(c->file, file);
}

/* Changes @size from that on the disk to that in the draft. Returns the file's last change, or NULL. */
static const struct change *resize(const struct draft *d, const char *file, uint64_t *size) {
        const struct change *last = NULL;

        for (size_t i = 0; i < d->n_changes; i++)
                if (alters(d->changes + i, file)) {
                        last = d->changes + i;
                        *size = last->kind == CHANGE_SIZE ? last->pos
                                                          : MAX(*size, last->pos + last->n);
                }
        return last;
}

/* Returns the @n bytes that the disk has, or NULL without memory. What cannot be read counts as zeroes. */
static uint8_t *read_disk(const struct draft *d, const char *file, uint64_t pos, size_t n) {
        uint8_t *p = mem_alloc0(n);
        struct io_file *f;
        int r;

        r = !p ? -ENOMEM : is_new(file) ? -ENOENT : d->disk->open(d->io, file, IO_OPEN_READ, &f);
        if (r >= 0) {
                f->io = d->io;
                if (d->disk->pread(f, p, n, pos, /* flags= */ 0) < 0)
                        memset(p, 0, n);
                d->disk->close(f);
        }
        return r == -ENOMEM ? mem_free(p) : p;
}

static void drop_changes(struct draft *d, const char *dir, size_t n_dir) {
        size_t n = 0;

        for (size_t i = 0; i < d->n_changes; i++)
                if (is_in(d->changes[i].name ?: d->changes[i].file, dir, n_dir))
                        change_done(d->changes + i);
                else
                        d->changes[n++] = d->changes[i];
        d->n_changes = n;
}

static int drop_if_overwritten(struct draft *d, const char *dir) {
        for (size_t i = 0; i < d->n_changes; i++) {
                const struct change *c = d->changes + i;
                _cleanup_(mem_freep) uint8_t *p = NULL;
                uint64_t size = 0;
                size_t n_after;

                if (c->kind != CHANGE_WRITE || !is_in(c->file, dir, strlen(dir)))
                        continue;
                n_after = !c->data && resize(d, c->file, &size) == c ? AFTER_BYTES : 0;
                p = read_disk(d, c->file, c->pos, c->n + n_after);
                if (!p)
                        return -ENOMEM;
                if (crc32c(0, p, c->n) != c->checksum || !bytes_are_zero(p + c->n, n_after)) {
                        drop_changes(d, dir, strlen(dir));
                        break;
                }
        }
        return 0;
}

/* ---- Reading ---- */

static struct handle *handle_of(const struct io_file *f) {
        const struct draft *d = draft_of(f->io);

        for (size_t i = 0; i < d->n_handles; i++)
                if (d->handles[i].open == f)
                        return d->handles + i;
        return NULL;
}

static int draft_stat(struct io *io, const char *path, struct io_stat *ret) {
        const struct draft *d = draft_of(io);
        const char *file = resolve(d, path);
        int r;

        *ret = (struct io_stat){};
        r = !file ? -ENOENT : is_new(file) ? 0 : d->disk->stat(io, file, ret);
        if (r < 0)
                return r;
        (void) resize(d, file, &ret->size_bytes);
        if (is_writing(io)) /* other names of the file are not affected */
                ret->n_links = 1;
        return 0;
}

static int draft_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        struct draft *d = draft_of(io);
        const bool creates = is_writing(io) && flags & IO_OPEN_CREATE;
        const char *found = resolve(d, path);
        _cleanup_(mem_freep) char *file = NULL;
        uint64_t size = 0;
        int r;

        if (!found && !creates)
                return -ENOENT;
        if (!is_writing(io) && !resize(d, found, &size))
                return d->disk->open(io, found, flags, ret);

        file = creates ? mem_asprintf("%s.%zu/", path, d->n_changes) : mem_strdup(found);
        if (!file || !grow(d->handles, d->n_handles_allocated, d->n_handles + 1) ||
            (creates && set_name(d, path, file) < 0))
                return -ENOMEM;
        if (is_new(file))
                r = (*ret = new0(struct io_file, 1)) ? 0 : -ENOMEM;
        else
                r = d->disk->open(io, file, IO_OPEN_READ, ret);
        if (r >= 0)
                d->handles[d->n_handles++] = (struct handle){ *ret, TAKE_PTR(file) };
        return r;
}

static void draft_close(struct io_file *f) {
        struct draft *d = draft_of(f->io);
        struct handle *h = handle_of(f);

        if (h && is_new(h->file))
                mem_free(f);
        else
                d->disk->close(f);
        if (h) {
                mem_free(h->file);
                *h = d->handles[--d->n_handles];
        }
}

static int draft_size(struct io_file *f, uint64_t *ret) {
        const struct draft *d = draft_of(f->io);
        const struct handle *h = handle_of(f);
        int r;

        *ret = 0;
        r = h && is_new(h->file) ? 0 : d->disk->size(f, ret);
        if (r >= 0 && h)
                (void) resize(d, h->file, ret);
        return r;
}

static ssize_t draft_pread(struct io_file *f, void *to, size_t n, uint64_t pos, unsigned flags) {
        struct draft *d = draft_of(f->io);
        const struct handle *h = handle_of(f);
        const ssize_t k = h && is_new(h->file) ? 0 : d->disk->pread(f, to, n, pos, flags);
        uint64_t end = k > 0 ? pos + (uint64_t) k : 0;
        const struct change *last = h && k >= 0 ? resize(d, h->file, &end) : NULL;
        uint8_t *p = to;

        if (!last || (flags & IO_READ_NOWAIT && (size_t) k < n))
                return last ? -EAGAIN : k;

        memset(p + k, 0, n - (size_t) k);
        if (!is_writing(f->io) && last->kind == CHANGE_WRITE && !last->data) {
                const uint64_t from = MAX(pos, last->pos + last->n) - pos;

                if (from < n && !bytes_are_zero(p + from, n - (size_t) from)) {
                        drop_changes(d, h->file, (size_t) (strrchr(h->file, '/') - h->file));
                        return k;
                }
        }
        for (const struct change *c = d->changes; c <= last; c++) {
                const uint64_t from = MAX(pos, c->pos);
                const uint64_t until =
                        c->kind == CHANGE_SIZE ? pos + n : MIN(pos + n, c->pos + c->n);

                if (from >= until || !alters(c, h->file))
                        continue;
                if (c->data)
                        memcpy(p + (from - pos),
                               c->data + (from - c->pos),
                               (size_t) (until - from));
                else
                        memset(p + (from - pos), 0, (size_t) (until - from));
        }
        return end > pos ? (ssize_t) MIN(end - pos, (uint64_t) n) : 0;
}

static int compare_names(const void *a, const void *b) {
        return strcmp(*(char *const *) a, *(char *const *) b);
}

static int draft_list(struct io *io, const char *dir, char ***ret_names, size_t *ret_n) {
        struct draft *d = draft_of(io);
        char **names = NULL;
        size_t n = 0, n_allocated;
        int r;

        r = is_writing(io) ? 0 : drop_if_overwritten(d, dir);
        if (r >= 0)
                r = d->disk->list(io, dir, &names, &n);
        n_allocated = n;
        for (size_t i = 0; r >= 0 && i < d->n_changes; i++) {
                const struct change *c = d->changes + i;
                const char *name =
                        is_in(c->name, dir, strlen(dir)) ? c->name + strlen(dir) + 1 : NULL;

                if (!name || strchr(name, '/'))
                        continue;
                for (size_t k = n; k-- > 0;)
                        if (streq(names[k], name)) {
                                mem_free(names[k]);
                                names[k] = names[--n];
                        }
                if (c->file &&
                    !(grow(names, n_allocated, n + 1) && (names[n++] = mem_strdup(name))))
                        r = -ENOMEM;
        }
        if (r < 0) {
                io_names_free(names, n);
                return r;
        }
        if (n > 0)
                qsort(names, n, sizeof(names[0]), compare_names);
        *ret_names = names;
        *ret_n = n;
        return 0;
}

/* ---- Writing ---- */

static ssize_t draft_pwrite(struct io_file *f, const void *p, size_t n, uint64_t pos) {
        struct draft *d = draft_of(f->io);
        struct change c = { .kind = CHANGE_WRITE, .pos = pos, .n = n };
        const char *file = handle_of(f)->file;
        _cleanup_(mem_freep) uint8_t *before = read_disk(d, file, pos, n);

        if (!before || (!bytes_are_zero(p, n) && !(c.data = mem_dup(p, n))))
                return -ENOMEM;
        c.checksum = crc32c(0, before, n);
        return add_change(d, c, /* name= */ NULL, file) ?: (ssize_t) n;
}

static int draft_truncate(struct io_file *f, uint64_t size) {
        return add_change(draft_of(f->io),
                          (struct change){ .kind = CHANGE_SIZE, .pos = size },
                          /* name= */ NULL,
                          handle_of(f)->file);
}

static int draft_unlink(struct io *io, const char *path) {
        struct io_stat st;

        return draft_stat(io, path, &st) ?: set_name(draft_of(io), path, /* file= */ NULL);
}

static int draft_rename(struct io *io, const char *from, const char *to) {
        struct draft *d = draft_of(io);
        const char *file = resolve(d, from);

        return !file ? -ENOENT : set_name(d, to, file) ?: draft_unlink(io, from);
}

static int draft_fdatasync(_unused_ struct io_file *f) {
        return 0;
}

static int draft_sync_dir(_unused_ struct io *io, _unused_ const char *path) {
        return 0;
}

/* Without free space, recovery changes a segment in place instead of copying it. */
static int draft_space(_unused_ struct io *io,
                       _unused_ const char *path,
                       uint64_t *ret_free,
                       uint64_t *ret_total) {
        *ret_free = *ret_total = 0;
        return 0;
}

int draft_new(struct io *io, void *userdata, struct draft **ret) {
        struct draft *d = new0(struct draft, 1);

        if (!d)
                return -ENOMEM;

        *d = (struct draft){ .reading = *io->ops, .disk = io->ops, .io = io, .userdata = userdata };
        /* Only what recovery needs, so that no other operation can reach the disk. */
        d->writing = (struct io_ops){
                .now = io->ops->now,
                .wall_ms = io->ops->wall_ms,
                .random = io->ops->random,
                .pwrite = draft_pwrite,
                .truncate = draft_truncate,
                .fdatasync = draft_fdatasync,
                .rename = draft_rename,
                .unlink = draft_unlink,
                .rmdir = draft_unlink,
                .sync_dir = draft_sync_dir,
                .space = draft_space,
        };
        d->reading.open = d->writing.open = draft_open;
        d->reading.close = d->writing.close = draft_close;
        d->reading.pread = d->writing.pread = draft_pread;
        d->reading.size = d->writing.size = draft_size;
        d->reading.stat = d->writing.stat = draft_stat;
        d->reading.list = d->writing.list = draft_list;
        io->ops = &d->reading;
        *ret = d;
        return 0;
}

struct draft *draft_free(struct draft *d) {
        if (!d)
                return NULL;

        d->n_changes_before = 0;
        draft_end(d, /* keep= */ false);
        d->io->ops = d->disk;
        for (size_t i = 0; i < d->n_handles; i++)
                mem_free(d->handles[i].file);
        mem_free(d->handles);
        mem_free(d->changes);
        return mem_free(d);
}

void *draft_userdata(const struct io *io) {
        return io->ops->open == draft_open ? draft_of(io)->userdata : NULL;
}

void draft_begin(struct draft *d) {
        d->n_changes_before = d->n_changes;
        d->io->ops = &d->writing;
}

void draft_end(struct draft *d, bool keep) {
        while (!keep && d->n_changes > d->n_changes_before)
                change_done(d->changes + --d->n_changes);
        d->io->ops = &d->reading;
}
