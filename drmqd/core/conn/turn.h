/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client can pipeline thousands of requests, and the node would serve them all in one event while every other
 * client waits. A connection's work in one event is therefore limited to a turn. When the turn is over, the
 * connection yields: it takes no requests until the event loop has handled the other events that are ready.
 *
 *  I1  A turn begins with an event, and its first two requests are never deferred.
 *  I2  A connection has waiters only while it yields, so they resume in their order and before any newer request.
 */

#include "base/list.h"
#include "io/io.h"

#define CONN_TURN_USEC USEC_PER_MSEC
/* This limit also holds in the simulator, where work takes no time. */
#define CONN_TURN_REQUESTS 256u

struct conn;

/* A request that was accepted earlier, and is ready to continue. */
struct turn_waiter {
        struct list link;
        void (*resume)(struct turn_waiter *w);
};

struct conn_turn {
        uint64_t event; /* broker.n_events */
        unsigned n_requests;
        usec_t begun_usec;
        bool is_yielding;
        struct io_timer timer;
        struct list waiters;
};

void turn_init(struct conn *c);
/* Resumes the waiters. Their requests must have been detached from the connection. */
void turn_done(struct conn *c);

/* Counts a request that the caller is about to serve. Returns false if the turn is over. The connection then yields,
 * and gets a conn_touch() for its next turn. */
bool turn_admits(struct conn *c);
/* Call it after turn_admits() has returned false. */
void turn_wait(struct conn *c, struct turn_waiter *w);
