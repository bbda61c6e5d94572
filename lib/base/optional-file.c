/* SPDX-License-Identifier: Apache-2.0 */
#include "base/optional-file.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/logging.h"
#include "base/messages.h"

bool optional_file_exists(const char *path) {
        const char *slash = strrchr(path, '/');

        if (access(path, F_OK) >= 0)
                return true;
        if (errno != ENOENT)
                log_event(
                        LOG_WARNING,
                        DRMQ_MESSAGE_CONFIG_PROBLEM,
                        FIELDS(FIELD_FILE(path)),
                        "Cannot read the directory %.*s: %s. Continuing without any file %s in it. Give user %u access to the directory",
                        slash ? (int) (slash - path) : 1,
                        slash ? path : ".",
                        strerrordesc_np(errno),
                        slash ? slash + 1 : path,
                        (unsigned) geteuid());
        return false;
}
