/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/turn.h"

#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"

static void on_next_turn(struct io_timer *, void *userdata) {
        struct conn *c = userdata;
        struct conn_turn *t = &c->turn;

        t->is_yielding = false;
        t->n_requests = 0;
        while (!list_is_empty(&t->waiters) && turn_admits(c)) { /* I2 */
                struct turn_waiter *w = list_pop(&t->waiters, struct turn_waiter, link);

                w->resume(w);
        }
        conn_touch(c);
        broker_settle(c->broker);
}

void turn_init(struct conn *c) {
        c->turn.timer = (struct io_timer){ .on_timer = on_next_turn, .userdata = c };
        list_init(&c->turn.waiters);
}

void turn_done(struct conn *c) {
        struct turn_waiter *w;

        io_timer_cancel(c->broker->io, &c->turn.timer);
        while ((w = list_pop(&c->turn.waiters, struct turn_waiter, link)))
                w->resume(w);
}

bool turn_admits(struct conn *c) {
        struct io *io = c->broker->io;
        struct conn_turn *t = &c->turn;

        if (t->is_yielding)
                return false;
        if (t->event != c->broker->n_events) {
                t->event = c->broker->n_events;
                t->n_requests = 0;
        }

        /* I1. The turn's time is measured from its second request. Most events bring only one, and
         * so do not have to read the clock. */
        if (++t->n_requests == 2)
                t->begun_usec = io_now(io);
        else if (t->n_requests > 2)
                io_advance_clocks();
        if (t->n_requests <= 2 ||
            (t->n_requests <= CONN_TURN_REQUESTS && io_now(io) - t->begun_usec < CONN_TURN_USEC))
                return true;

        /* If there is no memory for the timer, the turn continues, because nothing would resume
         * it. */
        t->is_yielding = io_timer_set(io, &t->timer, 0) >= 0;
        return !t->is_yielding;
}

void turn_wait(struct conn *c, struct turn_waiter *w) {
        assert(c->turn.is_yielding);

        list_append(&c->turn.waiters, &w->link);
}
