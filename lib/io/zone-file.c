/* SPDX-License-Identifier: Apache-2.0 */
#include "io/zone-file.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/zone.h"

int zone_file_read(_unused_ struct io *io, const char *name, char **ret, size_t *ret_n) {
        const char *dir = secure_getenv("TZDIR");
        _cleanup_(mem_freep) char *path =
                mem_asprintf("%s/%s", dir && dir[0] ? dir : "/usr/share/zoneinfo", name);
        const int r = path ? fs_read_file(path, ZONE_FILE_BYTES_MAX, ret, ret_n) : -ENOMEM;

        return r == -EISDIR || r == -ENOTDIR || r == -EFBIG ? -ENOENT : r;
}
