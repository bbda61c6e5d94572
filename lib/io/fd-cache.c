/* SPDX-License-Identifier: Apache-2.0 */
#include "io/fd-cache.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/list.h"

#define SPARES_MAX 16u
#define RETRY_NSEC 20000000

/* File systems reuse inode numbers at once, so the creation time is a part of the identity. */
struct identity {
        uint64_t device, inode;
        int64_t birth_sec;
        uint64_t birth_nsec;
};

struct cached_fd {
        struct fd_cache *cache;
        struct list link;      /* in cache.files */
        struct list idle_link; /* in cache.idle if is_idle */
        int dir_fd, flags;
        char *path;
        struct identity identity;
        int fd; /* -EBADF: closed */
        unsigned n_loans;
        uint64_t n_renames, n_writes, n_writes_synced;
        bool is_idle, is_locked, is_nameless;
};

/* An unlink or rename in progress. */
struct name_change {
        struct list link;
        int dir_fd;
        const char *lost_path; /* the file with this name loses it */
};

struct fd_cache {
        pthread_mutex_t lock;
        pthread_cond_t change_ended;
        struct list files, changes;
        struct list idle; /* open files that may be closed, least recently used first */
        size_t n_open, n_nameless;
        int spares[SPARES_MAX];
        size_t n_spares, n_waiting;
        uint64_t n_waits;
        bool may_wait;
};

struct fd_cache *fd_cache_new(void) {
        struct fd_cache *cache = new0(struct fd_cache, 1);

        if (!cache)
                return NULL;
        (void) pthread_mutex_init(&cache->lock, NULL);
        (void) pthread_cond_init(&cache->change_ended, NULL);
        list_init(&cache->files);
        list_init(&cache->changes);
        list_init(&cache->idle);
        return cache;
}

struct fd_cache *fd_cache_free(struct fd_cache *cache) {
        if (!cache)
                return NULL;
        while (cache->n_spares > 0)
                fd_close(cache->spares[--cache->n_spares]);
        (void) pthread_cond_destroy(&cache->change_ended);
        (void) pthread_mutex_destroy(&cache->lock);
        return mem_free(cache);
}

static void lock(struct fd_cache *cache) {
        (void) pthread_mutex_lock(&cache->lock);
}

static void unlock(struct fd_cache *cache) {
        (void) pthread_mutex_unlock(&cache->lock);
}

static size_t fd_limit(void) {
        struct rlimit limit;

        return getrlimit(RLIMIT_NOFILE, &limit) < 0 ? 1024
                                                    : MIN(limit.rlim_cur, (rlim_t) INT32_MAX);
}

/* An empty @path means @dir_fd itself. */
static int identify(int dir_fd, const char *path, struct identity *ret) {
        struct statx st;

        if (statx(dir_fd, path, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO | STATX_BTIME, &st) <
            0)
                return -errno;

        *ret = (struct identity){
                .device = (uint64_t) st.stx_dev_major << 32 | st.stx_dev_minor,
                .inode = st.stx_ino,
        };
        if (st.stx_mask & STATX_BTIME) {
                ret->birth_sec = st.stx_btime.tv_sec;
                ret->birth_nsec = st.stx_btime.tv_nsec;
        }
        return 0;
}

static bool is_same_file(const struct cached_fd *c, int dir_fd, const char *path) {
        struct identity found;

        return identify(dir_fd, path, &found) >= 0 &&
               memcmp(&found, &c->identity, sizeof(found)) == 0;
}

static bool has_name(const struct cached_fd *c, int dir_fd, const char *path) {
        return c->dir_fd == dir_fd && !c->is_nameless && streq(c->path, path);
}

/* Moves the file to the end of the idle list, or takes it off (I2). The lock is held. */
static void update_idle(struct cached_fd *c) {
        struct fd_cache *cache = c->cache;

        if (c->is_idle)
                list_remove(&c->idle_link);
        c->is_idle = c->fd >= 0 && c->n_loans == 0 && c->n_writes == c->n_writes_synced &&
                     !c->is_locked && !c->is_nameless;
        if (c->is_idle)
                list_append(&cache->idle, &c->idle_link);
}

