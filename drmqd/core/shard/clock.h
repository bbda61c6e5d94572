/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What time it is, for all that is logged, expires, or is too old: by this node's wall clock, as long
 * as that is near to those of the others; else by theirs. So a machine that comes up in another year,
 * and is elected, makes nothing old and moves no time.
 *
 * Other nodes say what their clocks show (PeerPing, BirthResponse). What is kept of each is how far
 * that is from our monotonic clock: so a clock that jumps, theirs or ours, changes its own part alone.
 *
 *  I1  It is the lower median of all clocks, ours among them: what a minority of wrong clocks says
 *      has no part in it; and where two stand against each other, the one that is behind counts, for
 *      by that nothing goes that should stay.
 *  I2  Where there are others, and none has been heard, it is not sure: nothing is too old then.
 */

#include "base/time.h"
#include "base/trace.h"
#include "io/io.h"

/* So far clocks may be from each other. */
#define CLOCK_SKEW_MS_MAX INT64_C(10000)
/* What a node's clock showed counts for so long; a healthy one says it every second. */
#define CLOCK_HEARD_USEC (10 * USEC_PER_MINUTE)
#define CLOCK_NODES_MAX 64u

struct clock_node {
        uint64_t node_id;
        int64_t epoch_ms; /* what its clock showed when ours, the monotonic one, was 0 */
        usec_t heard_usec;
};

struct clock {
        struct io *io;
        const struct tracer *tracer;
        struct clock_node nodes[CLOCK_NODES_MAX];
        unsigned n_nodes;
        int64_t epoch_ms; /* ours, at the last clock_watch(); 0: unknown */
        bool is_alone;    /* there are no others */
        bool is_off;      /* ours is too far from the others': it has been told */
};

/* @io, @tracer: borrow. There are others until clock_set_alone() says that there are none. */
void clock_init(struct clock *c, struct io *io, const struct tracer *tracer);
void clock_set_alone(struct clock *c, bool is_alone);
/* The clock of a node showed @wall_ms just now; 0: it did not say. */
void clock_hear(struct clock *c, uint64_t node_id, int64_t wall_ms);
/* Logs a jump of the clock, if there is no other node to compare with. It showed @wall_ms at @now. */
void clock_watch(struct clock *c, usec_t now, int64_t wall_ms);

/* ms since 1970. */
int64_t clock_now_ms(const struct clock *c);
/* I2 */
bool clock_is_sure(const struct clock *c);
