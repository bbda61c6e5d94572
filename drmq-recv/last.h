/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/time.h"
#include "drmq.h"

/* For --from -N. @k has just subscribed to @topic with DRMQ_FROM_LAST, which counts offsets, but markers and
 * aborted, expired or compacted messages take up offsets too. This moves @k back until @n messages follow.
 * @partitions: as in the subscription. Returns 0, or a negative errno. */
int last_seek(drmq_client *c,
              drmq_consumer *k,
              const char *topic,
              const uint32_t *partitions,
              size_t n_partitions,
              uint64_t n,
              usec_t timeout_usec);