static void set_nameless(struct cached_fd *c) {
        struct fd_cache *cache = c->cache;

        c->is_nameless = true;
        cache->n_nameless += c->fd >= 0;
        update_idle(c);
}

/* Takes the descriptor from the oldest idle file whose descriptor is below @limit. The lock is held. */
static int take_idle(struct fd_cache *cache, size_t limit) {
        for (struct list *i = cache->idle.next, *next; i != &cache->idle; i = next) {
                struct cached_fd *c = CONTAINER_OF(i, struct cached_fd, idle_link);
                bool is_changing = false;
                int fd = c->fd;

                next = i->next;
                for (struct list *k = cache->changes.next; k != &cache->changes; k = k->next) {
                        const struct name_change *n = CONTAINER_OF(k, struct name_change, link);

                        is_changing = is_changing || has_name(c, n->dir_fd, n->lost_path);
                }
                if (is_changing || (size_t) fd >= limit)
                        continue;
                if (!is_same_file(c, c->dir_fd, c->path)) {
                        /* Another process removed the name, unless a rename is about to update it. */
                        if (list_is_empty(&cache->changes))
                                set_nameless(c);
                        continue;
                }

                c->fd = -EBADF;
                cache->n_open--;
                update_idle(c);
                return fd;
        }
        return -EBADF;
}

/* Enforces I1 after @new_fd was opened. The highest descriptors are left for outgoing connections. */
static void trim(struct fd_cache *cache, int new_fd) {
        const size_t limit = fd_limit();

        for (bool is_high = (size_t) new_fd >= limit - limit / 16;; is_high = false) {
                int fd;

                lock(cache);
                fd = is_high || cache->n_open > limit / 4 ? take_idle(cache, SIZE_MAX) : -EBADF;
                unlock(cache);
                if (fd < 0)
                        return;
                fd_close(fd);
        }
}

/* Frees a descriptor, or waits a moment. Returns false if neither is possible. */
static bool make_room(struct fd_cache *cache, int error, bool *has_waited) {
        /* After the limit was lowered, closing a descriptor above it gains nothing. */
        const size_t limit = error == -EMFILE ? fd_limit() : SIZE_MAX;
        bool waits;
        int fd;

        lock(cache);
        fd = cache->n_spares > 0 ? cache->spares[--cache->n_spares] : take_idle(cache, limit);
        waits = fd < 0 && cache->may_wait;
        cache->n_waiting += waits;
        cache->n_waits += waits && !*has_waited;
        unlock(cache);
        fd_close(fd);
        if (!waits)
                return fd >= 0;

        *has_waited = true;
        (void) nanosleep(&(const struct timespec){ .tv_nsec = RETRY_NSEC }, NULL);
        lock(cache);
        cache->n_waiting--;
        unlock(cache);
        return true;
}

static int
open_retrying(struct fd_cache *cache, int dir_fd, const char *path, int flags, unsigned mode) {
        for (bool has_waited = false;;) {
                int fd = fs_open_at(dir_fd, path, flags, mode);

                if ((fd != -EMFILE && fd != -ENFILE) || !make_room(cache, fd, &has_waited))
                        return fd;
        }
}

int fd_cache_open_briefly(struct fd_cache *cache, int dir_fd, const char *path, int flags) {
        return open_retrying(cache, dir_fd, path, flags, /* mode= */ 0);
}

int cached_fd_open(struct fd_cache *cache,
                   int dir_fd,
                   const char *path,
                   int flags,
                   unsigned mode,
                   struct cached_fd **ret) {
        _cleanup_(mem_freep) struct cached_fd *c = new0(struct cached_fd, 1);
        _cleanup_(mem_freep) char *copy = mem_strdup(path);
        int fd;

        if (!c || !copy)
                return -ENOMEM;
        fd = open_retrying(cache, dir_fd, path, flags, mode);
        if (fd < 0)
                return fd;

        c->cache = cache;
        c->dir_fd = dir_fd;
        c->flags = flags & ~(O_CREAT | O_EXCL);
        c->path = TAKE_PTR(copy);
        c->fd = fd;
        c->is_locked = identify(fd, "", &c->identity) < 0; /* I3 could not be checked */

        lock(cache);
        list_append(&cache->files, &c->link);
        cache->n_open++;
        update_idle(c);
        unlock(cache);
        trim(cache, fd);

        *ret = TAKE_PTR(c);
        return 0;
}

