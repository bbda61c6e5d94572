/* SPDX-License-Identifier: Apache-2.0 */

#include "client/long-poll.h"

uint32_t long_poll_wait_ms(struct long_poll *p, usec_t now, unsigned n_under_way) {
        if (n_under_way == 0 || p->round_usec <= now) {
                const uint32_t ms = p->wait_ms > 0 ? p->wait_ms : LONG_POLL_MS_MAX;

                p->round_usec = usec_add(now, ms * USEC_PER_MSEC);
                p->wait_ms = MIN(2 * ms, LONG_POLL_MS_MAX);
        }
        return (uint32_t) ((p->round_usec - now) / USEC_PER_MSEC) + 1;
}

void long_poll_on_data(struct long_poll *p) {
        p->wait_ms = LONG_POLL_MS_MIN;
}
