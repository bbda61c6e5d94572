/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checks the cleaner on every replica, after the faults have ended. It goes by state_batch_fate() and by
 * what reads return, not by the cleaner's own counts.
 *
 *     store   every offset that is not deleted has its batch, unless it is evicted or its topic is
 *             compacted
 *
 * The run first waits until no replica has a batch that was purged or belongs to a deleted topic.
 */

#include "drmqd/core/broker.h"
#include "tests/sim/checkers/check.h"

/* Whether no purged batch is left in the packs and logs of the broker. */
bool sim_store_is_erased(const struct broker *b);
/* Returns whether the check passed. If @verdict is NULL, a failure is not reported. */
bool sim_store_judge(const struct broker *b, struct sim_verdict *verdict);
