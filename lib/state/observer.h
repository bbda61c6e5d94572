/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lets the simulator inspect a state after each operation and entry. Like planted bugs (base/bug.h), it is not in a release. */

struct entry;
struct state;

struct state_observer {
        /* Called for every state of the process, also during replays. It must not change the state. */
        void (*on_applied)(struct state_observer *o, struct state *s, const struct entry *e);
        /* Likewise, after each operation of @e. Members get their leases only at the end of the entry. May be NULL. */
        void (*on_operation)(struct state_observer *o, struct state *s, const struct entry *e);
};

#ifdef DRMQ_PLANTED_BUGS
extern struct state_observer *state_observer;
#endif
