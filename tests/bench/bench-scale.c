/* SPDX-License-Identifier: Apache-2.0 */

/*
 * NODES=N MESH_NODES=N SEED=N bench-scale: a simulated cluster with one shard of three replicas per node. Prints the
 * idle traffic of a data node and of a voter of shard 0 in bytes per second, and the longest time in
 * milliseconds until all nodes know of a silent failure.
 */

#include <stdio.h>
#include <stdlib.h>

#include "base/text/parse.h"
#include "tests/lib/large-fixture.h"
#include "tests/lib/test.h"

#define SETTLE_USEC (60 * USEC_PER_SEC)
#define IDLE_SECONDS 20u
#define N_FAILURES 5u

static uint64_t sum_traffic(const struct large_fixture *f, bool of_voters, unsigned *ret_n) {
        uint64_t sum = 0;

        *ret_n = 0;
        for (unsigned i = 0; i < f->n_servers; i++)
                if (large_is_voter(f->servers + i) == of_voters) {
                        sum += large_traffic(f->servers + i);
                        ++*ret_n;
                }
        return sum;
}

/* The fixture needs the harness of the unit tests. */
TEST(scale, .timeout_sec = 1800) {
        uint64_t n_nodes, mesh_nodes, seed, before[2];
        struct large_fixture f;
        usec_t longest = 0;
        unsigned n;

        ASSERT_OK(parse_uint64_range(getenv("NODES") ?: "128", 8, 128, &n_nodes));
        ASSERT_OK(parse_uint64_range(getenv("MESH_NODES") ?: "32", 1, 128, &mesh_nodes));
        ASSERT_OK(parse_uint64(getenv("SEED") ?: "1", &seed));

        large_fixture_init(&f, seed, (unsigned) n_nodes, (unsigned) mesh_nodes);
        large_fixture_add_shards(&f, f.n_servers);
        large_fixture_run(&f, SETTLE_USEC);
        for (unsigned of_voters = 0; of_voters < 2; of_voters++)
                before[of_voters] = sum_traffic(&f, of_voters, &n);
        large_fixture_run(&f, IDLE_SECONDS * USEC_PER_SEC);
        printf("# result ");
        for (unsigned of_voters = 0; of_voters < 2; of_voters++) {
                const uint64_t bytes = sum_traffic(&f, of_voters, &n) - before[of_voters];

                printf("%.0f ", (double) bytes / n / IDLE_SECONDS);
        }

        /* The first is a founder, and therefore a voter. */
        for (unsigned i = 0; i < N_FAILURES; i++) {
                struct sim_server *s = f.servers + i * (f.n_servers - 1) / (N_FAILURES - 1);
                usec_t usec;

                large_fixture_move(s, LARGE_MACHINE + 1);
                large_fixture_wait_healthy(&f);
                large_fixture_run(&f,
                                  15 * USEC_PER_SEC +
                                          random_below(sim_world_random(f.world), USEC_PER_SEC));
                usec = large_fixture_cut_off(&f, s);
                longest = MAX(longest, usec);
                large_fixture_heal(&f, s);
                large_fixture_move(s, LARGE_MACHINE);
        }
        printf("%.0f\n", (double) longest / USEC_PER_MSEC);
        large_fixture_done(&f);
}
