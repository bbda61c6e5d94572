/* SPDX-License-Identifier: Apache-2.0 */

/* Members of consumer groups while the leader of their partition changes. */

#include "client/sharer.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/table.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

struct worker {
        struct sim_process *process;
        struct roster *roster;
        struct sharer *sharer;
};

static struct sim_server *wait_leader(struct cluster_fixture *f, uint64_t shard) {
        while (!cluster_fixture_leader(f, shard)) {
                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(f, shard);
}

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){
                .host = wait_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

/* Return: the partition's id. */
static uint64_t begin(struct cluster_fixture *f, unsigned n_messages) {
        struct broker_client c;
        uint64_t id;

        cluster_fixture_init(f, 1);
        cluster_fixture_run(f, 20 * USEC_PER_SEC);
        connect_to(f, SHARD_METADATA, &c);
        id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        cluster_fixture_run(f, USEC_PER_SEC);
        connect_to(f, SHARD_FIRST, &c);
        for (unsigned i = 0; i < n_messages; i++)
                (void) broker_client_produce(&c, id, 1, 100);
        broker_client_end(&c);
        return id;
}

static void
worker_begin(struct worker *w, struct cluster_fixture *f, const char *name, size_t buffer_bytes) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct address nodes[CLUSTER_FIXTURE_NODES];

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                nodes[i] = (struct address){ .host = f->servers[i].name, .port = SIM_SERVER_PORT };
        config.group = "g";
        config.window = 2;
        config.buffer_bytes = buffer_bytes;
        ASSERT_OK(sim_process_new(f->world, name, NULL, NULL, NULL, &w->process));
        ASSERT_OK(roster_new(sim_process_io(w->process), nodes, ELEMENTSOF(nodes), &w->roster));
        ASSERT_OK(sharer_new(w->roster, &config, &w->sharer));
        ASSERT_OK(sharer_subscribe(w->sharer, "t", CONSUMER_FROM_BEGINNING, 0));
        while (sharer_subscription_result(w->sharer, "t") == -EINPROGRESS)
                cluster_fixture_run(f, USEC_PER_MSEC);
}

static void worker_end(struct worker *w) {
        sharer_free(w->sharer);
        roster_free(w->roster);
        sim_process_kill(w->process, /* is_silent= */ false);
        sim_process_free(w->process);
}

static void hand_over_to(struct cluster_fixture *f, unsigned node_id) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        struct broker_reply *r;
        struct broker_client c;

        connect_to(f, SHARD_FIRST, &c);
        m.shard = SHARD_FIRST;
        m.to_node_id = node_id;
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_TRANSFER_LEADER, &m, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

static void hand_over(struct cluster_fixture *f) {
        hand_over_to(f, /* node_id= */ 0);
}

static void hand_over_and_back(struct cluster_fixture *f) {
        const unsigned node_id = wait_leader(f, SHARD_FIRST)->number;

        hand_over(f);
        hand_over_to(f, node_id);
}

/* The others do not reach who leads; clients do. */
static void cut_off(struct cluster_fixture *f) {
        const unsigned number = wait_leader(f, SHARD_FIRST)->number;

        for (unsigned i = 1; i <= CLUSTER_FIXTURE_NODES; i++)
                if (i != number) {
                        sim_net_cut(sim_world_net(f->world), i, number, /* is_silent= */ true);
                        sim_net_cut(sim_world_net(f->world), number, i, /* is_silent= */ true);
                }
}

/* No connection breaks, as where its machine has gone. */
static void hang(struct cluster_fixture *f) {
        sim_server_pause(wait_leader(f, SHARD_FIRST), 60 * USEC_PER_SEC);
}

/* Its first message takes it long, and nothing is asked for meanwhile. Nobody else is given it. */
static void expect_kept(struct cluster_fixture *f,
                        struct worker *slow,
                        void (*change_leader)(struct cluster_fixture *f)) {
        struct sharer_run run;
        struct worker other;

        sharer_token(slow->sharer, 0, &run);
        worker_begin(&other, f, "other", /* buffer_bytes= */ 1 << 20);
        change_leader(f);
        for (unsigned i = 0; i < 100; i++) {
                cluster_fixture_run(f, 100 * USEC_PER_MSEC);
                ASSERT_EQ(sharer_take(other.sharer, 10), 0);
        }

        ASSERT_OK(sharer_settle(slow->sharer, &run, SETTLE_ACK, 0));
        sharer_push(slow->sharer);
        while (!sharer_is_settled(slow->sharer))
                cluster_fixture_run(f, USEC_PER_MSEC);
        ASSERT_EQ(sharer_sums(slow->sharer)->n_acked, 1);
        worker_end(&other);
}

