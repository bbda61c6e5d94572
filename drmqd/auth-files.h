/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The first administrator's password and the metrics token: from the files that the configuration names, else
 * from the service manager's credentials "admin-password" and "metrics-token". */

#include "auth/password.h"
#include "drmqd/config.h"

struct auth_files {
        char admin_password[PASSWORD_BYTES_MAX + 1];
        char metrics_token[PASSWORD_BYTES_MAX + 1];
};

/* Fills in the access settings of @ret, which then borrows from @files and @c.
 * Return: an exit status as in sysexits(3). An error has been logged. */
int auth_files_read(struct auth_files *files, const struct config *c, struct broker_config *ret);
/* Overwrites them. */
void auth_files_done(struct auth_files *files);
