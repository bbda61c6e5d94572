/* SPDX-License-Identifier: Apache-2.0 */

#include "input/times.h"

static int64_t time_after(int64_t now_ms, int64_t ms, bool may_round) {
        const int64_t step = may_round ? MAX(MIN(ms / 100, (int64_t) 1000), (int64_t) 1) : 1;

        return (now_ms + ms + step - 1) / step * step;
}

void message_times_apply(const struct message_times *t,
                         int64_t now_ms,
                         bool may_round,
                         struct drmq_outgoing *m) {
        m->deliver_at_ms =
                t->delay_ms > 0 ? time_after(now_ms, t->delay_ms, may_round) : t->deliver_at_ms;
        if (t->ttl_ms == 0)
                m->expires_at_ms = t->expires_at_ms;
        else if (m->deliver_at_ms > now_ms)
                m->expires_at_ms = MIN(m->deliver_at_ms, INT64_MAX - t->ttl_ms) + t->ttl_ms;
        else
                m->expires_at_ms = time_after(now_ms, t->ttl_ms, may_round);
}