struct cached_fd *cached_fd_free(struct cached_fd *c) {
        struct fd_cache *cache = c ? c->cache : NULL;

        if (!c)
                return NULL;

        lock(cache);
        assert(c->n_loans == 0);
        list_remove(&c->link);
        if (c->is_idle)
                list_remove(&c->idle_link);
        cache->n_open -= c->fd >= 0;
        cache->n_nameless -= c->fd >= 0 && c->is_nameless;
        unlock(cache);

        fd_close(c->fd);
        mem_free(c->path);
        return mem_free(c);
}

/* Gives the file a descriptor. The lock is held on entry and on return, but not in between. */
static int reopen(struct cached_fd *c) {
        struct fd_cache *cache = c->cache;
        char path[PATH_MAX];

        while (c->fd < 0) {
                const uint64_t n_renames = c->n_renames;
                int fd;

                if (c->is_nameless)
                        return -ESTALE;

                (void) snprintf(path, sizeof(path), "%s", c->path);
                unlock(cache);
                fd = open_retrying(cache, c->dir_fd, path, c->flags, /* mode= */ 0);
                if (fd >= 0 && !is_same_file(c, fd, "")) {
                        fd_close(fd);
                        fd = -ENOENT;
                }
                if (fd >= 0)
                        trim(cache, fd);
                lock(cache);

                if (fd >= 0 && c->fd < 0) {
                        c->fd = fd;
                        cache->n_open++;
                        cache->n_nameless += c->is_nameless;
                } else if (fd >= 0)
                        fd_close(fd); /* another thread was faster */
                else if (fd != -ENOENT)
                        return fd;
                else {
                        while (!list_is_empty(&cache->changes))
                                (void) pthread_cond_wait(&cache->change_ended, &cache->lock);
                        if (c->fd < 0 && c->n_renames == n_renames)
                                return -ESTALE;
                }
        }
        return 0;
}

struct fd_loan cached_fd_borrow(struct cached_fd *c, enum fd_use use) {
        struct fd_cache *cache = c->cache;
        struct fd_loan loan = {};

        lock(cache);
        loan.fd = c->fd < 0 && use == FD_USE_READ_NOWAIT ? -EAGAIN : reopen(c);
        if (loan.fd >= 0) {
                loan = (struct fd_loan){ .owner = c, .fd = c->fd, .is_write = use == FD_USE_WRITE };
                loan.n_writes = c->n_writes;
                c->is_locked = c->is_locked || use == FD_USE_LOCK;
                c->n_loans++;
                update_idle(c);
        }
        unlock(cache);
        return loan;
}

void fd_loan_synced(const struct fd_loan *loan) {
        lock(loan->owner->cache);
        loan->owner->n_writes_synced = MAX(loan->owner->n_writes_synced, loan->n_writes);
        unlock(loan->owner->cache);
}

void fd_loan_done(struct fd_loan *loan) {
        struct cached_fd *c = TAKE_PTR(loan->owner);

        if (!c)
                return;

        lock(c->cache);
        c->n_loans--;
        c->n_writes += loan->is_write;
        update_idle(c);
        unlock(c->cache);
}

/* Returns a closed file that has the name, or NULL. The lock is held. */
static struct cached_fd *find_closed(struct fd_cache *cache, int dir_fd, const char *path) {
        for (struct list *i = cache->files.next; i != &cache->files; i = i->next) {
                struct cached_fd *c = CONTAINER_OF(i, struct cached_fd, link);

                if (c->fd < 0 && has_name(c, dir_fd, path))
                        return c;
        }
        return NULL;
}

/* Opens the closed files that are about to lose their name (I4). Their owners can free them at any
 * time, so each is looked up again after the lock was released. */
