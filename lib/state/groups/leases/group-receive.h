/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Leases for a receiver: a caller that takes jobs with one request, and is not a member before or after it.
 *
 * GROUP_OP_RECEIVE picks messages of one group from several partitions, by the rules and within the limits that
 * apply to members, and holds them (state/groups/group.h). The highest priority goes first, and the partitions
 * share each priority evenly. The leases belong to the departed member receiver_holder(id).
 *
 *  I1  If the holder has leases already, the operation only renews them, and its result is GROUP_ALREADY. A request
 *      whose response was lost therefore gets the same messages when it is repeated.
 *  I2  An operation that changes nothing touches no group, so it wakes no other receiver.
 *  I3  GROUP_OP_RETURN names the holder, so a repetition cannot end the next lease, which has the same token.
 */

#include "state/groups/group.h"

#define RECEIVE_MESSAGES_MAX 1000u

static inline uint64_t receiver_holder(uint64_t id) {
        return id | UINT64_C(1) << 63;
}

struct group_receive {
        const char *group, *name;
        uint64_t member;
        uint32_t n_max;
        uint32_t lease_ms;      /* 0: the group's stored lease time, or the default */
        uint32_t confirms_from; /* state/groups/leases/attempts.h */
        const uint64_t *partition_ids;
        size_t n_partitions;
};

/* The result is GROUP_DONE, GROUP_ALREADY, or GROUP_STALE if there was nothing to lease. A join of the same member
 * with a window of 0 may precede it, to create the group. */
void group_write_receive(struct byte_writer *w, const struct group_receive *q);
/* Ends the held lease of a message that no worker has seen. It counts neither an attempt nor a delivery. */
void group_write_return(struct byte_writer *w, uint64_t group_id, uint64_t offset, uint64_t member);

/* Estimates how many messages the group could lease if it had no rate or concurrency. It may count too few of a
 * large backlog, but is 0 only if there is none. */
uint64_t group_n_leasable(struct group *g);
