/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The stored settings of a group, as other verbs show them. */

#include "drmqctl/view.h"

/* Lists the stored settings of a group. @infos: its partitions, which stay valid.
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
