/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/actor.h"

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

/* Returns the number of addresses. */
static size_t list_addresses(const struct sim_clients *all,
                             unsigned server,
                             struct address addresses[static SIM_SERVERS_MAX],
                             char hosts[static SIM_SERVERS_MAX][16]) {
        size_t n = server > 0 ? 1 : all->n_servers;

        for (size_t i = 0; i < n; i++) {
                (void) snprintf(hosts[i],
                                sizeof(hosts[i]),
                                "node%u",
                                server > 0 ? server : (unsigned) i + 1);
                addresses[i] = (struct address){ .host = hosts[i], .port = SIM_SERVER_PORT };
        }
        return n;
}

void sim_actor_start(struct sim_actor *a,
                     struct sim_clients *all,
                     const char *name,
                     unsigned server,
                     void (*on_timer)(struct io_timer *t, void *userdata),
                     void *userdata) {
        struct address addresses[SIM_SERVERS_MAX];
        char hosts[SIM_SERVERS_MAX][16];
        size_t n = list_addresses(all, server, addresses, hosts);

        a->timer = (struct io_timer){ .on_timer = on_timer, .userdata = userdata };
        (void) sim_process_new(all->world, name, /* disk= */ NULL, NULL, NULL, &a->process);
        if (roster_new(sim_process_io(a->process), addresses, n, &a->roster) < 0)
                abort();
}

void sim_actor_open_session(struct sim_actor *a,
                            struct sim_clients *all,
                            unsigned server,
                            struct session **ret) {
        struct address addresses[SIM_SERVERS_MAX];
        char hosts[SIM_SERVERS_MAX][16];
        size_t n = list_addresses(all, server, addresses, hosts);

        if (session_new(sim_process_io(a->process), addresses, n, ret) < 0)
                abort();
}

usec_t sim_actor_now(const struct sim_actor *a) {
        return io_now(sim_process_io(a->process));
}

void sim_actor_wake_in(struct sim_actor *a, usec_t usec) {
        if (io_timer_set(sim_process_io(a->process), &a->timer, sim_actor_now(a) + usec) < 0)
                abort();
}

void sim_actor_pause(struct sim_actor *a, struct random *random, usec_t max_usec) {
        sim_actor_wake_in(a, random_between(random, 1, max_usec));
}

void sim_actor_kill(struct sim_actor *a) {
        sim_process_kill(a->process, /* is_silent= */ false);
}

void sim_actor_done(struct sim_actor *a) {
        a->roster = roster_free(a->roster);
        a->process = sim_process_free(a->process);
}
