/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/groups/prefetch.h"

#include "api/jobs/results.h"

/* For a command that runs longer, one round trip per message costs a few percent at most. */
#define FAST_JOB_USEC (250 * USEC_PER_MSEC)
/* Less than the library observes another member before it considers that member idle. */
#define STALLED_USEC (30 * USEC_PER_MSEC)
/* Fast commands add up to a long wait, too, if messages of many partitions were prefetched. */
#define BEHIND_USEC (500 * USEC_PER_MSEC)
/* A worker that finishes a message this often would run out of prefetched messages while the broker commits its next
 * leases. It therefore prefetches RAPID_EXTRA more messages, which is less than 0.1 s of work. */
#define RAPID_JOB_USEC (2 * USEC_PER_MSEC)
#define RAPID_EXTRA 48u
#define SAMPLE_MESSAGES 256u
/* A fair group shares the window among its keys, and a slow key's part of a wide one would occupy every command. So
 * nothing is prefetched for this long after a slow command, plus twice its duration. */
#define FAIR_NARROW_USEC (60 * USEC_PER_SEC)

/* The broker refills a window only when a quarter of it is free. Returns the smallest window for which
 * one free slot is enough. */
static uint32_t narrow_window(unsigned n_jobs) {
        uint32_t window = n_jobs;

        while (window - (n_jobs - 1) < window / 4)
                window++;
        return window;
}

int prefetch_init(
        struct prefetch *p, drmq_member *m, unsigned n_jobs, uint32_t fixed, uint64_t n_max) {
        const uint32_t narrow = narrow_window(n_jobs);
        const uint32_t wide = MAX(narrow, n_jobs + MIN(n_jobs + 4, 16u));

        *p = (struct prefetch){
                .member = m,
                .window = (uint32_t) MIN((uint64_t) (fixed ?: narrow), n_max),
                .wide = (uint32_t) MIN((uint64_t) (fixed ?: wide), n_max),
                .rapid = (uint32_t) MIN((uint64_t) (fixed ?: wide + RAPID_EXTRA), n_max),
                .n_jobs = n_jobs,
                .is_empty = true,
                .stalled_usec = USEC_INFINITY,
                .behind_usec = USEC_INFINITY,
        };
        p->narrow = p->window;
        return drmq_member_set_window(m, p->window);
}

/* Each change is logged for every partition, so the window becomes narrow again only in a fair group, and rapid only
 * after a whole sample. */
static uint32_t choose_window(struct prefetch *p, size_t n, usec_t job_usec, usec_t now) {
        uint32_t window = MIN(p->window, p->wide);

        if (job_usec >= FAST_JOB_USEC && job_usec != USEC_INFINITY && member_is_fair(p->member))
                p->narrow_usec = MAX(p->narrow_usec, now + FAIR_NARROW_USEC + 2 * job_usec);
        if (now < p->narrow_usec)
                return p->narrow;
        if (job_usec < FAST_JOB_USEC) {
                p->n_sampled += n;
                p->sampled_usec += n * job_usec;
                if (p->n_sampled < SAMPLE_MESSAGES)
                        return MAX(p->window, p->wide);
                window = p->sampled_usec / p->n_sampled < p->n_jobs * RAPID_JOB_USEC ? p->rapid
                                                                                     : p->wide;
        }
        p->n_sampled = p->sampled_usec = 0;
        return window;
}

void prefetch_on_poll(struct prefetch *p, size_t n, usec_t job_usec) {
        const usec_t now = now_monotonic_usec();
        const uint32_t window = choose_window(p, n, job_usec, now);

        if (window != p->window && drmq_member_set_window(p->member, window) >= 0)
                p->window = window;
        if (p->is_empty)
                p->behind_usec = now + BEHIND_USEC;
        p->is_empty = n == 0;
        p->stalled_usec = now + STALLED_USEC;
}

usec_t prefetch_on_full(struct prefetch *p) {
        const usec_t now = now_monotonic_usec();

        if (p->stalled_usec != USEC_INFINITY && now >= MIN(p->stalled_usec, p->behind_usec)) {
                /* A successful yield lasts at least until the next poll. */
                p->stalled_usec =
                        drmq_member_yield(p->member) < 0 ? now + STALLED_USEC : USEC_INFINITY;
                p->behind_usec = now + BEHIND_USEC;
        }
        return p->stalled_usec;
}
