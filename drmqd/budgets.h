/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/config.h"

/* Lowers the memory budgets that nobody has set, so that they fit into @limit_bytes, and sets the limit on the
 * ids of queues. It can be repeated. */
void budgets_fit(struct config *c, uint64_t limit_bytes);
/* Logs that the defaults were lowered, and warns if the node may still exceed the limit. */
void budgets_report(const struct config *c, uint64_t limit_bytes);
