/* SPDX-License-Identifier: Apache-2.0 */
#include "base/optional-file.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"

static int exists(const char *path) {
        const char *slash = strrchr(path, '/');
        const int r = access(path, F_OK) < 0 ? -errno : 1;

        if (r > 0 || r == -ENOENT)
                return r > 0;
        log_event(
                LOG_ERR,
                DRMQ_MESSAGE_CONFIG_PROBLEM,
                FIELDS(FIELD_FILE(path)),
                "Cannot look for %s in the directory %.*s: %s. Give user %u access to the directory",
                slash ? slash + 1 : path,
                slash ? (int) (slash - path) : 1,
                slash ? path : ".",
                strerrordesc_np(-r),
                (unsigned) geteuid());
        return r;
}

int optional_file_find(const char *configured,
                       const char *directory,
                       const char *name,
                       char **ret) {
        _cleanup_(mem_freep) char *path = NULL;
        int r;

        *ret = NULL;
        if (!configured && !directory)
                return 0;
        path = configured ? mem_strdup(configured) : mem_asprintf("%s/%s", directory, name);
        if (!path) {
                log_event(
                        LOG_ERR, DRMQ_MESSAGE_CONFIG_PROBLEM, /* fields= */ NULL, "Out of memory");
                return -ENOMEM;
        }
        r = configured ? 1 : exists(path);
        if (r > 0)
                *ret = TAKE_PTR(path);
        return MIN(r, 0);
}
