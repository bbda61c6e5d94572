/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* An atomic request is one log entry, so its partitions must stay on one shard. A shard's leader tells shard 0 which
 * partitions such requests have used together, and splits then keep them together (cluster/split-plan.h). */

#include "drmqd/core/node/core.h"
#include "proto/table.h"

/* Takes note of an atomic request with @n rows. @acknowledged may be NULL. A report that is lost, or left out because
 * of the rate limit, is made up for by a later request. */
void ties_note(struct broker *b,
               const struct produce_slice *rows,
               size_t n,
               const struct settle_row *acknowledged);
