/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Kafka's replication throttle has a rate for leaders and one for followers. The cluster stores both in
 * THROTTLE_RATES_KEY as "LEADER,FOLLOWER", where 0 means no limit. A request to change that key leaves out the number
 * of a rate that is to stay.
 *
 *  I1  THROTTLE_KEY, which the nodes enforce, is the lower rate. One entry changes both keys.
 *  I2  A direct change of THROTTLE_KEY removes THROTTLE_RATES_KEY. Both rates then equal THROTTLE_KEY.
 */

#include "state/cluster/cluster.h"
#include "state/cluster/marks.h"

#define THROTTLE_KEY "cluster.throttle_bytes_per_second"

struct throttle_rates {
        uint64_t leader, follower;
};

static inline uint64_t throttle_rates_lower(struct throttle_rates t) {
        return MIN(t.leader, t.follower) ?: MAX(t.leader, t.follower);
}

struct throttle_rates throttle_rates_get(const struct cluster *c);
/* Changes the rates that @text names. Returns false if it is malformed or out of range. */
bool throttle_rates_merge(struct throttle_rates *t, const char *text);
/* Writes the operations that store @t. */
void throttle_rates_write(struct byte_writer *w, struct throttle_rates t);
