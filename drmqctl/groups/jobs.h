/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqctl/view.h"

/* Finds out how a finished job has ended, as "groups why" does. The state is "done" or "gone" if that is unknown.
 * Return: 0; a negative errno, logged. */
int groups_find_end(const struct view *v,
                    const char *group,
                    const char *topic,
                    struct drmq_job_id job,
                    const char **ret_state);

extern const struct verb_option jobs_wait_options[];
int jobs_wait(char **args, size_t n_args, void *userdata);
