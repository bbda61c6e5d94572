/* SPDX-License-Identifier: Apache-2.0 */

/* A node that stops hands its shards over, tells who needs a leader meanwhile where to go, and leaves
 * a checkpoint: whole brokers in the simulated world. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define SHARD UINT64_C(1)

/* Both shards have their leaders, and the topic is there. */
static struct sim_server *
settle(struct cluster_fixture *f, struct broker_client *c, uint64_t *ret_id) {
        while (!cluster_fixture_leader(f, SHARD_METADATA) || !cluster_fixture_leader(f, SHARD)) {
                ASSERT_LT(sim_world_now(f->world), 60 * USEC_PER_SEC);
                cluster_fixture_run(f, 100 * USEC_PER_MSEC);
        }
        cluster_fixture_run(f, USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(f, SHARD_METADATA));
        f->address = (struct address){
                .host = cluster_fixture_leader(f, SHARD_METADATA)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
        *ret_id = broker_client_topic(c, "a", 1);
        broker_client_end(c);
        cluster_fixture_run(f, 6 * USEC_PER_SEC); /* known everywhere; who is preferred leads */

        ASSERT_NOT_NULL(cluster_fixture_leader(f, SHARD));
        return cluster_fixture_leader(f, SHARD);
}

/* Says that another node leads the shard, and where that is. */
static void assert_hint(const struct cluster_fixture *f,
                        const Drmq__Proto__Error *e,
                        const struct sim_server *old) {
        ASSERT_NOT_NULL(e);
        ASSERT_EQ(e->code, DRMQ_ERROR_NOT_LEADER);
        ASSERT_EQ(e->shard, SHARD);
        ASSERT_NE(e->leader_node_id, 0);
        ASSERT_NE(e->leader_node_id, old->number);
        ASSERT_STREQ(e->leader, f->servers[e->leader_node_id - 1].address);
}

static void assert_request_hint(const struct cluster_fixture *f,
                                const struct broker_reply *r,
                                const struct sim_server *old) {
        Drmq__Proto__ErrorResponse *m;

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NOT_LEADER);
        ASSERT_OK(message_unpack(
                &drmq__proto__error_response__descriptor, r->frame.header, (void **) &m));
        assert_hint(f, m->error, old);
        message_free(m);
}

static void assert_fetch_hint(const struct cluster_fixture *f,
                              const struct broker_reply *r,
                              const struct sim_server *old) {
        Drmq__Proto__FetchResponse *m = broker_reply_message(r, FRAME_FETCH);

        ASSERT_EQ(m->n_partition, 1);
        assert_hint(f, m->partition[0]->error, old);
        message_free(m);
}

static uint64_t send_produce(struct broker_client *c, uint64_t id) {
        return broker_client_send_produce(
                c,
                &(struct broker_produce){ id, broker_batch(-1, -1, -1, 5, 10) },
                1,
                /* atomic= */ false);
}

static uint64_t send_commit(struct broker_client *c, uint64_t id) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions = &position;

        position.partition_id = id;
        q.group = (char *) "group";
        q.position = &positions;
        q.n_position = 1;
        return broker_client_send(c, FRAME_POSITION_COMMIT, &q, NULL, 0, NULL, 0);
}

/* Waits for what is not there. */
static uint64_t send_fetch(struct broker_client *c, uint64_t id) {
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        const struct fetch_want want = { .partition_id = le64_of(id) };

        q.wait_ms = 60000;
        q.from_leader = true;
        return broker_client_send(c, FRAME_FETCH, &q, &want, sizeof(want), NULL, 0);
}

/* A request of a kind while the leader stops, and what it is told. */
static void tell_who_leads(uint64_t (*send)(struct broker_client *c, uint64_t id),
                           void (*assert_told)(const struct cluster_fixture *f,
                                               const struct broker_reply *r,
                                               const struct sim_server *old)) {
        unsigned n_told = 0;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct sim_server *old;
                struct broker_client c;
                struct broker_reply *r;
                struct cluster_fixture f;
                uint64_t id, asked;

                cluster_fixture_init(&f, seed);
                old = settle(&f, &c, &id);
                f.address.host = old->name;
                broker_client_connect(&c, &f.wire);
                sim_server_stop(old);
                asked = send(&c, id);
                ASSERT_TRUE(broker_client_wait_end(&c, 5 * USEC_PER_SEC)); /* it stops */
                r = broker_client_take(&c, asked);
                if (r) { /* else it had gone by the time that the request came */
                        n_told++;
                        assert_told(&f, r, old);
                        broker_reply_free(r);
                }
                broker_client_end(&c);
                cluster_fixture_done(&f);
        }
        ASSERT_GT(n_told, 10);
}

