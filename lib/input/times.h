/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* When a message is due and when it expires, as a user gives them: each as a time or as a duration. */

#include "base/macro.h"
#include "drmq.h"

/* In milliseconds. 0 means not set, and at most one of each pair is set. */
struct message_times {
        int64_t deliver_at_ms, delay_ms;
        int64_t expires_at_ms, ttl_ms; /* the time to live counts from when the message is due */
};

static inline bool message_times_are_set(const struct message_times *t) {
        return t->deliver_at_ms > 0 || t->delay_ms > 0 || t->expires_at_ms > 0 || t->ttl_ms > 0;
}

/* Sets the two times of @m. Only messages with the same times share a batch, so with @may_round a
 * duration is rounded up by at most 1% and at most one second. */
void message_times_apply(const struct message_times *t,
                         int64_t now_ms,
                         bool may_round,
                         struct drmq_outgoing *m);
