/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/config.h"

/* Lowers the memory budgets that are not configured, so that they fit into @limit_bytes. It also
 * sets the maximum number of SQS de-duplication ids. It may be called more than once. */
void budgets_fit(struct config *c, uint64_t limit_bytes);
/* Logs that the defaults were lowered, and warns if the node may still exceed the limit. */
void budgets_report(const struct config *c, uint64_t limit_bytes);
