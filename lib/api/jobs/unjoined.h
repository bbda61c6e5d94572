/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A lease group has no state on an added partition until a worker joins it, so its lag and its lists of jobs leave
 * that partition out. DRMQ's own programs warn of that. libdrmq does not export these functions. */

#include "drmq.h"

/* The arguments are the group, the number of partitions and the topic. */
#define UNJOINED_WARNING                                                                           \
        "No worker of group %s has joined %zu of the partitions of topic %s yet, so any jobs in "  \
        "them are neither listed nor counted"

/* Details that do not fit in struct drmq_job. Zero-initialize it for the first page. */
struct job_list_extras {
        size_t n_unjoined; /* the unjoined partitions that all pages have passed */
        struct job_extra {
                const char *id, *task; /* valid UTF-8, or NULL */
                int64_t sent_ms, delivered_ms;
                uint32_t n_snoozes;
        } jobs[DRMQ_JOBS_PAGE_MAX]; /* for each job of the last page */
};
/* Like drmq_jobs_list(). @extras may be NULL. */
int client_list_jobs(drmq_client *c,
                     const char *group,
                     const char *topic,
                     enum drmq_job_state state,
                     struct drmq_job_cursor *cursor,
                     size_t n_max,
                     const struct drmq_job **ret,
                     size_t *ret_n,
                     struct job_list_extras *extras);
