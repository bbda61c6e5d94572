/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Who waits for the outcome of a proposal, by its ticket: tickets number proposals in the order in
 * which they will be in the log.
 *
 * Invariants
 *  I1  A waiter is told once; it is its owner's again before it is told.
 *  I2  Waiters are told in the order of their tickets, those of one ticket as they came.
 */

#include "base/list.h"

struct waiters {
        struct list list; /* by ticket */
};

/* Told when its ticket is done (error 0) or will never be (negative errno). Embedded in its
 * owner. */
struct waiter {
        struct list link;
        uint64_t ticket;
        void (*on_done)(struct waiter *w, int error);
};

void waiters_init(struct waiters *ws);
/* @w: borrows until it is told. */
void waiters_add(struct waiters *ws,
                 struct waiter *w,
                 uint64_t ticket,
                 void (*on_done)(struct waiter *w, int error));
/* Tells all whose tickets lie in [from, to]; who is added meanwhile is told too, where its ticket
 * does. */
void waiters_tell(struct waiters *ws, uint64_t from_ticket, uint64_t to_ticket, int error);
