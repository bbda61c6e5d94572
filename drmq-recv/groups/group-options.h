/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The options of a worker that concern its whole group: the start, the attempts and the limits. These functions refuse
 * an option that would have no effect, or that would change the work of others.
 *
 * They return 0; EXIT_USAGE for a refusal, logged; -ECANCELED if a signal came; another negative errno, logged.
 */

#include "drmq-recv/groups/share.h"

/* Checks --from, and may set config->topics.is_new_group. @is_one_off: the run has an end.
 * Otherwise it may be a service that restarts with the same options, so it is normal that its group
 * has already started. */
int group_options_check_from(drmq_client *c, struct share_config *config, bool is_one_off);
/* Stores the limits among @wanted, which is indexed by key and has the value 0 for each option that was not given. */
int group_options_apply(drmq_client *c,
                        const struct share_config *config,
                        const struct drmq_group_setting wanted[static DRMQ_GROUP_KEYS]);
