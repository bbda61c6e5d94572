/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/backup-status.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fs.h"

const struct backup_task_type backup_task_types[_BACKUP_TASK_MAX] = {
        [BACKUP_LOCAL] = { "backup", "backup", "drmq-snapshot", USEC_PER_DAY },
        [BACKUP_S3] = { "s3-backup", "backup to a bucket", "drmq-snapshot-s3", USEC_PER_DAY },
        [BACKUP_DRILL] = { "drill", "drill", "drmq-snapshot-drill", 7 * USEC_PER_DAY },
};

/* The result is empty, and so names no file, if it would be too long. */
static const char *path_of(const char *stem, const char *suffix, char path[static PATH_MAX]) {
        return snprintf(path, PATH_MAX, "%s.%s", stem, suffix) < PATH_MAX ? path : "";
}

/* Returns a descriptor. A file that root creates belongs to the owner of the directory. */
static int open_or_create(const char *path, bool *ret_existed) {
        const int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW;
        const int fd = fs_open_at(AT_FDCWD, path, flags | O_CREAT | O_EXCL, 0644);

        *ret_existed = fd == -EEXIST;
        return fd == -EEXIST ? fs_open_at(AT_FDCWD, path, flags, 0) : fd;
}

int backup_status_begin(const char *stem) {
        _cleanup_(fd_closep) int lock = -EBADF, fd = -EBADF;
        char path[PATH_MAX];
        bool existed;

        lock = open_or_create(path_of(stem, "lock", path), &existed);
        if (lock < 0)
                return lock;
        if (fcntl(lock, F_OFD_SETLK, &(struct flock){ .l_type = F_WRLCK }) < 0)
                return errno == EAGAIN ? -EBUSY : -errno;
        fd = open_or_create(path_of(stem, "unfinished", path), &existed);
        if (fd < 0)
                return fd;
        return existed && ftruncate(fd, 1) < 0 ? -errno : TAKE_FD(lock);
}

int backup_status_succeed(const char *stem) {
        char from_buffer[PATH_MAX], to[PATH_MAX];
        const char *from = path_of(stem, "unfinished", from_buffer);

        return utimensat(AT_FDCWD, from, NULL, AT_SYMLINK_NOFOLLOW) < 0 ||
                               rename(from, path_of(stem, "ok", to)) < 0
                       ? -errno
                       : 0;
}

static bool is_running(const char *stem) {
        char path[PATH_MAX];
        _cleanup_(fd_closep) int fd =
                open(path_of(stem, "lock", path), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
        struct flock lock = { .l_type = F_RDLCK };

        return fd >= 0 && fcntl(fd, F_OFD_GETLK, &lock) >= 0 && lock.l_type != F_UNLCK;
}

void backup_status_read(const char *stem, struct backup_status *s) {
        char path[PATH_MAX];
        struct stat st;

        /* The file is checked twice, because a run may succeed and unlock meanwhile. */
        s->has_failed = stat(path_of(stem, "unfinished", path), &st) >= 0 &&
                        (st.st_size > 0 || (!is_running(stem) && access(path, F_OK) >= 0));
        s->success_ms = stat(path_of(stem, "ok", path), &st) >= 0 ? st.st_mtime * 1000 : 0;
}
