/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs for schedules, and their options. */

#include "cli/options.h"

enum {
        ARG_SCHEDULE_CRON = OPTION_LONG(300),
        ARG_SCHEDULE_ZONE,
        ARG_SCHEDULE_EVERY,
        ARG_SCHEDULE_KEY,
        ARG_SCHEDULE_VALUE,
        ARG_SCHEDULE_HEADER,
        ARG_SCHEDULE_PRIORITY,
};

/* Return: 0; -EINVAL, logged. */
int schedules_parse_option(struct options *o, int id, const char *value);

int schedules_add(char **args, size_t n_args, void *userdata);
int schedules_list(char **args, size_t n_args, void *userdata);
int schedules_pause(char **args, size_t n_args, void *userdata);
int schedules_resume(char **args, size_t n_args, void *userdata);
int schedules_run(char **args, size_t n_args, void *userdata);
int schedules_remove(char **args, size_t n_args, void *userdata);
