/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The assignor divides partitions among the members of an ordered group. It is a pure function on
 * indexes, and only the coordinator runs it: the result is logged, so the algorithm may change.
 *
 *  I1  Every partition whose topic has a subscriber goes to one of the subscribers.
 *  I2  Even: no partition could move to a subscriber that has at least two partitions fewer. If all
 *      members subscribe to the same topics, their counts therefore differ by at most one.
 *  I3  Sticky: an assignment that satisfies I1 and I2 is not changed. If all members subscribe to
 *      the same topics, no even assignment moves fewer partitions.
 */

#include "base/macro.h"

#define ASSIGNOR_NOBODY UINT32_MAX

struct assignor_topic {
        uint32_t *subscribers; /* member indexes, ascending */
        size_t n_subscribers;
};

struct assignor_partition {
        const struct assignor_topic *topic;
        uint32_t member; /* the previous member or ASSIGNOR_NOBODY; replaced by the new one */
};

/* Return: 0; -ENOMEM, and @partitions is unchanged. */
int assignor_run(struct assignor_partition *partitions, size_t n_partitions, size_t n_members);
/* Kafka's range assignor: divides each topic into consecutive ranges, in the order of its subscribers.
 * Topics with the same subscribers and size are divided alike. It meets only I1. A topic's partitions
 * must be adjacent and in order. */
void assignor_run_range(struct assignor_partition *partitions, size_t n_partitions);
