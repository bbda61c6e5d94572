/* SPDX-License-Identifier: Apache-2.0 */
/* A ring, and nothing else: who waits for events is watch.c's. */
#include "drmqd/core/node/chronicle.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"

void chronicle_init(struct chronicle *c, uint64_t life) {
        assert(c);
        assert(life > 0);

        *c = (struct chronicle){ .life = life };
}

void chronicle_done(struct chronicle *c) {
        if (c && !BUG(KEEP_CHRONICLE))
                c->events = mem_free(c->events);
}

void chronicle_add(struct chronicle *c, const struct chronicle_event *e, const char *format, ...) {
        struct chronicle_event *to;
        va_list ap;

        assert(c);
        assert(c->life > 0);
        assert(e);

        c->n++;
        if (!c->events)
                c->events = new0(struct chronicle_event, CHRONICLE_EVENTS);
        if (!c->events)
                return;

        to = c->events + c->n % CHRONICLE_EVENTS;
        *to = *e;
        to->number = c->n;
        va_start(ap, format);
        (void) vsnprintf(to->text, sizeof(to->text), format, ap);
        va_end(ap);
}

const struct chronicle_event *
chronicle_next(const struct chronicle *c, uint64_t life, uint64_t after) {
        uint64_t number;

        assert(c);

        number = life == c->life ? after < UINT64_MAX ? after + 1 : UINT64_MAX : 1;
        if (c->n >= CHRONICLE_EVENTS)
                number = MAX(number, c->n - CHRONICLE_EVENTS + 1);
        for (; c->events && number <= c->n; number++) {
                const struct chronicle_event *e = c->events + number % CHRONICLE_EVENTS;

                if (e->number == number) /* else there was no memory for it */
                        return e;
        }
        return NULL;
}

const char *chronicle_kind_name(enum chronicle_kind kind) {
        static const char *const names[_CHRONICLE_KIND_MAX] = {
                [CHRONICLE_LEADER] = "leader",
                [CHRONICLE_NO_LEADER] = "no-leader",
                [CHRONICLE_MEMBER_ADDED] = "member-added",
                [CHRONICLE_MEMBER_REMOVED] = "member-removed",
                [CHRONICLE_NODE_UP] = "node-up",
                [CHRONICLE_NODE_DOWN] = "node-down",
                [CHRONICLE_NODE_LEFT] = "node-left",
                [CHRONICLE_LAG] = "lag",
                [CHRONICLE_CAUGHT_UP] = "caught-up",
        };

        assert(kind < _CHRONICLE_KIND_MAX);

        return names[kind];
}
