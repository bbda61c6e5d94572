/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs for quotas and connections, and their options. */

#include "cli/options.h"

/* In the order of enum drmq_quota. */
enum {
        ARG_QUOTA_PRODUCE = OPTION_LONG(230),
        ARG_QUOTA_CONSUME,
        ARG_QUOTA_REQUESTS,
        ARG_QUOTA_CONNECTIONS,
};

/* Return: 0; -EINVAL, logged. */
int quota_parse_option(struct options *o, int id, const char *value);

int quota_list(char **args, size_t n_args, void *userdata);
int quota_set(char **args, size_t n_args, void *userdata);
int quota_remove(char **args, size_t n_args, void *userdata);
int connections_list(char **args, size_t n_args, void *userdata);
