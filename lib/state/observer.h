/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lets the simulator inspect a state after each entry. Like planted bugs (base/bug.h), it is not in a release. */

struct entry;
struct state;

struct state_observer {
        /* Called for every state of the process, also during replays. It must not change the state. */
        void (*on_applied)(struct state_observer *o, struct state *s, const struct entry *e);
};

#ifdef DRMQ_PLANTED_BUGS
extern struct state_observer *state_observer;
#endif
