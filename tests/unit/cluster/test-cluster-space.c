/* SPDX-License-Identifier: Apache-2.0 */

/* Disks of a cluster that are nearly full: of those that follow, and of who leads. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MIB (UINT64_C(1) << 20)

static struct sim_server *leader_of(struct cluster_fixture *f, uint64_t shard) {
        for (unsigned i = 0; !cluster_fixture_leader(f, shard); i++) {
                ASSERT_LT(i, 20000);
                cluster_fixture_run(f, USEC_PER_MSEC);
        }
        return cluster_fixture_leader(f, shard);
}

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){ .host = leader_of(f, shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

static uint64_t begin(struct cluster_fixture *f, uint64_t seed) {
        struct broker_client c;
        uint64_t partition_id;

        cluster_fixture_init(f, seed);
        (void) leader_of(f, SHARD_FIRST);
        cluster_fixture_run(f, 15 * USEC_PER_SEC);
        connect_to(f, SHARD_METADATA, &c);
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        return partition_id;
}

/* Sends to whoever leads until that is refused for want of space, or @usec have passed. Return: whether it
 * was. */
static bool fill(struct cluster_fixture *f, uint64_t partition_id, usec_t usec) {
        const usec_t end = sim_world_now(f->world) + usec;
        enum drmq_error error = DRMQ_ERROR_NONE;

        while (error != DRMQ_ERROR_DISK_FULL && sim_world_now(f->world) < end) {
                struct broker_client c;

                connect_to(f, SHARD_FIRST, &c);
                do
                        error = broker_client_try(
                                &c, partition_id, broker_batch(-1, -1, -1, 1, 500 * 1000), NULL);
                while (error == DRMQ_ERROR_NONE && sim_world_now(f->world) < end);
                broker_client_end(&c);
        }
        return error == DRMQ_ERROR_DISK_FULL;
}

TEST(where_the_disks_of_a_majority_are_nearly_full_messages_are_refused_and_what_makes_room_is_not,
     .timeout_sec = 60) {
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t partition_id = begin(&f, 1);
        const struct sim_server *roomy = leader_of(&f, SHARD_FIRST);

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (f.servers + i != roomy)
                        sim_disk_set_capacity(f.servers[i].disk, 128 * MIB);
        while (!fill(&f, partition_id, 20 * USEC_PER_SEC) || leader_of(&f, SHARD_FIRST) != roomy)
                cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(fill(&f, partition_id, USEC_PER_SEC));
        ASSERT_FALSE(
                shard_log_is_below_reserve(broker_find_shard(roomy->broker, SHARD_FIRST)->log));

        connect_to(&f, SHARD_METADATA, &c);
        ASSERT_EQ(broker_client_delete(&c, "t"), DRMQ_ERROR_NONE);
        partition_id = broker_client_topic(&c, "u", 1);
        broker_client_end(&c);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                const struct shard *s = broker_find_shard(f.servers[i].broker, SHARD_FIRST);

                cluster_fixture_run(&f, USEC_PER_SEC);
                ASSERT_EQ(s->state->partitions.n_nodes, 0); /* each has heard that it has gone */
        }

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_disk_set_capacity(f.servers[i].disk, 0);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_FALSE(fill(&f, partition_id, USEC_PER_SEC));
        cluster_fixture_done(&f);
}

/* A node may find a little room again, once a second, for some time after it has reached the reserve. */
static void
fill_disk(struct cluster_fixture *f, uint64_t partition_id, const struct sim_server *s) {
        const struct shard *shard = broker_find_shard(s->broker, SHARD_FIRST);

        sim_disk_set_capacity(s->disk, 128 * MIB);
        do {
                while (!shard_log_is_below_reserve(shard->log))
                        (void) fill(f, partition_id, 100 * USEC_PER_MSEC);
                cluster_fixture_run(f, 15 * USEC_PER_SEC);
        } while (!shard_log_is_below_reserve(shard->log));
}

/* Whether who leads the shard says that this node has no room, and no other one. */
static bool is_told_of(struct cluster_fixture *f, const struct sim_server *full) {
        const uint64_t id = datadir_identity(full->broker->datadir)->node_id;
        _cleanup_(message_freep) Drmq__Proto__ShardsResponse *m = NULL;
        Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct broker_reply *r;
        struct broker_client c;
        bool is_told = true;

        connect_to(f, SHARD_FIRST, &c);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_SHARDS, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_SHARDS);
        broker_reply_free(r);
        broker_client_end(&c);
        ASSERT_EQ(m->shard[SHARD_FIRST]->n_member, CLUSTER_FIXTURE_NODES);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                const Drmq__Proto__ShardMember *member = m->shard[SHARD_FIRST]->member[i];

                is_told = is_told && member->is_short_of_space == (member->node_id == id);
        }
        return is_told;
}

TEST(whose_disk_is_nearly_full_lets_another_one_lead, .timeout_sec = 60) {
        struct cluster_fixture f;
        const uint64_t partition_id = begin(&f, 2);
        const struct sim_server *full = leader_of(&f, SHARD_FIRST);

        fill_disk(&f, partition_id, full);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_TRUE(leader_of(&f, SHARD_FIRST) != full);
        ASSERT_TRUE(is_told_of(&f, full));
        ASSERT_FALSE(fill(&f, partition_id, USEC_PER_SEC));
        cluster_fixture_run(&f, 30 * USEC_PER_SEC); /* and it is not handed back by preference */
        ASSERT_TRUE(leader_of(&f, SHARD_FIRST) != full);
        cluster_fixture_done(&f);
}

