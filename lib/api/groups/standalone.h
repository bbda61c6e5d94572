/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs. libdrmq does not export these functions. */

#include "drmq.h"

/* Fails with -EBUSY if another client runs a standalone consumer of the group on the partition, which may be
 * DRMQ_PARTITION_ANY. drmq_group_reset() checks this itself. */
int client_check_no_consumer(drmq_client *c,
                             const char *group,
                             const char *topic,
                             uint32_t partition);
/* Like drmq_group_reset(), with an offset for each of the first @n_offsets partitions. It does not check their range. */
int client_group_reset_to(drmq_client *c,
                          const char *group,
                          const char *topic,
                          uint32_t partition,
                          const uint64_t *offsets,
                          size_t n_offsets);
/* Like client_check_no_consumer(), for each committed offset that the group has in @topic, or with NULL in any topic. */
int client_check_no_consumers(drmq_client *c, const char *group, const char *topic);