TEST(who_sends_while_a_leader_stops_is_told_at_once_who_leads) {
        tell_who_leads(send_produce, assert_request_hint);
}

TEST(who_commits_while_a_leader_stops_is_told_who_leads) {
        tell_who_leads(send_commit, assert_request_hint);
}

TEST(who_reads_from_a_leader_that_stops_is_told_who_leads) {
        tell_who_leads(send_fetch, assert_fetch_hint);
}

TEST(who_waits_at_a_leader_that_stops_is_told_who_leads) {
        struct sim_server *old;
        struct broker_client c;
        struct broker_reply *r;
        struct cluster_fixture f;
        uint64_t id, asked;

        cluster_fixture_init(&f, 1);
        old = settle(&f, &c, &id);
        f.address.host = old->name;
        broker_client_connect(&c, &f.wire);
        asked = send_fetch(&c, id);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_NULL(broker_client_take(&c, asked));
        sim_server_stop(old);
        r = broker_client_wait(&c, asked);
        assert_fetch_hint(&f, r, old);
        broker_reply_free(r);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

/* Whoever reads from anybody goes on elsewhere: it does not wait for a hand-over that takes long. */
TEST(who_may_read_elsewhere_does_not_wait_for_a_hand_over) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct sim_server *old;
        struct broker_client c, other;
        struct broker_reply *r;
        struct cluster_fixture f;
        uint64_t id, sent, asked;
        usec_t begun;

        cluster_fixture_init(&f, 1);
        old = settle(&f, &c, &id);
        f.address.host = old->name;
        broker_client_connect(&c, &f.wire);
        broker_client_connect(&other, &f.wire);
        slow.log_min = slow.log_max = USEC_PER_SEC;
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_process_set_speed(f.servers[i].process, &slow);
        sent = send_produce(&c, id); /* it is not quiet before that is done */
        cluster_fixture_run(&f, 50 * USEC_PER_MSEC);
        sim_server_stop(old);
        begun = sim_world_now(f.world);
        asked = broker_client_send_fetch(&other, id, 0, 60000, 0);
        r = broker_client_wait(&other, asked);
        ASSERT_LT(sim_world_now(f.world) - begun, USEC_PER_SEC / 2);
        ASSERT_NULL(broker_client_take(&c, sent));
        broker_reply_free(r);
        r = broker_client_wait(&c, sent);
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
        broker_client_end(&other);
        cluster_fixture_done(&f);
}

TEST(whoever_stops_leaves_a_checkpoint_of_what_it_has) {
        struct broker_client c;
        struct cluster_fixture f;
        uint64_t id;

        cluster_fixture_init(&f, 1);
        (void) settle(&f, &c, &id);
        f.address.host = cluster_fixture_leader(&f, SHARD)->name;
        broker_client_connect(&c, &f.wire);
        for (unsigned i = 0; i < 20; i++)
                (void) broker_client_produce(&c, id, 5, 100);
        broker_client_end(&c);
        cluster_fixture_run(&f, USEC_PER_SEC);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                struct sim_server *s = f.servers + i;
                struct shard *shard = broker_find_shard(s->broker, SHARD);
                const unsigned n_starts = s->n_starts;

                ASSERT_GE(shard->state->index, 21);
                ASSERT_EQ(shard->checkpoint_index, 0);
                sim_server_stop(s);
                while (s->n_starts == n_starts) /* it stops, and comes back */
                        cluster_fixture_run(&f, 10 * USEC_PER_MSEC);
                shard = broker_find_shard(s->broker, SHARD);
                ASSERT_GE(shard->checkpoint_index, 21);
                ASSERT_LE(shard->n_replayed, 2);
                while (!cluster_fixture_leader(&f, SHARD_METADATA) ||
                       !cluster_fixture_leader(&f, SHARD))
                        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                cluster_fixture_run(&f, USEC_PER_SEC);
        }
        cluster_fixture_done(&f);
}
