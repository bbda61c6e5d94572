/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. */

#include "drmq.h"

/* Like drmq_jobs_list(), but without keys, values and errors, so that the right to describe is enough. */
int job_outlines_list(drmq_client *c,
                      const char *group,
                      const char *topic,
                      enum drmq_job_state state,
                      struct drmq_job_cursor *cursor,
                      size_t n_max,
                      const struct drmq_job **ret,
                      size_t *ret_n);

/* Looks for a dead letter of the job in the nodes' index, among those that are left. *@ret is valid until the client's
 * next call. Return: 1 found; 0 not found, which is no proof on a node without that index; an error. */
int job_letter_find(drmq_client *c,
                    const char *group,
                    const char *topic,
                    struct drmq_job_id id,
                    const struct drmq_job **ret);