static void change_begin(struct fd_cache *cache, struct name_change *n) {
        const size_t n_nameless_max = fd_limit() / 8;
        bool is_needed;

        lock(cache);
        list_append(&cache->changes, &n->link);
        is_needed =
                cache->n_nameless < n_nameless_max && find_closed(cache, n->dir_fd, n->lost_path);
        unlock(cache);

        while (is_needed) {
                _cleanup_(fd_closep) int fd = -EBADF;
                struct cached_fd *c;
                int flags;

                lock(cache);
                c = find_closed(cache, n->dir_fd, n->lost_path);
                flags = c ? c->flags : -1;
                unlock(cache);
                if (flags >= 0)
                        fd = open_retrying(cache, n->dir_fd, n->lost_path, flags, /* mode= */ 0);
                if (fd < 0)
                        return;
                trim(cache, fd);

                lock(cache);
                c = find_closed(cache, n->dir_fd, n->lost_path);
                if (c && !is_same_file(c, fd, ""))
                        set_nameless(c);
                else if (c && c->flags == flags) {
                        c->fd = TAKE_FD(fd);
                        cache->n_open++;
                        update_idle(c);
                }
                unlock(cache);
        }
}

/* Updates the path of a file if it is @from, or is below the directory @from. The lock is held. */
static void follow_rename(struct cached_fd *c, const char *from, const char *to) {
        const size_t n = strlen(from);
        char *path;

        if (strncmp(c->path, from, n) != 0 || (c->path[n] != '\0' && c->path[n] != '/'))
                return;

        path = mem_asprintf("%s%s", to, c->path + n);
        if (!path) {
                set_nameless(c);
                return;
        }
        mem_free(c->path);
        c->path = path;
        c->n_renames++;
}

/* Renames @from to @path, or unlinks @path if @from is NULL. */
static int change_name(struct fd_cache *cache, int dir_fd, const char *from, const char *path) {
        struct name_change n = { .dir_fd = dir_fd, .lost_path = path };
        int r;

        change_begin(cache, &n);
        r = (from ? renameat(dir_fd, from, dir_fd, path) : unlinkat(dir_fd, path, 0)) < 0 ? -errno
                                                                                          : 0;

        lock(cache);
        for (struct list *i = cache->files.next; r >= 0 && i != &cache->files; i = i->next) {
                struct cached_fd *c = CONTAINER_OF(i, struct cached_fd, link);

                if (has_name(c, dir_fd, path) && !is_same_file(c, dir_fd, path))
                        set_nameless(c);
                else if (from && c->dir_fd == dir_fd && !c->is_nameless)
                        follow_rename(c, from, path);
        }
        list_remove(&n.link);
        (void) pthread_cond_broadcast(&cache->change_ended);
        unlock(cache);
        return r;
}

int fd_cache_unlink(struct fd_cache *cache, int dir_fd, const char *path) {
        return change_name(cache, dir_fd, /* from= */ NULL, path);
}

int fd_cache_rename(struct fd_cache *cache, int dir_fd, const char *from, const char *to) {
        return change_name(cache, dir_fd, from, to);
}

void fd_cache_enable_waiting(struct fd_cache *cache) {
        lock(cache);
        cache->may_wait = true;
        unlock(cache);
        (void) fd_cache_refill_spares(cache);
}

bool fd_cache_refill_spares(struct fd_cache *cache) {
        const size_t limit = fd_limit();
        bool has_enough;

        lock(cache);
        has_enough = cache->n_waiting == 0;
        while (has_enough && cache->may_wait &&
               cache->n_spares < MIN(limit / 16, (size_t) SPARES_MAX)) {
                int fd = open("/", O_PATH | O_CLOEXEC);

                if (fd >= 0)
                        cache->spares[cache->n_spares++] = fd;
                else {
                        fd = take_idle(cache, limit);
                        has_enough = fd >= 0;
                        fd_close(fd);
                }
        }
        unlock(cache);
        return has_enough;
}

uint64_t fd_cache_n_waits(struct fd_cache *cache) {
        uint64_t n;

        lock(cache);
        n = cache->n_waits;
        unlock(cache);
        return n;
}
