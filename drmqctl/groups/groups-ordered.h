/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What drmqctl groups shows of ordered groups. Functions return a negative errno after logging it. */

#include "api/groups/overview.h"
#include "drmqctl/view.h"

/* @g has at least one ordered member. */
int ordered_group_describe(const struct view *v, const char *group, const struct group_overview *g);
/* Returns EXIT_FAILED if an ordered group has a member that reads @topic, or any member if @topic is
 * NULL, because the member would overwrite the change. @verb is for the message. */
int ordered_group_check_empty(const struct view *v,
                              const char *verb,
                              const char *group,
                              const char *topic);
