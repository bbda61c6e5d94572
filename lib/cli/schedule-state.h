/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

static inline const char *schedule_state_name(enum drmq_schedule_state state) {
        static const char *const names[] = {
                [DRMQ_SCHEDULE_ACTIVE] = "active",   [DRMQ_SCHEDULE_PAUSED] = "paused",
                [DRMQ_SCHEDULE_BLOCKED] = "blocked", [DRMQ_SCHEDULE_SUSPENDED] = "suspended",
                [DRMQ_SCHEDULE_UNKNOWN] = "unknown",
        };

        return names[state];
}
