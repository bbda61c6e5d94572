/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/lib/large-fixture.h"

#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "tests/lib/test.h"

#define N_FOUNDERS 3u
#define STEP_USEC (20 * USEC_PER_MSEC)
#define WAIT_USEC (5 * USEC_PER_MINUTE)

void large_fixture_run(struct large_fixture *f, usec_t usec) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until) {
                sim_world_run_until(f->world, MIN(until, sim_world_now(f->world) + STEP_USEC));
                for (unsigned i = 0; i < f->n_servers; i++)
                        ASSERT_EQ(f->servers[i].fatal, 0);
        }
}

void large_fixture_wait_healthy(struct large_fixture *f) {
        const usec_t until = sim_world_now(f->world) + WAIT_USEC;
        char why[256];

        for (unsigned i = 0; i < f->n_servers;) {
                const struct broker *b = f->servers[i].broker;

                if (!b || (broker_health(b, why, sizeof(why)) && streq(why, "ok"))) {
                        i++;
                        continue;
                }
                if (sim_world_now(f->world) >= until)
                        ASSERT_STREQ(why, "ok");
                large_fixture_run(f, 5 * STEP_USEC);
                i = 0;
        }
}

void large_fixture_init(struct large_fixture *f, uint64_t seed, unsigned n, unsigned mesh_nodes) {
        *f = (struct large_fixture){ .servers = calloc(n, sizeof(struct sim_server)),
                                     .n_servers = n };
        ASSERT_TRUE(f->servers);
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &f->trace, &f->world));
        sim_world_net(f->world)->config.break_per_million = 0;
        sim_world_net(f->world)->config.crumbs_per_million = 0;
        f->wire.world = f->world;
        f->wire.address = &f->address;

        for (unsigned i = 0; i < n; i++) {
                struct sim_server *s = f->servers + i;

                sim_server_init(s, i + 1, f->world, &f->verdict, seed * 1000 + i);
                if (i < N_FOUNDERS)
                        sim_server_set_peers(s, N_FOUNDERS);
                else {
                        s->peers[0].address = f->servers[i % N_FOUNDERS].address;
                        s->config.nodes = s->peers;
                        s->config.n_nodes = 1;
                        s->config.node_id = 0;
                }
                s->number = LARGE_MACHINE;
                s->config.auto_join = true;
                s->config.mesh_nodes = mesh_nodes;
                s->config.segment_bytes = SEGMENT_BYTES_MIN;
                sim_server_start(s);
        }
        large_fixture_wait_healthy(f);
}

void large_fixture_done(struct large_fixture *f) {
        for (unsigned i = 0; i < f->n_servers; i++)
                sim_server_done(f->servers + i);
        f->world = sim_world_free(f->world);
        free(f->servers);
}

void large_fixture_connect(struct large_fixture *f, uint64_t shard, struct broker_client *c) {
        const usec_t until = sim_world_now(f->world) + WAIT_USEC;

        for (;; large_fixture_run(f, STEP_USEC)) {
                ASSERT_LT(sim_world_now(f->world), until);
                for (struct sim_server *s = f->servers; s < f->servers + f->n_servers; s++) {
                        const struct shard *x =
                                s->broker ? broker_find_shard(s->broker, shard) : NULL;

                        if (!x || !shard_is_writable(x))
                                continue;
                        f->address = (struct address){ .host = s->name, .port = SIM_SERVER_PORT };
                        broker_client_connect(c, &f->wire);
                        return;
                }
        }
}

void large_fixture_add_shards(struct large_fixture *f, unsigned n) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        const usec_t until = sim_world_now(f->world) + WAIT_USEC;
        struct broker_client c;

        m.replicas = 3;
        for (m.token = 2; m.token <= n; large_fixture_run(f, STEP_USEC)) {
                struct broker_reply *r;

                ASSERT_LT(sim_world_now(f->world), until);
                large_fixture_connect(f, SHARD_METADATA, &c);
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_SHARD_ADD, &m, NULL, 0, NULL, 0));
                m.token += broker_reply_error(r) == DRMQ_ERROR_NONE;
                broker_reply_free(r);
                broker_client_end(&c);
        }
        large_fixture_run(f, USEC_PER_SEC);
        large_fixture_wait_healthy(f);
}

void large_fixture_move(struct sim_server *s, unsigned machine) {
        sim_server_end(s, /* power_cut= */ false, USEC_INFINITY);
        s->number = machine;
        sim_server_start(s);
}

uint64_t large_node_id(const struct sim_server *s) {
        return datadir_identity(s->broker->datadir)->node_id;
}

bool large_is_voter(const struct sim_server *s) {
        return raft_is_voter(broker_metadata(s->broker)->raft);
}

uint64_t large_traffic(const struct sim_server *s) {
        uint64_t n = 0;

        for (size_t i = 0; i < peers_n(s->broker->peers); i++) {
                struct peer_status st;

                peers_status(s->broker->peers, i, &st);
                n += st.sent_bytes + st.received_bytes;
        }
        return n;
}

unsigned large_fixture_count_believers(const struct large_fixture *f,
                                       const struct sim_server *s,
                                       uint64_t node_id) {
        unsigned n = 0;

        for (const struct sim_server *x = f->servers; x < f->servers + f->n_servers; x++)
                n += x != s && x->broker && peers_is_up(x->broker->peers, node_id);
        return n;
}

usec_t large_fixture_cut_off(struct large_fixture *f, struct sim_server *s) {
        const usec_t begun = sim_world_now(f->world);

        ASSERT_TRUE(s->number != LARGE_MACHINE);
        sim_net_cut(sim_world_net(f->world), s->number, LARGE_MACHINE, /* is_silent= */ true);
        sim_net_cut(sim_world_net(f->world), LARGE_MACHINE, s->number, /* is_silent= */ true);
        while (large_fixture_count_believers(f, s, large_node_id(s)) > 0) {
                ASSERT_LT(sim_world_now(f->world), begun + WAIT_USEC);
                large_fixture_run(f, STEP_USEC);
        }
        return sim_world_now(f->world) - begun;
}

void large_fixture_heal(struct large_fixture *f, const struct sim_server *s) {
        sim_net_heal(sim_world_net(f->world), s->number, LARGE_MACHINE);
        sim_net_heal(sim_world_net(f->world), LARGE_MACHINE, s->number);
        large_fixture_wait_healthy(f);
}
