/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqctl/shell/shell-history.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

/* So much of the end of the file is read; past twice that it is cut. */
#define FILE_BYTES ((size_t) 256 << 10)

char *history_path(void) {
        const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");

        /* What is not absolute is to be ignored: XDG Base Directory Specification. */
        if (state && *state == '/')
                return mem_asprintf("%s/drmq/history", state);
        return home && *home ? mem_asprintf("%s/.local/state/drmq/history", home) : NULL;
}

/* The end of the file as a new string; NULL: there is nothing. */
static char *read_end(const char *path, bool *ret_is_long) {
        _cleanup_(fd_closep) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
        struct stat st;
        uint64_t pos;
        ssize_t n;
        char *text;

        if (fd < 0 || fstat(fd, &st) < 0 || !S_ISREG(st.st_mode))
                return NULL;
        text = mem_alloc(FILE_BYTES + 1);
        if (!text)
                return NULL;
        pos = (uint64_t) MAX(st.st_size - (off_t) FILE_BYTES, (off_t) 0);
        n = fd_pread_full(fd, text, FILE_BYTES, pos);
        if (n <= 0)
                return mem_free(text);
        text[n] = '\0';
        if (pos > 0) { /* the first may be half a line */
                char *end = strchr(text, '\n');

                memmove(text, end ? end + 1 : "", strlen(end ? end + 1 : "") + 1);
        }
        *ret_is_long = (size_t) st.st_size > 2 * FILE_BYTES;
        return text;
}

/* What another shell writes meanwhile may be lost. */
static void replace(const char *path, const char *text) {
        _cleanup_(mem_freep) char *temporary = mem_asprintf("%s.%d", path, (int) getpid());
        _cleanup_(fd_closep) int fd = -EBADF;

        if (!temporary)
                return;
        fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (fd < 0)
                return;
        if (fd_write_full(fd, text, strlen(text)) < 0 || rename(temporary, path) < 0)
                (void) unlink(temporary);
}

void history_load(const char *path,
                  void (*on_line)(const char *line, void *userdata),
                  void *userdata) {
        _cleanup_(mem_freep) char *text = NULL;
        bool is_long = false;
        size_t n = 0;

        assert(path);
        assert(on_line);

        text = read_end(path, &is_long);
        if (!text)
                return;
        if (is_long)
                replace(path, text);

        for (const char *p = text; *p; p++)
                n += *p == '\n';
        for (char *p = text, *end; (end = strchr(p, '\n')); p = end + 1) {
                *end = '\0';
                if (n-- <= HISTORY_LINES_MAX)
                        on_line(p, userdata);
        }
}

int history_append(const char *path, const char *line) {
        _cleanup_(mem_freep) char *folder = mem_strdup(path), *text = mem_asprintf("%s\n", line);
        _cleanup_(fd_closep) int fd = -EBADF;
        int r;

        assert(path);
        assert(line);

        if (!folder || !text)
                return -ENOMEM;
        *strrchr(folder, '/') = '\0';
        r = fs_mkdir_parents(folder, 0700);
        if (r < 0)
                return r;
        fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
        if (fd < 0)
                return -errno;
        return fd_write_full(fd, text, strlen(text));
}
