/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The results of jobs, for the tools and drmq-gateway. libdrmq does not export these functions. */

#include "base/bytes.h"
#include "base/queue-config.h"
#include "base/runs.h"
#include "base/settings.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmq.h"

/* As in drmq.proto. */
enum result_state { RESULT_PENDING, RESULT_DONE, RESULT_DEAD, RESULT_CANCELLED, RESULT_GONE };

struct job_report {
        enum result_state state;
        const void
                *value; /* the result, the error of a dead job, or the progress of a pending one */
        size_t size;
        bool is_too_large; /* the job is done, but the value is not its result */
        uint32_t exit_status;
        uint32_t attempt; /* this and the rest are as in ResultGetResponse */
        uint32_t n_snoozes, n_retries;
        bool is_letter_deleted;
        uint64_t stored_ms;
        const char *status, *last_error;
        uint64_t n_unfinished;
        /* If the query names a group: the offsets of some other jobs of the partition that have had a result. */
        const le64_t *neighbors;
        size_t n_neighbors;
};

/* Says why a job that is cancelled, gone or too large has no result. */
const char *job_report_explain(const struct job_report *r);

/* Like an acknowledgement by drmq_receipts_settle(), with a result for each receipt unless @results is NULL.
 * Here and below, @runs is NULL or has a report for each receipt. */
int operation_complete(drmq_client *c,
                       const struct drmq_receipt *receipts,
                       const struct run_report *runs,
                       const struct job_result *results,
                       size_t n,
                       drmq_operation **ret);
/* Also stores a step for each receipt, unless it is NULL. A result whose keep_ms is 0 is not stored. */
int operation_complete_with_steps(drmq_client *c,
                                  const struct drmq_receipt *receipts,
                                  const struct run_report *runs,
                                  const struct job_result *results,
                                  const char *const *steps,
                                  size_t n,
                                  const struct step_topics *topics,
                                  drmq_operation **ret);
/* Like drmq_receipts_extend(), with a text or NULL for each receipt. */
int operation_report_progress(drmq_client *c,
                              const struct drmq_receipt *receipts,
                              const char *const *progress,
                              size_t n,
                              uint64_t lease_usec,
                              drmq_operation **ret);
/* After a receive or an extension: the attempt at job @i, and whether the worker of the previous one died. */
uint32_t operation_attempt(const drmq_operation *op, size_t i, bool *ret_has_crashed);
/* Like drmq_acknowledge_and_receive(), for a worker that confirms starts. @confirms_from is as in GroupJoinRequest. */
int operation_receive(drmq_client *c,
                      const struct drmq_receipt *receipts,
                      const struct run_report *runs,
                      size_t n,
                      const struct drmq_receive_request *q,
                      uint32_t confirms_from,
                      enum reader_kind reader,
                      struct queue_limits limits,
                      drmq_operation **ret);
/* After a nack: the node's warning about its delay, or NULL. */
const char *operation_warning(const drmq_operation *op);
/* After a receive: how often job @i has been snoozed, and whether a concurrency applies to it. */
uint32_t operation_snoozes(const drmq_operation *op, size_t i);
bool operation_is_limited(const drmq_operation *op, size_t i);
/* After a receive: the id of job @i. */
struct run_text operation_job_id(const drmq_operation *op, size_t i);
/* The id of a job that a member has polled, if it has called member_set_confirms_from(). Both results borrow from @m. */
struct run_text message_job_id(const drmq_message *m);
struct run_name message_run_name(const drmq_message *m);
/* When the first attempt at a leased message was due. */
int64_t message_due_ms(const drmq_message *m);
/* Keeps a copy of @report, to send it when @lease is settled. */
void member_note_run(drmq_member *m,
                     const struct drmq_lease *lease,
                     const struct run_report *report);
/* After a receive: whether job @i must not run before operation_confirm_start() has succeeded. */
bool operation_awaits_start(const drmq_operation *op, size_t i);
/* After a receive: whether a failure of job @i makes it a dead letter. */
bool operation_is_last_attempt(const drmq_operation *op, size_t i);
/* After an extension: whether job @i has been cancelled, so that its worker should stop and release it. */
bool operation_is_cancelled(const drmq_operation *op, size_t i);
/* Confirms that the worker is about to run these jobs. */
int operation_confirm_start(drmq_client *c,
                            const struct drmq_receipt *receipts,
                            size_t n,
                            drmq_operation **ret);
