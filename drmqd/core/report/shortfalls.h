/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reports what topics asked for and the cluster does not provide: in the list of shards, and as metrics. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/report/exposition.h"

/* Fills answer->shortfall. Call shortfalls_free() afterwards, also after an error. Return: 0; -ENOMEM. */
int shortfalls_fill(const struct broker *b,
                    uint64_t without_node_id,
                    Drmq__Proto__ShardsResponse *answer);
void shortfalls_free(Drmq__Proto__ShardsResponse *answer);

void report_shortfalls(struct exposition *e, const struct broker *b);
