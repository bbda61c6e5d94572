/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the tools and the gateway report as a partition's replicas and in-sync replicas. */

#include "base/macro.h"
#include "base/time.h"
#include "drmq.h"

#define IN_SYNC_LAG_USEC (10 * USEC_PER_SEC)

static inline bool member_is_replica(const struct drmq_member_info *m) {
        return m->is_voter || m->is_old_voter;
}

/* Only the leader's view of a shard has the lag, so this is false for any other view. */
static inline bool member_is_in_sync(const struct drmq_member_info *m) {
        return member_is_replica(m) &&
               (streq(m->state, "leader") || (streq(m->state, "replicate") && m->is_active &&
                                              !m->is_damaged && m->lag_usec < IN_SYNC_LAG_USEC));
}
