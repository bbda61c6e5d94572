/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs. libdrmq does not export these functions. */

#include "drmq.h"

/* Calls @on_group for each visible group or queue (base/queue-scope.h) that has stored settings, even if it has never had a member. @on_group must
 * not use the client.  */
int client_configured_groups(drmq_client *c,
                             void (*on_group)(const char *name, void *userdata),
                             void *userdata);
/* Calls @visit for each visible queue of the group that has settings, which are indexed by key. @visit must not use the
 * client. */
typedef void
queue_visitor_fn(const char *topic, const struct drmq_group_setting *settings, void *userdata);
int client_configured_queues(drmq_client *c,
                             const char *group,
                             queue_visitor_fn *visit,
                             void *userdata);
/* Like drmq_group_alter(), but the group's shards follow in the background. Waiting for them needs a list of all topics. */
int client_store_group(drmq_client *c,
                       const char *group,
                       enum drmq_group_source by,
                       const struct drmq_group_setting *settings,
                       size_t n);
