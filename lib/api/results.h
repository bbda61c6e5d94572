/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The results of jobs, for the tools and drmq-gateway. libdrmq does not export these functions. */

#include "base/text/job-result.h"
#include "drmq.h"

/* As in drmq.proto. */
enum result_state { RESULT_PENDING, RESULT_DONE, RESULT_DEAD, RESULT_CANCELLED, RESULT_GONE };

#define RESULT_GONE_TEXT                                                                           \
        "its worker stored none, the job or its result has expired, or the job was removed"

/* Like an acknowledgement by drmq_receipts_settle(), with a result for each receipt unless @results is NULL. */
int operation_complete(drmq_client *c,
                       const struct drmq_receipt *receipts,
                       const struct job_result *results,
                       size_t n,
                       drmq_operation **ret);
/* Like drmq_member_ack_with(), with a result instead of messages. */
int member_complete(drmq_member *m,
                    const struct drmq_lease *lease,
                    const struct job_result *result);

/* Waits up to @wait_usec for a job to end. drmq_operation_wait() then returns an enum result_state. */
int operation_await_result(drmq_client *c,
                           const char *topic,
                           uint32_t partition,
                           uint64_t offset,
                           uint64_t wait_usec,
                           drmq_operation **ret);
/* Returns the result, or the error text of a dead job. The exit status is 0 unless a command has failed. */
const void *
operation_job_result(const drmq_operation *op, size_t *ret_size, uint32_t *ret_exit_status);
