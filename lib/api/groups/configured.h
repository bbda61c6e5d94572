/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Calls @on_group for each visible group that has stored settings, even if it has never had a member. @on_group must
 * not use the client. This function is not exported. */
int client_configured_groups(drmq_client *c,
                             void (*on_group)(const char *name, void *userdata),
                             void *userdata);
