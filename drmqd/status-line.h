/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The line that "systemctl status" shows (STATUS= in sd_notify(3)). It is recomputed after the broker has
 * handled an event, at a limited rate, and sent if its text has changed. A change therefore shows within a
 * second, and a node that has no events is never woken.
 */

#include "drmqd/core/broker.h"

#define STATUS_LINE_MAX 640u

struct status_line {
        struct io *io;
        const struct broker
                *broker; /* NULL before the start, after the stop, or without a service manager */
        struct io_timer timer; /* set if an event came too soon after the last update */
        usec_t next_usec;      /* the earliest time of the next update */
        bool has_connections;  /* at the last update */
        char sent[STATUS_LINE_MAX];
};

/* Sends the line and keeps it up to date. @l must be zeroed before the first call; it may be called again. */
void status_line_start(struct status_line *l, struct io *io, const struct broker *b);
/* Ends the updates. May be called without a start. */
void status_line_stop(struct status_line *l);
void status_line_on_event(struct status_line *l);
/* The first client is shown at once, because it may be gone again before the next update. */
void status_line_on_connection(struct status_line *l);
