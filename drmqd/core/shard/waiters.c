/* SPDX-License-Identifier: Apache-2.0 */
/* Waiters by ticket; the invariants are those of waiters.h. */
#include "drmqd/core/shard/waiters.h"

#include "base/macro.h"

void waiters_init(struct waiters *ws) {
        assert(ws);
        list_init(&ws->list);
}

void waiters_add(struct waiters *ws,
                 struct waiter *w,
                 uint64_t ticket,
                 void (*on_done)(struct waiter *w, int error)) {
        struct list *before;

        assert(ws);
        assert(w);
        assert(on_done);

        list_init(&w->link);
        w->ticket = ticket;
        w->on_done = on_done;
        /* Nearly always the last: look from the end. */
        for (before = ws->list.prev; before != &ws->list; before = before->prev)
                if (list_entry(before, struct waiter, link)->ticket <= ticket)
                        break;
        list_prepend(before, &w->link); /* I2 */
}

void waiters_tell(struct waiters *ws, uint64_t from_ticket, uint64_t to_ticket, int error) {
        assert(ws);

        for (;;) {
                struct waiter *w = NULL;

                LIST_FOREACH(&ws->list, i, struct waiter, link)
                        if (i->ticket >= from_ticket) {
                                w = i->ticket <= to_ticket ? i : NULL;
                                break;
                        }
                if (!w)
                        return;
                list_remove(&w->link); /* I1 */
                w->on_done(w, error);
        }
}
