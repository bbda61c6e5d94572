/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "cli/verbs.h"

extern const struct verb groups_check_verbs[];

/* Reports a usage error as a monitoring plugin does, for which status 2 would mean "critical". Returns the exit status. */
int groups_check_reject_usage(void);
