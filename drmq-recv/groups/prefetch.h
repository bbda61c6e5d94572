/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides how many messages an --exec worker holds beyond those that it runs. Prefetching hides the
 * round trip to the broker from fast commands, but a prefetched message must not wait here while another
 * worker is idle. So the window widens only once a command has been fast, and a worker that is not
 * getting through its messages offers them to the others (drmq_member_yield()).
 */

#include "base/time.h"
#include "drmq.h"

struct prefetch {
        drmq_member *member;
        uint32_t window, narrow, wide, rapid;
        usec_t narrow_usec; /* the window stays narrow until this time */
        unsigned n_jobs;
        size_t n_sampled;    /* messages since the window was last chosen */
        usec_t sampled_usec; /* the estimated time of their commands */
        bool is_empty;       /* the last poll returned nothing */
        usec_t stalled_usec; /* yield at this time, unless there is another poll before it */
        usec_t behind_usec;  /* yield at this time, unless a poll returns nothing before it */
};

/* Sets the member's first window. @fixed: the value of --take, or 0. @n_max: the value of -n.
 * Return: as drmq_member_set_window(). */
int prefetch_init(
        struct prefetch *p, drmq_member *m, unsigned n_jobs, uint32_t fixed, uint64_t n_max);
/* A poll returned @n messages. @job_usec: how long the last command ran; USEC_INFINITY: unknown. */
void prefetch_on_poll(struct prefetch *p, size_t n, usec_t job_usec);
/* To be called while the worker cannot start another command. Returns when to call it again. */
usec_t prefetch_on_full(struct prefetch *p);
