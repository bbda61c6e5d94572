/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides whether a group member may exit because of -e or --idle. Silence proves nothing, because a
 * node that has died is silent too. Both checks therefore ask the leaders of the member's partitions,
 * and fail if those do not respond within the client's timeout.
 */

#include "base/time.h"
#include "drmq.h"

struct drain_end {
        uint64_t partition_id;
        uint64_t offset;
};

struct drain {
        drmq_client *client;
        drmq_member *member;
        struct drain_end *ends; /* of each partition at the start, ordered by id */
        size_t n_ends;
        bool has_ends;
        bool has_delayed;        /* the group had delayed jobs at the last check */
        uint64_t n_redelivered;  /* by the group, at the last check */
        usec_t redelivered_usec; /* when that number changed */
        usec_t due_usec;         /* no check is made before this time */
        usec_t pause_usec;
};

void drain_done(struct drain *d);

/* For -e: records where the partitions end, once the member has joined all of them. Later calls do
 * nothing. Returns 0, or a negative errno as below. */
int drain_record_ends(struct drain *d);

/* Both return 1 if the member may exit, 0 if it must ask again at d->due_usec or later, or a negative
 * errno, which is logged unless a signal caused it. */

/* For --idle: the member has joined everywhere, and no message is on its way to it. @keeps_leases: it
 * does not settle the messages that it has printed. */
int drain_is_idle(struct drain *d, bool keeps_leases);
/* For -e: every message that existed at the start is finished, with another member or not due.
 * @idle_usec: how long the member has had nothing to do; 0 if it is working. */
int drain_is_at_end(struct drain *d, usec_t idle_usec);

/* Call it before a worker exits for lack of due jobs. It looks for jobs that are not due only
 * because they were declined, as their command cannot be run. Returns 1 and logs it if @topic has
 * such a job, 0 if not, or a negative errno as above. */
int drain_finds_declined(struct drain *d, const char *group, const char *topic);
