/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Decides when a blocking caller's acknowledgements are sent. Nothing runs while such a caller works, so an
 * acknowledgement that is not sent at once is lost if the next message crashes the process. However, a request
 * for each message costs a fast caller much more than its work does.
 *
 * Acknowledgements are therefore batched only for a caller that has been fast for a while. Each message is allowed
 * SHARER_PACE_USEC, and credit_usec is the unused time: it grows with each faster message, and shrinks with each
 * slower one. Batching requires as much unused time as SHARER_PACE_MESSAGES messages are allowed in total.
 *
 *  I1  Nothing is held back after the last message of a take has been settled, or after the next take.
 *  I2  Only acknowledgements of single messages in their first delivery are held back. A message that crashes
 *      its member can therefore cost the messages before it one attempt at most. A member that allows only one
 *      attempt holds nothing back, because that would turn processed messages into dead letters.
 */

#include "client/sharer-internal.h"

#define CREDIT_NEEDED_USEC (SHARER_PACE_MESSAGES * SHARER_PACE_USEC)
/* The surplus absorbs a short pause, such as a preemption. */
#define CREDIT_MAX_USEC (2 * CREDIT_NEEDED_USEC)

void pace_on_take(struct sharer *s) {
        if (s->pace.is_holding)
                sharer_push(s); /* I1 */
        s->pace.is_parallel |= s->pace.n_open > 0;
        s->pace.n_open = s->n_messages;
        if (s->n_messages > 0)
                s->pace.resumed_usec = io_now(s->io);
}

void pace_on_settle(struct sharer *s, uint64_t n, enum settle_kind kind, uint32_t delivery) {
        s->pace.n_open -= MIN(n, s->pace.n_open);
        if (kind != SETTLE_ACK || delivery > 1 || n > 1 || s->config.tries == 1)
                s->pace.is_urgent = true; /* I2 */
}

bool sharer_push_paced(struct sharer *s) {
        struct pace *p = &s->pace;
        const usec_t now = io_now(s->io), took = usec_sub(now, p->resumed_usec);

        p->credit_usec = MIN(usec_sub(p->credit_usec + SHARER_PACE_USEC, took), CREDIT_MAX_USEC);
        if (!p->is_holding)
                p->held_usec = now;
        if (p->credit_usec >= CREDIT_NEEDED_USEC && p->n_open > 0 && !p->is_urgent &&
            took < SHARER_HOLD_USEC && now - p->held_usec < SHARER_HOLD_USEC) {
                p->is_holding = true;
                p->resumed_usec = now;
                return false;
        }

        sharer_push(s);
        p->resumed_usec = io_now(s->io);
        return true;
}
