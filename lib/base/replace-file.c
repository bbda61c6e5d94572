/* SPDX-License-Identifier: Apache-2.0 */
#include "base/replace-file.h"

#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

int replace_file(const char *path, const char *text, mode_t mode, uid_t owner) {
        _cleanup_(mem_freep) char *temporary = mem_asprintf("%s.XXXXXX", path);
        _cleanup_(fd_closep) int fd = -EBADF;
        int r;

        if (!temporary)
                return -ENOMEM;
        fd = mkostemp(temporary, O_CLOEXEC);
        if (fd < 0)
                return -errno;

        r = fd_write_full(fd, text, strlen(text));
        if (r >= 0 && owner != OWNER_UNCHANGED && fchown(fd, owner, (gid_t) -1) < 0)
                r = -errno;
        if (r >= 0 && (fchmod(fd, mode) < 0 || fsync(fd) < 0 || rename(temporary, path) < 0))
                r = -errno;
        if (r < 0) {
                (void) unlink(temporary);
                return r;
        }
        return fs_sync_dir(dirname(temporary));
}
