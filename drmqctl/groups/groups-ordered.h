/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What drmqctl groups shows of groups that are no more than committed offsets, and of ordered groups,
 * which have members as well. Functions return a negative errno after logging it. */

#include "drmqctl/view.h"

/* Adds their rows to the table of "groups list". Returns 0, or 1 if the members are unknown. It makes
 * calls on the client, which end @survey. */
int offset_groups_list(const struct view *v,
                       const struct drmq_groups_survey *survey,
                       struct output *o);
/* Describes an ordered group. Returns 1, or 0 if the group has no members. */
int ordered_group_describe(const struct view *v, const char *group);
/* Returns EXIT_FAILED if an ordered group has a member that reads @topic, or any member if @topic is
 * NULL, because the member would overwrite the change. @verb is for the message. */
int ordered_group_check_empty(const struct view *v,
                              const char *verb,
                              const char *group,
                              const char *topic);
/* Adds the cells for the due messages and their age. */
void output_due(struct output *o, const struct drmq_backlog *b);
