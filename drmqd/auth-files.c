/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/auth-files.h"

#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "auth/auth.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/optional-file.h"
#include "state/cluster/access.h"

#define METRICS_TOKEN_BYTES_MIN 16u

/* Leaves @ret empty if there is no such file. */
static int read_one(const char *configured,
                    const char *credential,
                    const char *what,
                    size_t length_min,
                    char ret[static PASSWORD_BYTES_MAX + 1]) {
        _cleanup_(mem_freep) char *path = NULL;
        int r;

        if (optional_file_find(configured, getenv("CREDENTIALS_DIRECTORY"), credential, &path) < 0)
                return EX_CONFIG;
        if (!path)
                return EX_OK;

        r = password_read(path, ret);
        if (r >= 0 && strlen(ret) >= length_min)
                return EX_OK;
        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  FIELDS(FIELD_FILE(path)),
                  "Cannot load %s from %s: %s",
                  what,
                  path,
                  r < 0 ? password_error(r) : "it is shorter than 16 bytes");
        return EX_CONFIG;
}

int auth_files_read(struct auth_files *files, const struct config *c, struct broker_config *ret) {
        int r;

        ret->uid = geteuid();
        ret->admin_user = c->admin_user ?: "admin";
        if (!user_name_is_valid(ret->admin_user)) {
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_START_FAILED,
                          /* fields= */ NULL,
                          "auth.admin_user cannot be \"%s\"",
                          ret->admin_user);
                return EX_CONFIG;
        }

        r = read_one(c->admin_password_file,
                     "admin-password",
                     "the first administrator's password",
                     /* length_min= */ 1,
                     files->admin_password);
        if (r == EX_OK)
                r = read_one(c->metrics_token_file,
                             "metrics-token",
                             "the metrics token",
                             METRICS_TOKEN_BYTES_MIN,
                             files->metrics_token);
        ret->admin_password = files->admin_password[0] ? files->admin_password : NULL;
        ret->metrics_token = files->metrics_token[0] ? files->metrics_token : NULL;
        return r;
}

void auth_files_done(struct auth_files *files) {
        auth_forget(files, sizeof(*files));
}
