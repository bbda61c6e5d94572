/* SPDX-License-Identifier: Apache-2.0 */
#include "offline/staging.h"

#include "base/alloc.h"
#include "log/datadir.h"

struct staging {
        struct io *io;
        char *target;
        char *root;
        char *work;
        bool is_in_place; /* the root is the target */
        bool is_ours;     /* the root is locked and holds nothing of anyone else's */
        struct io_file *lock;
};

/* Whether a directory that has only such files is still new to drmqd. */
static bool is_neutral(const char *name) {
        return streq(name, "lock") || streq(name, "incoming") || streq(name, "lost+found");
}

/* Whether restore or salvage creates it, apart from `node`. */
static bool is_payload(const char *name) {
        return strncmp(name, "shard-", strlen("shard-")) == 0 || streq(name, "origin");
}

/* Return: 1 it exists; 0 it does not; negative errno. */
static int exists(struct io *io, const char *dir, const char *name) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, name);
        struct io_stat st;
        int r;

        r = path ? io_stat(io, path, &st) : -ENOMEM;
        if (r == -ENOENT || r == -ENOTDIR)
                return 0;
        return r < 0 ? r : 1;
}

/* Return: 0 the root is empty but for leftovers; -ENOTEMPTY; negative errno. */
static int check_root(const struct staging *s) {
        int has_lock, has_leftovers, r;
        char **names;
        size_t n;

        has_lock = exists(s->io, s->root, "lock");
        if (has_lock < 0)
                return has_lock;
        /* I3. Older versions unpacked straight into the temporary directory, next to its lock. */
        has_leftovers = s->is_in_place ? exists(s->io, s->work, "node") : has_lock;
        if (has_leftovers < 0)
                return has_leftovers;

        r = io_list(s->io, s->root, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                if (!is_neutral(names[i]) && !(has_lock && streq(names[i], DATADIR_UNFINISHED)) &&
                    !(has_leftovers && is_payload(names[i])))
                        r = -ENOTEMPTY;
        io_names_free(names, n);
        return r;
}

static int delete_in(struct io *io, const char *dir, const char *name) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, name);

        return path ? datadir_delete(io, path) : -ENOMEM;
}

/* Deletes the work. The order keeps I2 and I3 true if this is interrupted too. */
static int clear_root(const struct staging *s) {
        char **names;
        size_t n;
        int r;

        r = io_list(s->io, s->root, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (is_payload(names[i]))
                        r = delete_in(s->io, s->root, names[i]);
        io_names_free(names, n);
        if (r >= 0)
                r = io_sync_dir(s->io, s->root);
        return r < 0 ? r : datadir_delete(s->io, s->work);
}

static int lock_root(struct staging *s) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/lock", s->root);
        int r;

        if (!path)
                return -ENOMEM;

        r = io_open(s->io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &s->lock);
        if (r == -EEXIST)
                r = io_open(s->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &s->lock);
        return r < 0 ? r : io_lock(s->lock);
}

/* Creates the temporary directory, or accepts an existing one. rmdir() is how struct io can tell a
 * symbolic link (-ENOTDIR) from a directory: we must not delete anything through a link. */
static int make_temporary(const struct staging *s) {
        int r;

        r = io_rmdir(s->io, s->root);
        if (r == -ENOTEMPTY || r == -EEXIST)
                return 0;
        if (r == -ENOTDIR)
                return -ENOTEMPTY;

        r = io_mkdir(s->io, s->root);
        return r == -EEXIST ? -EBUSY : r;
}

static int choose_root(struct staging *s, const char *suffix) {
        struct io_stat st;
        int r;

        r = io_stat(s->io, s->target, &st);
        s->is_in_place = r >= 0;
        if (r >= 0 && !st.is_dir)
                return -ENOTDIR;
        if (r < 0 && (r != -ENOENT || s->target[0] == '\0'))
                return r;
        if (r < 0 && io_rmdir(s->io, s->target) == -ENOTDIR)
                return -ENOTDIR; /* a symbolic link to nothing */

        s->root = mem_asprintf("%s%s", s->target, s->is_in_place ? "" : suffix);
        s->work = s->root ? mem_asprintf("%s/" DATADIR_UNFINISHED, s->root) : NULL;
        if (!s->work)
                return -ENOMEM;
        return s->is_in_place ? 0 : make_temporary(s);
}

