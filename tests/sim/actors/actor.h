/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The base of the simulated native clients: a process without a disk, its connections to the
 * brokers, and a timer for its next step. */

#include "client/call.h"
#include "tests/sim/world/world.h"

struct sim_clients;

struct sim_actor {
        struct sim_process *process; /* NULL: not running */
        struct roster *roster;
        struct io_timer timer;
};

/* @server: the number of the only broker that the actor is told of; 0: all */
void sim_actor_start(struct sim_actor *a,
                     struct sim_clients *all,
                     const char *name,
                     unsigned server,
                     void (*on_timer)(struct io_timer *t, void *userdata),
                     void *userdata);
/* Opens a session beside those of the roster. */
void sim_actor_open_session(struct sim_actor *a,
                            struct sim_clients *all,
                            unsigned server,
                            struct session **ret);

usec_t sim_actor_now(const struct sim_actor *a);
void sim_actor_wake_in(struct sim_actor *a, usec_t usec);
/* Sets the timer to a random time of at most @max_usec. */
void sim_actor_pause(struct sim_actor *a, struct random *random, usec_t max_usec);

/* To end an actor, kill it, free everything that uses its roster, and call sim_actor_done(). */
void sim_actor_kill(struct sim_actor *a);
void sim_actor_done(struct sim_actor *a);
