/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The problems of a cluster as status and top show them. */

#include "api/health/problems.h"
#include "cli/output.h"
#include "drmq.h"

/* Writes "healthy", "degraded: node 3 is down" or "no quorum: ...". Returns whether all problems have fit. */
bool problems_state(const struct problem_list *l, char *dest, size_t n_dest);
/* Returns new rows, or NULL. */
struct output *problems_rows(const struct problem_list *l);
/* Logs the lease groups that hold due jobs of a queue and have no members, because a problem's text cannot name them. */
void problems_name_unserved(drmq_client *c);
/* Logs the jobs that workers keep declining, with the reasons. */
void problems_name_declined(drmq_client *c);
/* Logs the schedules that skip their occurrences, with the jobs for which they wait. */
void problems_name_skipping(drmq_client *c);
