/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Waits until one of several jobs of a topic has ended. Each leader holds a request that names its jobs
 * (FRAME_RESULT_WAIT), and the jobs that it lists are then read (FRAME_RESULT_GET).
 *
 * A leader declines to hold a request after a split, or at a limit, and one of DRMQ 0.10.0 does not know the request.
 * The wait then pauses, reads all jobs, and begins again.
 *
 *  I1  A wait for a single job begins and ends by reading it, so that the status of a pending job is current.
 */

#include "base/text/job-result.h"
#include "client/call.h"

/* A node serves 16 requests about jobs at a time, for all of its clients. */
#define RESULT_READS_MAX 4u

struct result_wait;

struct result_wait_config {
        const char *topic;
        const char *group;            /* nullptr: the one that decides each job */
        const struct job_query *jobs; /* 1 to RESULT_WAIT_JOBS_MAX; only their positions count */
        size_t n;
        usec_t wait_usec;
        usec_t timeout_usec; /* of each request */
};

/* The response to FRAME_RESULT_GET for one job. A job that was not read is pending. */
struct awaited_result {
        size_t number; /* in result_wait_config.jobs */
        int result; /* a ResultState, or the error of this job, which result_wait_error() describes */
        struct slice value;
        bool is_too_large;
        uint32_t exit_status, attempt, n_snoozes;
        char *status, *last_error; /* may be nullptr */
};

/* @config is copied. Return: 0; -ENOMEM. */
int result_wait_new(struct roster *roster,
                    const struct result_wait_config *config,
                    struct result_wait **ret);
/* Takes nullptr, returns nullptr. */
struct result_wait *result_wait_free(struct result_wait *w);

/* Return: -EINPROGRESS; the ResultState of the first job; an error, which result_wait_error() describes. */
int result_wait_result(const struct result_wait *w);
const char *result_wait_error(const struct result_wait *w);
/* The jobs are in no particular order. */
const struct awaited_result *result_wait_job(const struct result_wait *w, size_t i);
