/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/password.h"

#include <fcntl.h>
#include <unistd.h>

#include "auth/auth.h"
#include "base/fs.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

/* One byte at a time, so that the rest of a pipe stays for its next reader. */
static int read_line(int fd, char line[static PASSWORD_BYTES_MAX + 1]) {
        size_t n = 0;

        for (;;) {
                char c = 0;
                const ssize_t k = read(fd, &c, 1);

                if (k < 0 && errno == EINTR)
                        continue;
                if (k < 0)
                        return -errno;
                if (k == 0 || c == '\n')
                        break;
                if (c == '\0')
                        return -EILSEQ;
                if (n == PASSWORD_BYTES_MAX)
                        return -EMSGSIZE;
                line[n++] = c;
                if (n == 3 && memcmp(line, BYTE_ORDER_MARK, 3) == 0)
                        n = 0;
        }
        n -= n > 0 && line[n - 1] == '\r';
        line[n] = '\0';
        return n > 0 ? 0 : -ENODATA;
}

int password_read(const char *path, char ret[static PASSWORD_BYTES_MAX + 1]) {
        _cleanup_(fd_closep) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
        const int r = fd < 0 ? -errno : read_line(fd, ret);

        if (r < 0)
                auth_forget(ret, PASSWORD_BYTES_MAX + 1);
        return r;
}

const char *password_error(int error) {
        switch (-error) {
        case ENODATA:
                return "its first line is empty";
        case EMSGSIZE:
                return "its first line is longer than 1024 bytes";
        case EILSEQ:
                return "it is not text";
        default:
                return strerrordesc_np(-error) ?: "unknown error";
        }
}