/* What others fill: not even the no-op of a new leader finds room. */
TEST(whose_disk_is_full_does_not_lead_where_others_have_room, .timeout_sec = 60) {
        struct cluster_fixture f;
        const uint64_t partition_id = begin(&f, 3);
        struct sim_server *full = f.servers;
        struct broker_client c;

        while (leader_of(&f, SHARD_FIRST) == full)
                full++;
        sim_disk_set_capacity(full->disk, sim_disk_used_bytes(full->disk));
        connect_to(&f, SHARD_FIRST, &c);
        for (unsigned i = 0; i < 8; i++)
                ASSERT_EQ(broker_client_try(
                                  &c, partition_id, broker_batch(-1, -1, -1, 1, 500 * 1000), NULL),
                          DRMQ_ERROR_NONE);
        broker_client_end(&c);

        for (unsigned i = 0; i < 10; i++) {
                sim_server_pause(leader_of(&f, SHARD_FIRST), 2 * USEC_PER_SEC);
                cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                ASSERT_TRUE(leader_of(&f, SHARD_FIRST) != full);
        }
        cluster_fixture_done(&f);
}

static void request(struct cluster_fixture *f, uint16_t type, const void *message) {
        struct broker_client c;
        struct broker_reply *r;

        connect_to(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

/* It would refuse messages, which the third does not. */
TEST(whose_disk_is_nearly_full_is_not_handed_what_a_drained_node_led, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest drained = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;
        const uint64_t partition_id = begin(&f, 4);
        struct sim_server *leader = leader_of(&f, SHARD_FIRST), *full = f.servers;

        full += full == leader;
        fill_disk(&f, partition_id, full);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_TRUE(leader_of(&f, SHARD_FIRST) == leader);

        drained.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        drained.node_id = leader->number;
        request(&f, FRAME_NODE_CHANGE, &drained);
        while (leader_of(&f, SHARD_FIRST) == leader)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        ASSERT_TRUE(leader_of(&f, SHARD_FIRST) != full);
        cluster_fixture_done(&f);
}

/* That it goes has to be written first: where there is no room for that, there may be later. */
TEST(a_replica_that_moves_from_a_full_disk_goes_when_there_is_room, .timeout_sec = 60) {
        Drmq__Proto__ShardAddRequest added = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        Drmq__Proto__NodeChangeRequest drained = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;
        struct sim_server *full;

        (void) begin(&f, 3);
        added.replicas = 1;
        added.token = 1;
        request(&f, FRAME_SHARD_ADD, &added);
        full = leader_of(&f, 2);
        for (unsigned i = 1; i <= 5; i++)
                sim_disk_fail(full->disk, SIM_DISK_OPEN, "left-2", i, ENOSPC);

        drained.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        drained.node_id = full->number;
        request(&f, FRAME_NODE_CHANGE, &drained);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(full->n_starts, 1);
        ASSERT_EQ(sim_disk_fail_clear(full->disk), 0);
        ASSERT_TRUE(leader_of(&f, 2) != full);
        ASSERT_NULL(broker_find_shard(full->broker, 2));
        ASSERT_FALSE(datadir_has_shard(full->broker->datadir, 2));
        cluster_fixture_done(&f);
}

static void drain(struct cluster_fixture *f, const struct sim_server *s) {
        Drmq__Proto__NodeChangeRequest q = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct broker_client c;
        struct broker_reply *r;

        q.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        q.node_id = s->number;
        connect_to(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_NODE_CHANGE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

/* The one has no room, the other one's disk hangs: it lacks an entry that it never gets. Nothing is taken while it
 * is waited for, so it is not asked at once again. */
TEST(who_drains_and_finds_no_heir_goes_on_taking_messages, .timeout_sec = 60) {
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct sim_server *leader, *hanging, *crowded;
        unsigned n_taken = 0;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t partition_id;
        usec_t end;

        for (uint64_t seed = 1;; seed++) {
                ASSERT_LT(seed, 50);
                partition_id = begin(&f, seed);
                leader = leader_of(&f, SHARD_FIRST);
                hanging = f.servers + (leader == f.servers);
                crowded = f.servers + (3 - (leader - f.servers) - (hanging - f.servers));
                if (leader_of(&f, SHARD_METADATA) != hanging)
                        break;
                cluster_fixture_done(&f);
        }
        sim_disk_set_capacity(crowded->disk, 128 * MIB);
        while (!shard_log_is_below_reserve(broker_find_shard(crowded->broker, SHARD_FIRST)->log))
                ASSERT_FALSE(fill(&f, partition_id, 10 * USEC_PER_MSEC)); /* not the reserve, too */
        speed.log_min = speed.log_max = 60 * USEC_PER_SEC;
        sim_process_set_speed(hanging->process, &speed);
        ASSERT_FALSE(fill(&f, partition_id, 50 * USEC_PER_MSEC));
        drain(&f, leader);

        connect_to(&f, SHARD_FIRST, &c);
        end = sim_world_now(f.world) + 4 * USEC_PER_SEC;
        while (sim_world_now(f.world) < end) {
                n_taken += broker_client_try(&c,
                                             partition_id,
                                             broker_batch(-1, -1, -1, 1, 8),
                                             /* ret_offset= */ NULL) == DRMQ_ERROR_NONE;
                cluster_fixture_run(&f, 10 * USEC_PER_MSEC);
        }
        ASSERT_GT(n_taken, 100);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}
