/* SPDX-License-Identifier: Apache-2.0 */

/* For LD_PRELOAD. Each long write pauses halfway, as on a busy machine, so that other processes see it incomplete. */

#include <sys/syscall.h>
#include <unistd.h>

#define PAGE_BYTES ((size_t) 4096)

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset) {
        const size_t half = n / 2 / PAGE_BYTES * PAGE_BYTES;
        const ssize_t written = syscall(SYS_pwrite64, fd, buf, half > 0 ? half : n, offset);

        if (half >= 2 * PAGE_BYTES)
                (void) usleep(3000);
        return written;
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off_t offset) {
        return pwrite(fd, buf, n, offset);
}
