/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * --until for a standalone consumer. Fetched messages carry no append time, so the leaders translate the time into
 * an offset for each partition, its bound.
 *
 *  I1  A message is printed only if it is below a bound. While the time is still to come, the bounds are the ends
 *      of the partitions, and are requested again when a message passes one.
 *  I2  The local clock decides only when the bounds are requested for the last time.
 *  I3  An open transaction lowers a final bound only if a commit lets the next run resume there.
 *
 * The functions that can fail return a negative errno, which is logged unless a signal caused it.
 */

#include "base/time.h"
#include "drmq.h"

struct until {
        int64_t time_ms;
        drmq_client *client;
        drmq_consumer *consumer;
        const uint32_t *partitions; /* 0 of them: all */
        size_t n_partitions;
        bool awaits_transactions; /* I3 */
        bool is_held;             /* a final bound was beyond the start of an open transaction */
        struct until_topic *topics;
        size_t n_topics, n_allocated;
        usec_t final_usec; /* since when all bounds are final; 0: they are not */
};

/* Whether all messages from before the time can be expected to be committed. */
bool until_has_passed(int64_t time_ms);

/* Call it before subscribing. @is_final: ignore the messages that arrive from now on. */
int until_add_topic(struct until *u, const char *name, bool is_final);
/* Moves the consumer to the first messages at or after @from_ms. Call it after subscribing. The
 * subscription alone starts no later than at an open transaction, so it would also return older
 * messages once that transaction has ended. */
int until_seek_start(struct until *u, const char *name, int64_t from_ms);
void until_done(struct until *u);

/* After a poll of @n messages, call until_update(), until_admits() for each, and then until_rewind(). That leaves
 * the consumer at the first message that was not admitted, so that a commit does not cover it. */
int until_update(struct until *u, size_t n);
bool until_admits(struct until *u, const drmq_message *m);
int until_rewind(struct until *u);

/* For a reader that has waited too long for the final bounds. Logs why, and returns -ETIMEDOUT. */
int until_time_out(const struct until *u);

/* Returns 1 if all messages from before the time have been polled, and 0 if not. */
int until_is_reached(struct until *u);
