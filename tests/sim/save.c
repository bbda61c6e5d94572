/* SPDX-License-Identifier: Apache-2.0 */

/* What is on a simulated disk, for people. */

#include "tests/sim/save.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macro.h"
#include "tests/sim/world/image.h"

#define CHUNK_BYTES ((size_t) 1 << 20)

static int save_file(struct sim_disk *d, const char *path, const char *to) {
        uint8_t *chunk = must(malloc(CHUNK_BYTES));
        uint64_t pos = 0;
        ssize_t n;
        int fd, r = 0;

        fd = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (fd < 0)
                r = -errno;
        while (r == 0 && (n = sim_disk_peek(d, path, chunk, CHUNK_BYTES, pos)) > 0) {
                ssize_t k = pwrite(fd, chunk, (size_t) n, (off_t) pos);

                if (k < 0)
                        r = -errno;
                else
                        pos += (uint64_t) k;
        }
        if (fd >= 0 && close(fd) < 0 && r == 0)
                r = -errno;
        free(chunk);
        return r;
}

int sim_disk_save(struct sim_disk *d, const char *path, const char *to) {
        char **names = NULL;
        size_t n_names;
        int r;

        if (sim_disk_peek_list(d, path, &names, &n_names) < 0)
                return save_file(d, path, to);

        r = mkdir(to, 0700) < 0 ? -errno : 0;
        for (size_t i = 0; i < n_names && r >= 0; i++) {
                char *from_path, *to_path;

                if (asprintf(&from_path, "%s/%s", path, names[i]) < 0 ||
                    asprintf(&to_path, "%s/%s", to, names[i]) < 0)
                        abort();
                r = sim_disk_save(d, from_path, to_path);
                free(from_path);
                free(to_path);
        }
        io_names_free(names, n_names);
        return r;
}
