/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Batches that have not ended, for drmqctl and drmq-gateway. libdrmq does not export these functions. They block. */

#include "base/text/job-result.h"
#include "drmq.h"

/* As BatchRow in drmq.proto, but an empty text is NULL. */
struct batch_info {
        const char *queue, *id, *group, *state, *problem;
        char step[sizeof("4294967295:18446744073709551615")]; /* its job id in the topic of steps */
        uint64_t total, n_pending, n_succeeded, n_failed;
        int64_t time_ms;
};

/* @b is valid until it returns. A negative result ends the listing. */
typedef int (*batch_visitor_t)(const struct batch_info *b, void *userdata);

/* Visits the batches of @queue, or of all queues if it is NULL, and the follow-ups that are stuck.
 * Return: 0; 1 a partition has more than were visited; an error of libdrmq. */
int client_list_batches(drmq_client *c, const char *queue, batch_visitor_t visit, void *userdata);
/* Visits the running batch that the step @watch waits for, if its leader knows it. */
int client_find_batch(drmq_client *c,
                      const char *queue,
                      struct job_query watch,
                      batch_visitor_t visit,
                      void *userdata);
/* Lets a step of @queue go on that is held for lack of rights, or in a restored copy.
 * Return: 0; -EINVAL it is not held; -ENOENT there is no such step; another error of libdrmq. */
int client_approve_step(drmq_client *c, const char *queue, struct drmq_job_id step);
