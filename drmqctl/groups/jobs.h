/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs for single jobs. @userdata is the struct view. */

#include <stddef.h>

#define JOBS_LIMIT_DEFAULT 100u

int jobs_list(char **args, size_t n_args, void *userdata);
int jobs_cancel(char **args, size_t n_args, void *userdata);
int jobs_run(char **args, size_t n_args, void *userdata);
int dlq_retry(char **args, size_t n_args, void *userdata);
int dlq_delete(char **args, size_t n_args, void *userdata);
