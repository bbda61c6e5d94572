/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/spool.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/fs.h"

#define READ_BYTES ((size_t) 64 << 10)

static size_t total_bytes;

const char *spool_directory(void) {
        const char *path = getenv("TMPDIR");

        return path && *path ? path : "/var/tmp"; /* /tmp is often in memory */
}

static int open_unnamed(void) {
        char path[PATH_MAX];
        int fd;

        (void) snprintf(path, sizeof(path), "%s/drmq-output-XXXXXX", spool_directory());
        fd = mkostemp(path, O_CLOEXEC);
        if (fd < 0)
                return -errno;
        (void) unlink(path);
        return fd;
}

int spool_append(struct spool *s, const void *p, size_t n) {
        struct rlimit limit;
        ssize_t k;

        /* A write beyond the limit of `ulimit -f` would kill the worker. */
        if (total_bytes + n > SPOOL_BYTES_MAX ||
            (getrlimit(RLIMIT_FSIZE, &limit) == 0 && s->size + n > limit.rlim_cur))
                return -EFBIG;
        if (s->size == 0)
                s->fd = open_unnamed();
        if (s->fd < 0)
                return s->fd;
        k = pwrite(s->fd, p, n, (off_t) s->size);
        if (k != (ssize_t) n) {
                const int r = k < 0 ? -errno : -ENOSPC;

                if (s->size == 0)
                        fd_close(s->fd);
                return r;
        }
        s->size += n;
        total_bytes += n;
        return 0;
}

int spool_replay(struct spool *s, struct writer *to) {
        char buffer[READ_BYTES];
        const ssize_t n = pread(
                s->fd, buffer, MIN(sizeof(buffer), s->size - s->n_replayed), (off_t) s->n_replayed);

        if (n > 0) {
                writer_put(to, buffer, (size_t) n);
                s->n_replayed += (size_t) n;
        }
        if (n <= 0 || s->n_replayed == s->size)
                spool_done(s);
        return n > 0 ? 0 : -EIO;
}

void spool_done(struct spool *s) {
        if (s->size > 0)
                fd_close(s->fd);
        total_bytes -= s->size;
        *s = (struct spool){};
}
