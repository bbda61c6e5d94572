/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Names the schedules that are suspended, after a change that took rights away. With an @owner, it names those of
 * that owner instead, for a caller who could not list them after the change. */
void warn_of_suspended_schedules(drmq_client *c, const char *owner);
