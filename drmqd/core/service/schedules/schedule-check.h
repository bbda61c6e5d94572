/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The reasons why a schedule cannot fire. */

#include "drmqd/core/conn/principal.h"
#include "drmqd/core/service/schedules/schedule-times.h"
#include "proto/error.h"

struct shard;

enum schedule_problem {
        SCHEDULE_OK,
        SCHEDULE_NOT_PERMITTED,
        SCHEDULE_NO_ZONE,
        SCHEDULE_NEEDS_KEY,
        SCHEDULE_TOO_LARGE,
        SCHEDULE_DISK_FULL,
        SCHEDULE_TOO_MANY_FAILED,
        SCHEDULE_CLOCK_BACK,
        SCHEDULE_NO_MEMORY,
        SCHEDULE_MIRRORED,
        SCHEDULE_OVER_QUOTA,
        _SCHEDULE_PROBLEM_MAX,
};

/* Completes "cannot fire: ". It is empty for SCHEDULE_OK. */
const char *schedule_problem_text(enum schedule_problem p);
enum drmq_error schedule_problem_error(enum schedule_problem p);

void schedule_set_owner(struct schedule *x, const struct conn *c);
bool schedule_is_owned_by(const struct schedule *x, const struct conn *c);
bool schedule_owner_may_write(const struct broker *b, const struct schedule *x);
/* Returns the user whose quota applies, or NULL. */
const struct access_user *schedule_user(const struct broker *b, const struct schedule *x);
/* The amount that one message is charged to a quota. */
size_t schedule_cost(const struct schedule *x);
/* Whether the owner of @x would hold no more of the cluster's limits than remains free. @x takes the place of @old,
 * unless that is NULL. */
bool schedule_fits_share(const struct broker *b,
                         const struct schedule *old,
                         const struct schedule *x);

/* Checks the message against the settings of its topic. */
enum schedule_problem schedule_check_message(const struct broker *b, const struct schedule *x);
/* Also checks that its shard @s accepts messages. */
enum schedule_problem
schedule_check_append(const struct broker *b, struct shard *s, const struct schedule *x);
/* Also checks the owner's rights and quota, the zone and the clock. @ret is valid if the result is SCHEDULE_OK. */
enum schedule_problem schedule_check(struct broker *b,
                                     struct shard *s,
                                     const struct schedule *x,
                                     const struct schedule_status *status,
                                     int64_t now_ms,
                                     struct schedule_timing *ret);
