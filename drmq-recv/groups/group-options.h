/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The group settings that a worker's options ask for. */

#include "drmq-recv/groups/share.h"

/* Stores the limits among @wanted, which is indexed by key and has the value 0 for each option that was not
 * given. Warns of the options that an administrator's settings override. Return: 0; -ECANCELED a signal
 * came; another negative errno, logged. */
int group_options_apply(drmq_client *c,
                        const struct share_config *config,
                        const struct drmq_group_setting wanted[static DRMQ_GROUP_KEYS]);
