/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The fields of a PartitionStatus that say how much a partition holds, and which reader keeps it there. */

#include "drmqd/core/node/core.h"

/* With @with_readers, the caller must mem_free() status->reader. The strings are borrowed from the state.
 * Return: 0; -ENOMEM. */
int usage_fill(const struct shard *s, bool with_readers, Drmq__Proto__PartitionStatus *status);
