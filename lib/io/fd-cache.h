/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cache of file descriptors, one for each struct io. A struct cached_fd stands for an open file, but holds a
 * descriptor only while the file is in use or was used recently. A process can therefore keep any
 * number of files open through struct io. All functions may be called from any thread.
 *
 *  I1  Idle files hold at most a quarter of RLIMIT_NOFILE. The least recently used one is closed first.
 *  I2  A file keeps its descriptor while it has unsynced writes, because a write-back error could
 *      otherwise go unreported. It also keeps it if it is locked or no longer has its name.
 *  I3  A file that is opened again is the same file. If it is gone, the error is -ESTALE.
 *  I4  A file stays readable after fd_cache_unlink() or fd_cache_rename(). The exception is a closed
 *      file that loses its name while an eighth of RLIMIT_NOFILE is already held for such files.
 *  I5  The cache's lock is never held during a system call that can wait for a write.
 */

#include "base/macro.h"

struct cached_fd;
struct fd_cache;

enum fd_use {
        FD_USE_READ,
        FD_USE_READ_NOWAIT, /* -EAGAIN if the file must be opened again */
        FD_USE_WRITE,
        FD_USE_LOCK,
};

/* Returns NULL if there is no memory. All files must be freed before the cache. */
struct fd_cache *fd_cache_new(void);
struct fd_cache *fd_cache_free(struct fd_cache *cache);

/* Like fs_open_at(). @dir_fd must stay open until cached_fd_free(). */
int cached_fd_open(struct fd_cache *cache,
                   int dir_fd,
                   const char *path,
                   int flags,
                   unsigned mode,
                   struct cached_fd **ret);
struct cached_fd *cached_fd_free(struct cached_fd *c);

/* A descriptor that stays valid until fd_loan_done(). */
struct fd_loan {
        struct cached_fd *owner;
        int fd;            /* a negative errno if the file could not be opened again */
        uint64_t n_writes; /* the writes that were complete when the loan began */
        bool is_write;
};

struct fd_loan cached_fd_borrow(struct cached_fd *c, enum fd_use use);
/* Records that an fdatasync() on the loan succeeded. */
void fd_loan_synced(const struct fd_loan *loan);
void fd_loan_done(struct fd_loan *loan);

/* Like openat(), for a descriptor that the caller closes soon. Returns it, or a negative errno. */
int fd_cache_open_briefly(struct fd_cache *cache, int dir_fd, const char *path, int flags);
[[nodiscard]] int fd_cache_unlink(struct fd_cache *cache, int dir_fd, const char *path);
[[nodiscard]] int
fd_cache_rename(struct fd_cache *cache, int dir_fd, const char *from, const char *to);

/* For a server that has started. From now on the cache keeps a few spare descriptors, and an open that
 * fails with EMFILE or ENFILE even after using them waits until it succeeds. */
void fd_cache_enable_waiting(struct fd_cache *cache);
/* Replaces the spare descriptors that were used. Returns false if the process is short of descriptors;
 * the caller should then not accept a connection. */
bool fd_cache_refill_spares(struct fd_cache *cache);
/* The number of opens that had to wait. */
uint64_t fd_cache_n_waits(struct fd_cache *cache);
