/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Fires the schedules of one shard while this node leads it. It reads their definitions from this node's
 * replica of shard 0 (state/topics/schedules.h), and keeps them ordered by due time.
 *
 *  I1  A message and the status that records it are one entry, and at most one such entry is in flight.
 *      The applied status therefore says what is due, and each occurrence is appended once.
 *  I2  In each term, nothing fires before shard 0 is current here. So this leader knows every change that
 *      an earlier one knew, and a status without a definition belongs to a schedule that was removed.
 *  I3  An occurrence that cannot be appended stays due.
 *  I4  With no_overlap, nothing is appended while the last job is unfinished, and likewise by I3 of last-job.h.
 *      By I1, the applied state knows that job.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/service/schedules/schedule-check.h"

int scheduler_new(struct broker *b, struct shard *s, struct scheduler **ret);
/* These two accept NULL. */
struct scheduler *scheduler_free(struct scheduler *sc);
/* No schedule fires by itself from now on. */
void scheduler_freeze(struct scheduler *sc);
/* Called at the end of every event. */
void scheduler_settle(struct scheduler *sc);

/* Why the last entry was rejected, if that still holds up the schedule's next occurrence. */
enum schedule_problem scheduler_failure(const struct scheduler *sc, uint64_t id);
/* If an entry is in flight, takes @r and returns true. @handler is then called again after that entry. */
bool scheduler_defer(struct scheduler *sc, struct request *r, void (*handler)(struct request *r));
/* Appends the message of @x and responds to @r. No entry may be in flight. */
void scheduler_run(struct scheduler *sc,
                   struct request *r,
                   const struct schedule *x,
                   uint64_t call);
