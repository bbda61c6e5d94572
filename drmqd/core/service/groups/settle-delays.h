/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps a snooze or a long back-off from outlasting the retention of its job. The leader shortens the delay before it
 * logs it, so replicas need no rule. If the job has no time left, it becomes a dead letter instead.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/shard/shard.h"
#include "proto/table.h"

#define SNOOZE_TOO_LATE "The job was snoozed until after the end of its topic's retention"

/* Start with {}. */
struct settle_delays {
        struct settle_row *rows; /* a copy of the request's rows; NULL if none has changed */
        char *warning;           /* about one of the changes, or NULL */
};

/* Returns false if the request has failed, or was deferred to read the age of a job. */
bool settle_delays_fit(struct settle_delays *d,
                       struct request *r,
                       struct shard *s,
                       bool is_declined);
void settle_delays_done(struct settle_delays *d);
