/* SPDX-License-Identifier: Apache-2.0 */
/* The clocks of the nodes, held against each other; invariants are those of clock.h. */
#include "drmqd/core/shard/clock.h"

#include "base/text/format.h"
#include "base/messages.h"

/* 9999-12-31: what is said to be later is no time. */
#define WALL_MS_MAX INT64_C(253402300799999)

/* Everything that is appended asks for the time: so the kernel is asked once, and what it says goes with it. */
static int64_t epoch_ms(usec_t now, int64_t wall_ms) {
        return wall_ms - (int64_t) (now / USEC_PER_MSEC);
}

static bool counts(const struct clock_node *n, usec_t now) {
        return usec_sub(now, n->heard_usec) < CLOCK_HEARD_USEC;
}

/* I1 */
static int64_t median_epoch_ms(const struct clock *c, usec_t now, int64_t own_ms) {
        int64_t sorted[CLOCK_NODES_MAX + 1];
        unsigned n = 1;

        sorted[0] = own_ms;
        for (unsigned i = 0; i < c->n_nodes; i++) {
                const int64_t node_ms = c->nodes[i].epoch_ms;
                unsigned at = n;

                if (!counts(c->nodes + i, now))
                        continue;
                for (; at > 0 && sorted[at - 1] > node_ms; at--)
                        sorted[at] = sorted[at - 1];
                sorted[at] = node_ms;
                n++;
        }
        return sorted[(n - 1) / 2];
}

static bool is_near(int64_t a_ms, int64_t b_ms) {
        return a_ms - b_ms <= CLOCK_SKEW_MS_MAX && b_ms - a_ms <= CLOCK_SKEW_MS_MAX;
}

static void tell(struct clock *c, usec_t now) {
        const int64_t own_ms = epoch_ms(now, io_wall_ms(c->io));
        const int64_t median_ms = median_epoch_ms(c, now, own_ms);
        const bool is_off = !is_near(own_ms, median_ms), is_ahead = own_ms > median_ms;
        char by[FORMAT_MAX];

        if (is_off == c->is_off)
                return;

        c->is_off = is_off;
        if (is_off)
                trace(c->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CLOCK_OFF,
                      /* fields= */ NULL,
                      "The clock of this node is %s %s the other nodes' clocks: new log entries "
                      "use the other nodes' time",
                      format_duration(
                              by,
                              (usec_t) (is_ahead ? own_ms - median_ms : median_ms - own_ms) / 1000 *
                                      USEC_PER_SEC),
                      is_ahead ? "ahead of" : "behind");
        else
                trace(c->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_CLOCK_OFF,
                      /* fields= */ NULL,
                      "The clock of this node agrees with the other nodes' clocks again");
}

void clock_init(struct clock *c, struct io *io, const struct tracer *tracer) {
        assert(c);
        assert(io);

        *c = (struct clock){ .io = io, .tracer = tracer };
}

void clock_set_alone(struct clock *c, bool is_alone) {
        assert(c);
        c->is_alone = is_alone;
}

void clock_hear(struct clock *c, uint64_t node_id, int64_t wall_ms) {
        struct clock_node *place = NULL;
        usec_t now;

        assert(c);

        now = io_now(c->io);
        if (wall_ms <= 0 || wall_ms > WALL_MS_MAX)
                return;
        for (unsigned i = 0; i < c->n_nodes; i++)
                if (c->nodes[i].node_id == node_id)
                        place = c->nodes + i;
        /* Of who has gone. */
        for (unsigned i = 0; i < c->n_nodes && !place; i++)
                if (!counts(c->nodes + i, now))
                        place = c->nodes + i;
        if (!place && c->n_nodes == CLOCK_NODES_MAX)
                return;
        if (!place)
                place = c->nodes + c->n_nodes++;

        *place = (struct clock_node){
                .node_id = node_id,
                .epoch_ms = epoch_ms(now, wall_ms),
                .heard_usec = now,
        };
        tell(c, now);
}

void clock_watch(struct clock *c, usec_t now, int64_t wall_ms) {
        const int64_t before_ms = c->epoch_ms, own_ms = epoch_ms(now, wall_ms);
        char by[FORMAT_MAX];

        c->epoch_ms = c->is_alone ? own_ms : 0;
        if (before_ms == 0 || !c->is_alone || is_near(own_ms, before_ms))
                return;

        trace(c->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CLOCK_OFF,
              /* fields= */ NULL,
              "The clock of this node jumped %s by %s",
              own_ms > before_ms ? "forward" : "back",
              format_duration(by,
                              (usec_t) (MAX(own_ms, before_ms) - MIN(own_ms, before_ms) + 500) /
                                      1000 * USEC_PER_SEC));
}

int64_t clock_now_ms(const struct clock *c) {
        int64_t wall_ms, own_ms, median_ms;
        usec_t now;

        assert(c);

        now = io_now(c->io);
        wall_ms = io_wall_ms(c->io);
        own_ms = epoch_ms(now, wall_ms);
        median_ms = median_epoch_ms(c, now, own_ms);
        return is_near(own_ms, median_ms) ? wall_ms : wall_ms - own_ms + median_ms;
}

bool clock_is_sure(const struct clock *c) {
        assert(c);

        if (c->is_alone)
                return true;
        for (unsigned i = 0; i < c->n_nodes; i++)
                if (counts(c->nodes + i, io_now(c->io)))
                        return true;
        return false;
}
