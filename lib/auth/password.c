/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/password.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "auth/auth.h"
#include "base/fs.h"
#include "base/text/text.h"

#define BLANKS " \t\r\v\f"

static int read_line(FILE *f, char *line, size_t n_max) {
        size_t n = 0;

        for (;;) {
                const int c = getc(f);

                if (c == EOF && ferror(f)) {
                        if (errno != EINTR)
                                return -errno;
                        clearerr(f);
                        continue;
                }
                if (c == EOF || c == '\n')
                        break;
                if (c == '\0')
                        return -EILSEQ;
                if (n == n_max)
                        return n_max == PASSWORD_BYTES_MAX ? -EMSGSIZE : -E2BIG;
                line[n++] = (char) c;
                if (utf8_mark_length(line, n) == n)
                        n = 0;
        }
        n -= n > 0 && line[n - 1] == '\r';
        line[n] = '\0';
        return n > 0 ? 0 : -ENODATA;
}

static int read_secret(const char *path, char *ret, size_t n_max) {
        const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
        FILE *f = fd < 0 ? NULL : fdopen(fd, "r");
        int r = -errno;
        char buffer[4096];

        if (f) {
                /* A pipe is read one byte at a time, so that the rest stays for its next reader. */
                (void) setvbuf(
                        f, buffer, lseek(fd, 0, SEEK_CUR) < 0 ? _IONBF : _IOFBF, sizeof(buffer));
                r = read_line(f, ret, n_max);
                (void) fclose(f);
                auth_forget(buffer, sizeof(buffer));
        } else
                fd_close(fd);
        if (r < 0)
                auth_forget(ret, n_max + 1);
        return r;
}

int password_read(const char *path, char ret[static PASSWORD_BYTES_MAX + 1]) {
        return read_secret(path, ret, PASSWORD_BYTES_MAX);
}

int token_read(const char *path, char ret[static OIDC_TOKEN_BYTES_MAX + 1]) {
        const int r = read_secret(path, ret, OIDC_TOKEN_BYTES_MAX);
        const char *token;
        size_t n;

        if (r < 0)
                return r;
        token = ret + strspn(ret, BLANKS);
        for (n = strlen(token); n > 0 && strchr(BLANKS, token[n - 1]);)
                n--;
        memmove(ret, token, n);
        ret[n] = '\0';
        return n > 0 ? 0 : -ENODATA;
}

const char *password_error(int error) {
        switch (-error) {
        case ENODATA:
                return "its first line is empty";
        case EMSGSIZE:
                return "its first line is longer than 1024 bytes";
        case E2BIG:
                return "its first line is longer than 15360 bytes";
        case EILSEQ:
                return "it is not text";
        default:
                return strerrordesc_np(-error) ?: "unknown error";
        }
}