struct nack {
        bool is_rejected, is_snoozed, is_declined,
                disables_breaker; /* the last two are as in GroupSettleRequest */
        bool is_exhausted;        /* as in GroupSettleRequest */
        uint64_t delay_usec;
        const char *reason;
        /* Optional, instead of reason: one for each receipt, which may be empty. */
        const char *const *reasons;
        const struct run_report *runs;
};
/* Like drmq_receipts_nack_with_reason(). */
int operation_nack(drmq_client *c,
                   const struct drmq_receipt *receipts,
                   size_t n,
                   const struct nack *nack,
                   drmq_operation **ret);
/* Promises to call member_confirm_start() before a message runs. Call it before the first subscription. */
void member_set_confirms_from(drmq_member *m, uint32_t attempt);
/* Confirms the start of message @i of the last poll, if the broker has asked for that, and waits for the commit.
 * Return: 0; -ESTALE; another negative errno. After an error, the message must not run. */
int member_confirm_start(drmq_member *m, size_t i);
/* See sharer_is_fair(). */
bool member_is_fair(drmq_member *m);
/* During or after a receive: why the group is paused, or NULL. */
const char *operation_why_paused(const drmq_operation *op);
/* See leaser_n_missed(). */
uint64_t operation_n_missed(const drmq_operation *op);
/* Like drmq_member_ack_with(), with a result instead of messages. */
int member_complete(drmq_member *m,
                    const struct drmq_lease *lease,
                    const struct job_result *result);

/* Like drmq_member_ack_with(), for @lease and those of the same delivery at the next offsets. If it fails for several, each
 * can be tried alone. @origins, which may be NULL, has for each message the offset at which its job died. */
int member_ack_run_with(drmq_member *m,
                        const struct drmq_lease *lease,
                        size_t n_leases,
                        const struct drmq_outgoing *messages,
                        size_t n_messages,
                        const uint64_t *origins,
                        uint64_t origin_partition_id);

/* Waits up to @wait_usec for a job to end. drmq_operation_wait() then returns an enum result_state. */
int operation_await_result(drmq_client *c,
                           const char *topic,
                           uint32_t partition,
                           uint64_t offset,
                           uint64_t wait_usec,
                           drmq_operation **ret);
/* The report borrows from @op. */
void operation_job_report(const drmq_operation *op, struct job_report *ret);
/* Waits until one of up to RESULT_WAIT_JOBS_MAX jobs has ended. @group is as for client_query_jobs(). */
int operation_await_results(drmq_client *c,
                            const char *topic,
                            const char *group,
                            const struct job_query *jobs,
                            size_t n,
                            uint64_t wait_usec,
                            drmq_operation **ret);
/* Reports one of those jobs for each @i, in no particular order. *@ret_number is its index in @jobs. Several may have
 * ended, also if the operation has failed. Returns its state, or the operation's error if this job has caused it. */
int operation_job_report_at(const drmq_operation *op,
                            size_t i,
                            size_t *ret_number,
                            struct job_report *ret);

/* The report is valid until it returns. Return false to get no further ones. */
typedef bool (*job_visitor_t)(size_t i, const struct job_report *report, void *userdata);
/* Looks up jobs of @group, or of their deciding group if it is NULL, several at a time. It blocks, and calls @visit
 * in their order. Return: 0; -ERANGE a job does not exist; another error of libdrmq. */
int client_query_jobs(drmq_client *c,
                      const char *topic,
                      const char *group,
                      const struct job_query *queries,
                      size_t n,
                      job_visitor_t visit,
                      void *userdata);

/* Appends a step of @group on @topic, and returns its place. A repetition of @key returns the first one's. It
 * blocks. Return: 0; 1 the first one had another @fingerprint, and neither is 0; a negative errno. */
int client_append_step(drmq_client *c,
                       const char *group,
                       const char *topic,
                       const char *key,
                       uint64_t fingerprint,
                       const char *step,
                       const struct step_topics *topics,
                       struct drmq_job_id *ret);

/* While this is off, a full disk fails a call at once with -ENOSPC, as a full topic does. */
void client_set_waits_for_space(drmq_client *c, bool on);
