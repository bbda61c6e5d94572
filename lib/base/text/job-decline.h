/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stdbool.h>
#include <string.h>

/* The reason with which a shell worker declines a job begins with this text. */
#define DECLINE_COMMAND_MARK "The command cannot be run"

/* The job libraries mark the schedules of an app's code with this header. */
#define SCHEDULE_HEADER_APP "x-drmq-app"
/* The state of the last job of such a schedule while workers decline it. */
#define SCHEDULE_JOB_DECLINED "declined"

static inline bool decline_is_of_command(const void *reason, size_t n) {
        return n >= strlen(DECLINE_COMMAND_MARK) &&
               memcmp(reason, DECLINE_COMMAND_MARK, strlen(DECLINE_COMMAND_MARK)) == 0;
}