static int take_root(struct staging *s) {
        int r;

        /* Check before locking, so that no lock file is put into someone else's directory, and again
         * afterwards, because another process may have been at work until then. */
        r = check_root(s);
        if (r >= 0)
                r = lock_root(s);
        if (r >= 0)
                r = check_root(s);
        if (r < 0)
                return r;

        s->is_ours = true;
        (void) io_disable_cow(s->io, s->root); /* if this fails, the daemon warns at start */
        r = clear_root(s);
        if (r >= 0)
                r = io_mkdir(s->io, s->work);
        return r < 0 ? r : io_sync_dir(s->io, s->root);
}

static char *describe(const struct staging *s, int error) {
        const char *path = s->root ? s->root : s->target;

        switch (error) {
        case -ENOTEMPTY:
                return mem_asprintf("%s already exists and is not empty: nothing was changed",
                                    path);
        case -EEXIST:
                return mem_asprintf("%s already exists and cannot be reused. Move or remove it",
                                    path);
        case -EBUSY:
                return mem_asprintf("%s is in use by another process", path);
        case -ENOTDIR:
                return mem_asprintf("%s is not a directory", path);
        default:
                return mem_asprintf("Cannot create a data directory at %s: %s",
                                    s->target,
                                    strerrordesc_np(-error));
        }
}

int staging_new(struct io *io,
                const char *target,
                const char *suffix,
                struct staging **ret,
                char **reterr_what) {
        _cleanup_(staging_freep) struct staging *s = NULL;
        size_t n;
        int r;

        assert(io);
        assert(target);
        assert(suffix);
        assert(ret);
        assert(reterr_what);

        *reterr_what = NULL;
        s = new0(struct staging, 1);
        if (!s)
                return -ENOMEM;

        n = strlen(target);
        while (n > 1 && target[n - 1] == '/')
                n--;
        s->io = io;
        s->target = mem_strndup(target, n);
        if (!s->target)
                return -ENOMEM;

        r = choose_root(s, suffix);
        if (r >= 0)
                r = take_root(s);
        if (r == -ENOTEMPTY && !s->is_in_place)
                r = -EEXIST;
        if (r < 0) {
                *reterr_what = describe(s, r);
                return r;
        }

        *ret = TAKE_PTR(s);
        return 0;
}

struct staging *staging_free(struct staging *s) {
        if (!s)
                return NULL;

        /* What cannot be deleted now is deleted by the next run. The lock file of an existing target
         * stays, because another process may have it open already. */
        if (s->is_ours && clear_root(s) >= 0 && !s->is_in_place)
                (void) datadir_delete(s->io, s->root);
        io_file_unref(s->lock);
        mem_free(s->target);
        mem_free(s->root);
        mem_free(s->work);
        return mem_free(s);
}

const char *staging_path(const struct staging *s) {
        return s->work;
}

const char *staging_target(const struct staging *s) {
        return s->target;
}

static int move_up(const struct staging *s, const char *name) {
        _cleanup_(mem_freep) char *from = mem_asprintf("%s/%s", s->work, name);
        _cleanup_(mem_freep) char *to = mem_asprintf("%s/%s", s->root, name);

        return from && to ? io_rename(s->io, from, to) : -ENOMEM;
}

static int publish_in_place(struct staging *s) {
        char **names;
        size_t n;
        int r;

        r = io_list(s->io, s->work, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (!is_neutral(names[i]) && !streq(names[i], "node"))
                        r = move_up(s, names[i]);
        io_names_free(names, n);
        if (r >= 0)
                r = io_sync_dir(s->io, s->root);
        if (r >= 0)
                r = move_up(s, "node"); /* I2 */
        if (r < 0)
                return r;

        s->is_ours = false;
        r = io_sync_dir(s->io, s->root);
        if (r >= 0)
                (void) datadir_delete(s->io, s->work); /* drmqd ignores it from now on */
        return r;
}

int staging_publish(struct staging *s) {
        _cleanup_(mem_freep) char *parent = NULL;
        int r;

        assert(s);
        assert(s->is_ours);

        parent = mem_asprintf("%s/..", s->target);
        if (!parent)
                return -ENOMEM;

        r = s->is_in_place ? publish_in_place(s) : io_rename(s->io, s->work, s->target);
        if (r < 0)
                return r;

        /* An existing target may be new too. If its parent cannot be synced, it is not ours to sync. */
        r = io_sync_dir(s->io, parent);
        return s->is_in_place && r != -EIO ? 0 : r;
}
