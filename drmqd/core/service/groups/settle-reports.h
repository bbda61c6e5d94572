/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Logs the reasons and exit statuses of a settle request together with its rows (state/groups/leases/failures.h). */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/shard/shard.h"
#include "proto/table.h"

/* Start with {}. */
struct settle_reports {
        Drmq__Proto__GroupSettleRequest *message; /* NULL: nothing is to be logged */
        struct failure_report *reports;           /* for one row */
        bool *is_used;                            /* for each report of the message */
        bool has_reason;                          /* for all rows */
        bool is_declined, disables_breaker;       /* as in the message */
};

/* Return: false if the request has been answered. */
bool settle_reports_init(struct settle_reports *sr, struct request *r);
void settle_reports_done(struct settle_reports *sr);
/* Call it before coordinator_ask(), because the caller does not expect the results of these operations. */
void settle_reports_disable_breakers(const struct settle_reports *sr,
                                     struct shard *s,
                                     const struct settle_row *rows,
                                     size_t n);
/* For a row of SETTLE_EXTEND. Returns whether it has written an operation (state/groups/leases/attempts.h). */
bool settle_reports_write_start(const struct settle_reports *sr,
                                struct shard *s,
                                const struct settle_row *row);
/* Like settle_row_write(), with the reports about the messages of @row. */
void settle_reports_write_row(struct settle_reports *sr,
                              struct shard *s,
                              const struct settle_row *row);
/* Like settle_row_write(), with a reason of the leader's own. */
void settle_row_write_with_reason(struct shard *s,
                                  const struct settle_row *row,
                                  const char *reason);
