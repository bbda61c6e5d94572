/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/report/exposition.h"

struct broker;

void report_transactions(struct exposition *e, const struct broker *b);
/* The transactions on the shards that this node leads that should have ended some seconds ago. */
uint64_t transactions_count_overdue(const struct broker *b);
