/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs for users, permissions and tokens, and their options. */

#include "cli/options.h"
#include "drmq.h"

enum {
        ARG_ADMIN = OPTION_LONG(200),
        ARG_MONITOR,
        ARG_NO_PASSWORD,
        ARG_PASSWORD_FILE,
        ARG_TOPIC_PATTERN,
        ARG_GROUP_PATTERN,
        ARG_TRANSACTION_PATTERN,
        ARG_EXPIRES,
        ARG_LABEL,
        ARG_TOKEN_READ,
        ARG_TOKEN_WRITE,
        _ARG_USERS_END,
};

/* Return: 0; -EINVAL or -ENOMEM, logged. */
int users_parse_option(struct options *o, int id, const char *value);
/* Call it once the verb is known. --password-file is a new password for two verbs, and the password to log in
 * with for all others. Return: as above. */
int users_finish_options(const struct options *o, const char *verb);

int users_list(char **args, size_t n_args, void *userdata);
int users_add(char **args, size_t n_args, void *userdata);
int users_remove(char **args, size_t n_args, void *userdata);
int users_passwd(char **args, size_t n_args, void *userdata);
int users_role(char **args, size_t n_args, void *userdata);
int whoami_show(char **args, size_t n_args, void *userdata);
int acl_list(char **args, size_t n_args, void *userdata);
int acl_allow(char **args, size_t n_args, void *userdata);
int acl_revoke(char **args, size_t n_args, void *userdata);
int tokens_list(char **args, size_t n_args, void *userdata);
int tokens_create(char **args, size_t n_args, void *userdata);
int tokens_revoke(char **args, size_t n_args, void *userdata);
