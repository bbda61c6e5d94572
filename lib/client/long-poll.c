/* SPDX-License-Identifier: Apache-2.0 */

#include "client/long-poll.h"

#include "proto/table.h"

#define BACKLOG_BYTES ((size_t) 256 << 10)

uint32_t long_poll_wait_ms(struct long_poll *p, usec_t now, unsigned n_under_way) {
        if (n_under_way == 0 || p->round_usec <= now) {
                const uint32_t ms = p->wait_ms > 0 ? p->wait_ms : LONG_POLL_MS_MAX;

                p->round_usec = usec_add(now, ms * USEC_PER_MSEC);
                p->wait_ms = MIN(2 * ms, LONG_POLL_MS_MAX);
        }
        return (uint32_t) ((p->round_usec - now) / USEC_PER_MSEC) + 1;
}

bool long_poll_opens_session(struct long_poll *p, size_t n_partitions, uint32_t *ret_unused) {
        if (n_partitions < FETCH_SESSION_PARTITIONS_MIN || p->is_backlogged)
                return false;
        *ret_unused = p->unused_session;
        p->unused_session = 0;
        return true;
}

void long_poll_on_end(struct long_poll *p, uint32_t session, size_t response_bytes) {
        p->unused_session = session ?: p->unused_session;
        p->is_backlogged = response_bytes >= BACKLOG_BYTES;
}

void long_poll_on_data(struct long_poll *p) {
        p->wait_ms = LONG_POLL_MS_MIN;
}
