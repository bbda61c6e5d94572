/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/lib/cluster-fixture.h"

#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/test.h"

void cluster_fixture_run(struct cluster_fixture *f, usec_t usec) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until) {
                usec_t next = until;

                for (unsigned i = 0; i < f->n_servers; i++)
                        sim_server_settle(f->servers + i);
                for (unsigned i = 0; i < f->n_servers; i++)
                        next = MIN(next, sim_server_next_usec(f->servers + i));
                (void) sim_world_step(f->world, next);
        }
}

void cluster_fixture_init(struct cluster_fixture *f, uint64_t seed) {
        cluster_fixture_init_many(f, seed, CLUSTER_FIXTURE_NODES);
}

void cluster_fixture_init_many(struct cluster_fixture *f, uint64_t seed, unsigned n_servers) {
        ASSERT_LE(n_servers, CLUSTER_FIXTURE_NODES_MAX);
        *f = (struct cluster_fixture){ .n_servers = n_servers };
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &f->trace, &f->world));
        sim_world_net(f->world)->config.break_per_million = 0;
        for (unsigned i = 0; i < f->n_servers; i++) {
                sim_server_init(f->servers + i, i + 1, f->world, &f->verdict, seed * 100 + i);
                sim_server_set_peers(f->servers + i, n_servers);
                f->servers[i].restart_usec = USEC_INFINITY;
                sim_server_start(f->servers + i);
        }
        f->wire.world = f->world;
        f->wire.address = &f->address;
}

void cluster_fixture_done(struct cluster_fixture *f) {
        for (unsigned i = 0; i < f->n_servers; i++)
                sim_server_done(f->servers + i);
        f->world = sim_world_free(f->world);
}

struct sim_server *cluster_fixture_leader(struct cluster_fixture *f, uint64_t number) {
        for (unsigned i = 0; i < f->n_servers; i++) {
                struct broker *b = f->servers[i].broker;
                struct shard *s = b ? broker_find_shard(b, number) : NULL;

                if (s && shard_is_writable(s))
                        return f->servers + i;
        }
        return NULL;
}