TEST(who_has_no_room_for_more_keeps_what_he_has_when_another_leads, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct worker slow;

        begin(&f, /* n_messages= */ 2);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        expect_kept(&f, &slow, hand_over);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

TEST(who_has_no_room_for_more_keeps_what_he_has_when_his_leader_is_cut_off, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct worker slow;

        begin(&f, /* n_messages= */ 2);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        expect_kept(&f, &slow, cut_off);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

TEST(who_has_no_room_for_more_keeps_what_he_has_when_his_leader_leads_again, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct worker slow;

        begin(&f, /* n_messages= */ 2);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        expect_kept(&f, &slow, hand_over_and_back);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

/* There may be many of them. */
TEST(who_has_no_room_for_more_says_so_about_once_a_second, .timeout_sec = 60) {
        struct cluster_fixture f;
        const uint64_t *n_requests;
        struct worker slow;
        uint64_t n_before;

        begin(&f, /* n_messages= */ 2);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        n_requests = wait_leader(&f, SHARD_FIRST)->broker->metrics.n_requests;
        n_before = n_requests[FRAME_GROUP_SETTLE];
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_GE(n_requests[FRAME_GROUP_SETTLE], n_before + 15);
        ASSERT_LE(n_requests[FRAME_GROUP_SETTLE], n_before + 30);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

TEST(who_waits_for_more_keeps_what_he_has_when_his_leader_hangs, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct worker slow;

        begin(&f, /* n_messages= */ 1);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1 << 20);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        expect_kept(&f, &slow, hang);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

TEST(who_takes_no_more_keeps_what_he_has_when_another_leads, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct worker slow;

        begin(&f, /* n_messages= */ 1);
        worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1 << 20);
        while (sharer_take(slow.sharer, 1) == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        sharer_stop(slow.sharer);
        cluster_fixture_run(&f, 6 * USEC_PER_SEC); /* what he asked for before has an answer */
        expect_kept(&f, &slow, hand_over);
        worker_end(&slow);
        cluster_fixture_done(&f);
}

static void crash(struct cluster_fixture *f) {
        sim_server_end(wait_leader(f, SHARD_FIRST), /* power_cut= */ false, USEC_PER_SEC);
}

/* The next leader gets two join requests, and the second one closes the window. */
TEST(a_member_that_closes_its_window_during_a_failover_keeps_its_job, .timeout_sec = 60) {
        for (unsigned yields = 0; yields <= 1; yields++) {
                struct cluster_fixture f;
                struct worker slow, other;

                begin(&f, /* n_messages= */ 1);
                worker_begin(&slow, &f, "slow", /* buffer_bytes= */ 1 << 20);
                while (sharer_take(slow.sharer, 1) == 0)
                        cluster_fixture_run(&f, USEC_PER_MSEC);
                worker_begin(&other, &f, "other", /* buffer_bytes= */ 1 << 20);

                crash(&f);
                if (yields)
                        ASSERT_OK(sharer_yield(slow.sharer));
                else {
                        cluster_fixture_run(&f, 10 * USEC_PER_MSEC);
                        sharer_stop(slow.sharer);
                }
                for (unsigned i = 0; i < 100; i++) {
                        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                        ASSERT_EQ(sharer_take(other.sharer, 10), 0);
                }
                worker_end(&other);
                worker_end(&slow);
                cluster_fixture_done(&f);
        }
}

/* A member of many partitions has a fetch session. */
TEST(a_waiting_member_learns_at_once_that_its_topic_was_deleted, .timeout_sec = 60) {
        static const unsigned sizes[] = { 1, FETCH_SESSION_PARTITIONS_MIN };

        for (size_t i = 0; i < ELEMENTSOF(sizes); i++) {
                struct cluster_fixture f;
                struct broker_client c;
                struct worker w;

                cluster_fixture_init(&f, 1);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                connect_to(&f, SHARD_METADATA, &c);
                (void) broker_client_topic(&c, "t", sizes[i]);
                worker_begin(&w, &f, "idle", /* buffer_bytes= */ 1 << 20);
                cluster_fixture_run(&f, 6 * USEC_PER_SEC);

                ASSERT_EQ(broker_client_delete(&c, "t"), DRMQ_ERROR_NONE);
                cluster_fixture_run(&f, 500 * USEC_PER_MSEC);
                ASSERT_EQ(sharer_take(w.sharer, 1), -ENOENT);
                broker_client_end(&c);
                worker_end(&w);
                cluster_fixture_done(&f);
        }
}

static void take_and_ack(struct cluster_fixture *f, struct worker *w) {
        struct sharer_run run;

        while (sharer_take(w->sharer, 1) == 0)
                cluster_fixture_run(f, USEC_PER_MSEC);
        sharer_token(w->sharer, 0, &run);
        ASSERT_OK(sharer_settle(w->sharer, &run, SETTLE_ACK, 0));
        sharer_push(w->sharer);
}

/* Who leads the first shard while @before still thinks that it does. */
static struct sim_server *wait_other_leader(struct cluster_fixture *f,
                                            const struct sim_server *before) {
        for (;;) {
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        if (f->servers + i != before &&
                            shard_is_writable(broker_find_shard(f->servers[i].broker, SHARD_FIRST)))
                                return f->servers + i;
                cluster_fixture_run(f, USEC_PER_MSEC);
        }
}

/* It waits for something to come, and the node says nothing any more. */
TEST(who_has_nothing_soon_asks_the_next_leader, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct broker_client c;
        struct worker w;
        struct sim_server *before;
        uint64_t id;
        usec_t end;

        id = begin(&f, /* n_messages= */ 1);
        worker_begin(&w, &f, "idle", /* buffer_bytes= */ 1 << 20);
        cluster_fixture_run(&f, 6 * USEC_PER_SEC);
        take_and_ack(&f, &w);
        while (!sharer_is_settled(w.sharer))
                cluster_fixture_run(&f, USEC_PER_MSEC);

        end = sim_world_now(f.world) + 3 * USEC_PER_SEC;
        before = wait_leader(&f, SHARD_FIRST);
        hang(&f);
        f.address = (struct address){
                .host = wait_other_leader(&f, before)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(&c, &f.wire);
        (void) broker_client_produce(&c, id, 1, 100);
        broker_client_end(&c);
        take_and_ack(&f, &w);
        ASSERT_LT(sim_world_now(f.world), end);
        worker_end(&w);
        cluster_fixture_done(&f);
}
