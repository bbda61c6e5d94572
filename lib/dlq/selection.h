/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Selects dead letters by task, error and time, for drmqctl and drmq-gateway.
 *
 * I1  A change covers only the offsets that were counted. It therefore never touches a job that has died since,
 *     including one that it has just retried.
 */

#include "api/jobs/letter-sweep.h"

/* A field that is NULL or 0 matches everything. */
struct failure_filter {
        const char *task;               /* empty for the jobs that have none */
        const char *error;              /* a part of the error, in any case */
        const char *kind;               /* any of the ids in dlq/error-kind.h */
        const char *const *more_errors; /* further parts, which must all be there; ends with NULL */
        int64_t since_ms, until_ms;
};

/* Returns what is wrong with the filter, or NULL. */
const char *failure_filter_check(const struct failure_filter *f);
bool failure_filter_matches(const struct failure_filter *f,
                            const struct drmq_job *job,
                            const char *task,
                            int64_t time_ms);

struct selection {
        const char *group, *topic;
        struct failure_filter filter;
        struct letter_sweep sweep; /* the caller sets deadline_usec and deletes */
        uint64_t n_counted;
        /* Optional. It is called for each letter that is counted. */
        void (*on_counted)(const struct drmq_job *job, const char *task, void *userdata);
        void *userdata;
};

void selection_done(struct selection *s);
/* These two return the same as client_sweep_letters(). */
int selection_count(struct selection *s, drmq_client *c);
int selection_change(struct selection *s,
                     drmq_client *c,
                     drmq_job_handler_t handler,
                     void *userdata);
