/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Logs the reasons and exit statuses of a settle request together with its rows (state/groups/failures.h). */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/shard/shard.h"
#include "proto/table.h"

/* Start with {}. */
struct settle_reports {
        Drmq__Proto__GroupSettleRequest *message; /* NULL: nothing is to be logged */
        struct failure_report *reports;           /* for one row */
        bool *is_used;                            /* for each report of the message */
        bool has_reason;                          /* for all rows */
};

/* Return: false if the request has been answered or deferred. */
bool settle_reports_init(struct settle_reports *sr, struct request *r, struct shard *s);
void settle_reports_done(struct settle_reports *sr);
/* Like settle_row_write(), with the reports about the messages of @row. */
void settle_reports_write_row(struct settle_reports *sr,
                              struct byte_writer *w,
                              const struct settle_row *row);
