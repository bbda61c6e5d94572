/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the forwarders of the job libraries report about their outboxes (docs/outbox.md).
 *
 *  I1  The leader of shard 0 keeps the reports in memory. It logs one if its meaning for the health has changed, and
 *      otherwise every few minutes. A new leader starts with the logged ones.
 *  I2  A report replaces only one with the same database and secret, or its user's own for that database without a secret.
 *  I3  There are at most OUTBOXES_MAX reports, and OUTBOXES_PER_USER of one user, who then displaces only its own.
 *  I4  Only a user with rights on the whole cluster can make it degraded. The reports of others cause notices.
 *  I5  A report ends when its user is removed.
 */

#include "base/problems.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/exposition.h"

void outboxes_find_problems(const struct broker *b, struct problem_list *l);
void report_outboxes(struct exposition *e, const struct broker *b);
