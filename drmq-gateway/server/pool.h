/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Threads for the libdrmq calls that block. A job borrows an idle client of its credential, or gets a new one.
 * The queue is bounded, and a job's time in the queue counts against its timeout, so an unreachable cluster
 * cannot build a backlog.
 */

#include "drmq.h"

#include "drmq-gateway/backend/credential.h"
#include "drmq-gateway/server/gateway.h"

struct job {
        /* In a pool thread. Not called if the job expires in the queue. */
        void (*run)(struct job *j, drmq_client *c);
        /* On the event loop, exactly once. @has_run is false if the job expired or the pool was freed. */
        void (*done)(struct job *j, bool has_run);
        /* Valid until pool_forget(). NULL stands for the gateway's own identity. */
        const struct credential *credential;
        const char *user;     /* it cannot take all threads or the whole queue; NULL: no limit */
        bool discards_client; /* run() may set it */

        struct list link;
        usec_t deadline_usec;
        bool has_run;
};

struct pool;

int pool_new(sd_event *event, const char *brokers, unsigned n_threads, struct pool **ret);
/* Interrupts the running jobs and completes all jobs. Takes NULL, returns NULL. */
struct pool *pool_free(struct pool *p);

/* Frees the idle clients of @credential, which no job may be using. @p may be NULL. */
void pool_forget(struct pool *p, const struct credential *credential);

/* All clients are replaced before their next job. Returns 0 or -ENOMEM. */
int pool_set_brokers(struct pool *p, const char *brokers);

/* Returns 0, or -EBUSY if the queue is full. */
int pool_submit(struct pool *p, struct job *j, usec_t timeout_usec);
