/* SPDX-License-Identifier: Apache-2.0 */

/* A cluster that acknowledges before it syncs, and loses its power: a majority may have lost what it had committed.
 * Its replicas go on, and agree. */

#include "base/random.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define N_CUTS 12u
#define MIB (UINT64_C(1) << 20)

static struct sim_server *leader_of(struct cluster_fixture *f, uint64_t shard) {
        const usec_t until = sim_world_now(f->world) + USEC_PER_MINUTE;

        while (!cluster_fixture_leader(f, shard)) {
                ASSERT_LT(sim_world_now(f->world), until);
                cluster_fixture_run(f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(f, shard);
}

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){ .host = leader_of(f, shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

/* From now on, and after each start. */
static void set_sync(struct cluster_fixture *f, usec_t sync_usec) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f->servers[i].config.sync_usec = sync_usec;
                if (f->servers[i].broker)
                        broker_reconfigure(f->servers[i].broker, &f->servers[i].config);
        }
}

static void send_some(struct cluster_fixture *f, uint64_t partition_id, struct random *random) {
        enum drmq_error error = DRMQ_ERROR_NONE;
        struct broker_client c;

        connect_to(f, SHARD_FIRST, &c);
        for (uint64_t n = random_between(random, 1, 30); n > 0 && error == DRMQ_ERROR_NONE; n--)
                error = broker_client_try(
                        &c,
                        partition_id,
                        broker_batch(-1, -1, -1, 3, random_between(random, 10, 60000)),
                        NULL);
        broker_client_end(&c);
}

/* One of them, two, or all. */
static void cut_power(struct cluster_fixture *f, struct random *random) {
        const uint64_t first = random_below(random, CLUSTER_FIXTURE_NODES);

        for (uint64_t n = random_between(random, 1, CLUSTER_FIXTURE_NODES); n > 0; n--)
                sim_server_end(f->servers + (first + n) % CLUSTER_FIXTURE_NODES,
                               /* power_cut= */ true,
                               random_between(random, 1, 3000) * USEC_PER_MSEC);
}

/* Whether all have applied the same, to the byte. */
static bool agree(const struct cluster_fixture *f) {
        struct byte_writer states[CLUSTER_FIXTURE_NODES];
        bool is_same = true;

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                byte_writer_init(states + i, SIZE_MAX);
                if (f->servers[i].broker)
                        ASSERT_OK(state_encode(
                                broker_find_shard(f->servers[i].broker, SHARD_FIRST)->state,
                                states + i));
                is_same = is_same && states[i].size > 0 && states[i].size == states[0].size &&
                          memcmp(states[i].data, states[0].data, states[0].size) == 0;
        }
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                byte_writer_done(states + i);
        return is_same;
}

static void run(uint64_t seed, usec_t sync_usec) {
        struct random *random;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t partition_id;

        cluster_fixture_init(&f, seed);
        random = sim_world_random(f.world);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f.servers[i].config.segment_bytes = f.servers[i].config.checkpoint_bytes = MIB;
                sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(&f, USEC_PER_SEC);
        connect_to(&f, SHARD_METADATA, &c);
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);

        for (unsigned i = 0; i < N_CUTS; i++) {
                set_sync(&f, sync_usec);
                /* one may be behind */
                sim_server_pause(f.servers + random_below(random, CLUSTER_FIXTURE_NODES),
                                 random_between(random, 0, 4) * USEC_PER_SEC);
                send_some(&f, partition_id, random);
                if (random_chance(random, 1, 6)) {
                        sim_server_stop(f.servers + random_below(random, CLUSTER_FIXTURE_NODES));
                        cluster_fixture_run(&f, random_between(random, 1, 2000) * USEC_PER_MSEC);
                }
                cut_power(&f, random);
                if (random_chance(random, 1, 3))
                        set_sync(&f, 0); /* somebody has learned from it */
                cluster_fixture_run(&f, random_between(random, 1, 5000) * USEC_PER_MSEC);
        }

        for (unsigned i = 0; !cluster_fixture_leader(&f, SHARD_FIRST) || !agree(&f); i++) {
                ASSERT_LT(i, 120);
                cluster_fixture_run(&f, USEC_PER_SEC);
        }
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

TEST(who_lost_what_was_committed_and_who_has_it_agree_in_the_end, .timeout_sec = 120) {
        /* The last two found replicas that refused the others for ever, where their newest file was new. */
        static const uint64_t seeds[] = { 1, 2, 3, 99, 133 };

        for (size_t i = 0; i < ELEMENTSOF(seeds); i++) {
                run(seeds[i], USEC_INFINITY);
                run(seeds[i], 500 * USEC_PER_MSEC);
        }
}
