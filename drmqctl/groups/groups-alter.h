/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* drmqctl groups alter, its options, and the settings in drmqctl groups describe. */

#include "cli/options.h"
#include "drmqctl/view.h"

/* ARG_GROUP_SETTING + an enum drmq_group_key. The rate has the option of dlq redrive. */
enum {
        ARG_GROUP_SETTING = OPTION_LONG(250),
        ARG_GROUP_LEASE = ARG_GROUP_SETTING + DRMQ_GROUP_LEASE,
        ARG_GROUP_TRIES = ARG_GROUP_SETTING + DRMQ_GROUP_TRIES,
        ARG_GROUP_BACKOFF = ARG_GROUP_SETTING + DRMQ_GROUP_BACKOFF,
        ARG_GROUP_BREAKER = ARG_GROUP_SETTING + DRMQ_GROUP_BREAKER,
        ARG_GROUP_PER_KEY = ARG_GROUP_SETTING + DRMQ_GROUP_PER_KEY,
        ARG_GROUP_CONCURRENCY = ARG_GROUP_SETTING + DRMQ_GROUP_CONCURRENCY,
};

/* Return: 0; negative errno, logged. */
int groups_alter_parse_option(const struct options *o, enum drmq_group_key key, const char *value);
int groups_alter(char **args, size_t n_args, void *userdata);

/* Lists the stored settings of a group; none on an older node. @infos: its partitions, which stay valid.
 * Return: 0; negative errno, logged. */
int group_setting_rows(const struct view *v,
                       const char *group,
                       const struct drmq_group_info *infos,
                       size_t n,
                       struct output **ret);
/* Shows a group that a listing has just not found, if it has settings. Return: 0; negative errno, logged. */
int group_describe_unused(const struct view *v, const char *group);
/* Tells the user if a deleted group still has settings. */
void group_note_kept_settings(const struct view *v, const char *group);
