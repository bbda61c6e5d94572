/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For drmqctl apply. libdrmq does not export these functions. */

#include "drmq.h"

/* Calls @on_group for each visible group that has stored settings, even if it has never had a member. @on_group must
 * not use the client.  */
int client_configured_groups(drmq_client *c,
                             void (*on_group)(const char *name, void *userdata),
                             void *userdata);
/* Like drmq_group_alter(), but the group's shards follow in the background. Waiting for them needs a list of all topics. */
int client_store_group(drmq_client *c,
                       const char *group,
                       enum drmq_group_source by,
                       const struct drmq_group_setting *settings,
                       size_t n);
