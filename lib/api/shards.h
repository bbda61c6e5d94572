/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For the tools. libdrmq does not export it. */

#include "drmq.h"

/* Whether two shards are the same, or splits have made them of one, according to the latest metadata. Atomic requests
 * may then span them. */
bool client_shards_are_related(const drmq_client *c, uint64_t shard, uint64_t other);
