/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Finds a job by its id, and describes it. For DRMQ's own programs; libdrmq does not export these. They block. */

#include "drmq.h"

/* Finds the first position of the newest job with @id. The caller's own jobs come before those of other users.
 * Return: 1; 0 there is none, which drmq_client_error() says; an error of libdrmq. */
int client_find_job(drmq_client *c, const char *topic, const char *id, struct drmq_job_id *ret);
/* Like client_find_job(), among the jobs of @senders unless that is empty (base/text/senders.h).
 * It would have found any job that was sent within the last *@ret_complete_ms. */
int client_search_job(drmq_client *c,
                      const char *topic,
                      const char *id,
                      const char *senders,
                      struct drmq_job_id *ret,
                      int64_t *ret_complete_ms);
/* Moves *@offset on to the job's last retry for @group, if it has one. */
int client_follow_job(drmq_client *c,
                      const struct drmq_partition_info *p,
                      const char *group,
                      uint64_t *offset);

/* Unknown strings are NULL, and unknown times 0. */
struct job_description {
        struct drmq_job_id position, first_position;
        const char *state; /* as in drmqctl(1), jobs show */
        const char *id, *group, *task, *worker, *error, *progress;
        uint32_t attempts, n_retries, exit_status;
        int64_t sent_ms, due_ms, started_ms, ended_ms;
        bool has_result, has_dead_letter, knows_attempts;
        bool is_pending; /* otherwise, n_snoozes is unknown */
        uint32_t n_snoozes;
};

/* Without @group, it describes the job for the group that decides its result. The strings last until the client's next
 * call. Return: 0; -ENOENT there is no such job; -EINVAL it needs a partition; another error of libdrmq. */
int client_describe_job(drmq_client *c,
                        const char *topic,
                        const char *group,
                        struct drmq_job_id job,
                        struct job_description *ret);
/* Sets the state of @d to "done" or "dead" if the job's last run in the history has ended so, and adds what else that run
 * tells. The client's earlier results stay valid. Return: 1; 0 the history shows no such end; an error of libdrmq. */
int client_consult_history(drmq_client *c, const char *topic, struct job_description *d);

/* The jobs whose dead letters were retried after some time. */
struct retry_counts {
        uint64_t n_pending, n_succeeded, n_failed;
};

/* Adds the retried jobs among the @n_jobs from @first on to @counts, unless they had ended by
 * @since_ms. Return: 0; an error of libdrmq. */
int client_count_retries(drmq_client *c,
                         const char *topic,
                         const char *group,
                         struct drmq_job_id first,
                         uint64_t n_jobs,
                         uint64_t since_ms,
                         struct retry_counts *counts);
