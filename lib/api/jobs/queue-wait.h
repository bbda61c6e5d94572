/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Tracks the jobs that a topic has at one moment, with their retries and replacements (their *successors*). The brokers
 * keep nothing for it. libdrmq does not export these functions. They block, and can be repeated after an error.
 *
 *  I1  A dead letter can be retried while the letters are listed. The wait therefore ends only if all jobs are
 *      finished, and have the same successors, both before and after that listing.
 *  I2  A group keeps only totals of how its jobs have ended, and those also count jobs that are not
 *      awaited. Each poll therefore attributes at most as many jobs to those totals as have
 *      finished among the awaited ones since the previous poll.
 */

#include "base/text/parse.h"
#include "drmq.h"

/* How a job can finish without having succeeded or died. */
enum unrun { UNRUN_LOST, UNRUN_PURGED, UNRUN_EXPIRED, UNRUN_CANCELLED, _UNRUN_MAX };

/* The caller sets the first four fields of a zeroed one. */
struct queue_wait {
        drmq_client *client;
        const char *topic;
        const char *group; /* NULL: the one that decides results */
        bool tracks_dead;  /* otherwise n_dead is set only at the end */

        uint64_t n_unfinished, n_dead, n_unrun[_UNRUN_MAX];
        /* Groups that have such jobs, or NULL. An absent group's name is empty if the topic has no group. */
        const char *paused_group, *absent_group, *failed_group;

        struct awaited_partition *partitions;
        size_t n_partitions;
        uint64_t n_deaths; /* the groups' total when the letters were listed */
};

int queue_wait_begin(struct queue_wait *w);
/* Return: 1 all jobs are finished; 0 not yet; an error of libdrmq. */
int queue_wait_poll(struct queue_wait *w);
void queue_wait_done(struct queue_wait *w);
