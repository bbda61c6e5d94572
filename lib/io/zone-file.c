/* SPDX-License-Identifier: Apache-2.0 */
#include "io/zone-file.h"

#include <dirent.h>
#include <stdlib.h>
#include <strings.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/zone.h"
#include "io/portable.h"

static const char *zone_directory(void) {
        const char *dir = secure_getenv("TZDIR");

        return dir && dir[0] ? dir : portable_paths()->zone_directory ?: "/usr/share/zoneinfo";
}

void zone_file_respell(char *name) {
        if (!zone_name_is_valid(name))
                return;
        for (char *part = name; *part;) {
                _cleanup_(mem_freep) char *path =
                        mem_asprintf("%s/%.*s", zone_directory(), (int) (part - name), name);
                const size_t n = strcspn(part, "/");
                DIR *d = path ? opendir(path) : NULL;

                if (!d)
                        return;
                for (const struct dirent *e; (e = readdir(d));)
                        if (strlen(e->d_name) == n && strncasecmp(e->d_name, part, n) == 0)
                                memcpy(part, e->d_name, n);
                (void) closedir(d);
                part += n + (part[n] == '/');
        }
}

int zone_file_read(_unused_ struct io *io, const char *name, char **ret, size_t *ret_n) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", zone_directory(), name);
        const int r = path ? fs_read_file(path, ZONE_FILE_BYTES_MAX, ret, ret_n) : -ENOMEM;

        return r == -EISDIR || r == -ENOTDIR || r == -EFBIG ? -ENOENT : r;
}
