/* SPDX-License-Identifier: Apache-2.0 */

/* For LD_PRELOAD. While the working directory has a file "full", the disk seems to have almost no space.
 * While it has a file "undeletable", the deletion of a pack hangs. */

#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

int fstatvfs(int fd, struct statvfs *ret) {
        char path[32];

        (void) snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
        if (statvfs(path, ret) < 0)
                return -1;
        if (access("full", F_OK) == 0)
                ret->f_bavail = ret->f_bfree = 1000;
        return 0;
}

int unlinkat(int fd, const char *name, int flag) {
        while (strstr(name, ".pack") && access("undeletable", F_OK) == 0)
                (void) usleep(100000);
        return (int) syscall(SYS_unlinkat, fd, name, flag);
}
