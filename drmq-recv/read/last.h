/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/time.h"
#include "drmq.h"

/* For --from -N. @k has just subscribed to @topic with DRMQ_FROM_LAST, which counts offsets, but markers and
 * aborted, expired or compacted messages take up offsets too. This moves @k back until @n messages follow.
 * @partitions: all if there are none. A failure is logged as a warning. */
void last_seek(drmq_client *c,
               drmq_consumer *k,
               const char *topic,
               const uint32_t *partitions,
               size_t n_partitions,
               uint64_t n,
               usec_t timeout_usec);

/* Adapts DRMQ_FROM_LAST for a group with leases, which takes one start for all partitions, so that
 * the start counts messages. If that is not possible, it logs a warning. For a group that is known
 * to be new, it logs an error and returns -EINVAL instead. */
int last_for_leases(drmq_client *c,
                    const char *topic,
                    bool is_new_group,
                    usec_t timeout_usec,
                    enum drmq_from *from,
                    int64_t *value);
