/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Finds the mirror of a topic. *@ret is NULL for an ordinary or promoted topic, and otherwise valid until the next
 * call on @c. Return: 0; an error of drmq_mirrors_list(). */
int mirror_of(drmq_client *c, const char *topic, const struct drmq_mirror **ret);
/* After a promotion of @topics, names their schedules that now fire in both clusters. */
void mirror_warn_of_schedules(drmq_client *c, const char *const *topics, size_t n_topics);
