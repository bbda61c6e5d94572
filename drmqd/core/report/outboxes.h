/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the forwarders of the job libraries report about their outboxes (docs/outbox.md).
 *
 *  I1  The leader of shard 0 keeps the reports in memory. A new leader starts without any.
 *  I2  A report replaces only one with the same database and secret, or its user's own for that database without a secret.
 *  I3  There are at most OUTBOXES_MAX reports, and OUTBOXES_PER_USER of one user, who then displaces only its own.
 */

#include "base/problems.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/exposition.h"

void outboxes_find_problems(const struct broker *b, struct problem_list *l);
void report_outboxes(struct exposition *e, const struct broker *b);
