/* SPDX-License-Identifier: Apache-2.0 */
/* No replica is dropped until the remaining ones have been verified and repaired. */
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/report/health.h"
#include "log/store/store.h"
#include "proto/message.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define VALUE_BYTES 100000u
#define N_MESSAGES 24u
#define DOWN_USEC (3600 * USEC_PER_SEC)
#define REPLICA_FOREACH(f, s)                                                                      \
        for (struct sim_server * (s) = (f)->servers; (s) < (f)->servers + (f)->n_servers; (s)++)   \
                if (shard_of(s))
#define RUN_UNTIL(f, usec, condition)                                                              \
        for (const usec_t until = sim_world_now((f)->world) + (usec); !(condition);                \
             cluster_fixture_run((f), 5 * USEC_PER_MSEC))                                          \
        ASSERT_LT(sim_world_now((f)->world), until)

enum place { IN_SEGMENT, IN_PACK, _PLACE_MAX };

static struct shard *shard_of(const struct sim_server *s) {
        return s && s->broker ? broker_find_shard(s->broker, SHARD_FIRST) : NULL;
}

static struct sim_server *leader_of(struct cluster_fixture *f) {
        return cluster_fixture_leader(f, SHARD_FIRST);
}

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        RUN_UNTIL(f, USEC_PER_MINUTE, cluster_fixture_leader(f, shard));
        f->address = (struct address){ .host = cluster_fixture_leader(f, shard)->name,
                                       .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

static struct broker_reply *call(struct cluster_fixture *f, uint16_t type, const void *message) {
        struct broker_client c;
        struct broker_reply *r;

        connect_to(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        broker_client_end(&c);
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return r;
}

static void set_replicas(struct cluster_fixture *f, uint32_t n) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;

        m.shard = SHARD_FIRST;
        m.replicas = n;
        broker_reply_free(call(f, FRAME_SHARD_CHANGE, &m));
}

static void remove_node(struct cluster_fixture *f, struct sim_server *s) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        ASSERT_NOT_NULL(s);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        m.node_id = s->number;
        s->may_be_removed = true;
        broker_reply_free(call(f, FRAME_NODE_CHANGE, &m));
        RUN_UNTIL(f, 2 * USEC_PER_MINUTE, s->is_removed);
}

static bool has_members(struct cluster_fixture *f, unsigned n) {
        const struct shard *s = shard_of(leader_of(f));

        return s && raft_committed_membership(s->raft)->n == n &&
               !membership_is_joint(raft_committed_membership(s->raft));
}

static struct sim_server *find_follower(struct cluster_fixture *f) {
        REPLICA_FOREACH(f, s)
                if (s != leader_of(f))
                        return s;
        return NULL;
}

static bool has_problem(struct cluster_fixture *f, enum problem_id id) {
        _cleanup_(problem_list_done) struct problem_list l = {};

        REPLICA_FOREACH(f, s)
                broker_problems(s->broker, &l);
        return problem_list_count(&l, id) > 0;
}

/* The final response to a command that waits for the topic. */
static void assert_defect(struct cluster_fixture *f, const char *text) {
        Drmq__Proto__ReplicasRequest q = DRMQ__PROTO__REPLICAS_REQUEST__INIT;
        _cleanup_(message_freep) Drmq__Proto__ReplicasResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        char *name = (char *) "t";

        cluster_fixture_run(f, 6 * USEC_PER_SEC); /* the balancer polls */
        q.topic = &name;
        q.n_topic = 1;
        r = call(f, FRAME_REPLICAS, &q);
        ASSERT_OK(message_unpack(
                &drmq__proto__replicas_response__descriptor, r->frame.header, (void **) &m));
        if (text)
                ASSERT_NOT_NULL(strstr(m->topic[0]->problem, text));
        else
                ASSERT_STREQ(m->topic[0]->problem, "");
}

/* The scrubber is off and slow, so only the verification can find corruption in time. Returns the partition. */
static uint64_t fill(struct cluster_fixture *f, enum place place) {
        struct broker_client c;
        uint64_t id;

        connect_to(f, SHARD_FIRST, &c);
        broker_client_end(&c);
        for (struct sim_server *s = f->servers; s < f->servers + f->n_servers; s++) {
                s->config.segment_bytes = SEGMENT_BYTES_MIN;
                s->config.scrub_interval_usec = 0;
                s->config.scrub_bytes_per_second = 100;
                s->may_find_damage = true;
                sim_server_end(s, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(f, 5 * USEC_PER_SEC);
        if (f->n_servers > 3)
                set_replicas(f, 3);
        cluster_fixture_run(f, 30 * USEC_PER_SEC);
        connect_to(f, SHARD_METADATA, &c);
        id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        cluster_fixture_run(f, USEC_PER_SEC);

        connect_to(f, SHARD_FIRST, &c);
        for (unsigned i = 0; i < N_MESSAGES; i++)
                broker_client_produce(&c, id, 1, VALUE_BYTES);
        broker_client_end(&c);
        cleaner_log_entry(shard_of(leader_of(f))->cleaner);
        cluster_fixture_run(f, USEC_PER_SEC);
        REPLICA_FOREACH(f, s)
                if (place == IN_PACK) {
                        cleaner_flush(shard_of(s)->cleaner);
                        cluster_fixture_run(f, 10 * USEC_PER_SEC);
                }
        return id;
}

static uint64_t begin(struct cluster_fixture *f, unsigned n_nodes, enum place place) {
        cluster_fixture_init_many(f, 1, n_nodes);
        return fill(f, place);
}

/* Flips a bit in the middle of a message. */
static void flip(struct sim_server *s, enum place place, unsigned message) {
        const struct store *store = shard_log_store(shard_of(s)->log);
        struct shard_log_segment g;

        shard_log_segment(shard_of(s)->log, 0, &g);
        ASSERT_EQ(store->n_packs > 0, place == IN_PACK);
        ASSERT_OK(sim_disk_flip_bit(
                s->disk,
                place == IN_PACK ? store->packs[0]->data_path ?: store->packs[0]->path : g.path,
                (uint64_t) message * VALUE_BYTES + 3 * VALUE_BYTES / 4,
                3));
}

static void assert_readable(struct cluster_fixture *f, uint64_t id, uint64_t from) {
        struct broker_client c;

        connect_to(f, SHARD_FIRST, &c);
        ASSERT_EQ(broker_client_read(&c, id, from), N_MESSAGES - from);
        broker_client_end(&c);
}

/* Scrubs every replica. */
static void assert_intact(struct cluster_fixture *f, uint64_t id) {
        REPLICA_FOREACH(f, s) {
                struct scrubber *x = s->broker->scrubber;
                const uint64_t n_found = scrubber_stats(x).n_found;

                s->config.scrub_bytes_per_second = 0;
                scrubber_set_config(x, &s->config);
                scrubber_request(x);
                RUN_UNTIL(f, USEC_PER_MINUTE, !scrubber_is_busy(x));
                ASSERT_EQ(scrubber_stats(x).n_found, n_found);
                ASSERT_FALSE(scrubber_has_corruption(x));
        }
        assert_readable(f, id, 0);
}

TEST(the_last_replica_is_repaired_before_the_others_go, .timeout_sec = 60) {
        for (enum place place = 0; place < _PLACE_MAX; place++) {
                struct cluster_fixture f;
                const uint64_t id = begin(&f, 3, place);

                REPLICA_FOREACH(&f, s)
                        flip(s, place, s->number);
                set_replicas(&f, 1);
                RUN_UNTIL(&f, 5 * USEC_PER_SEC, has_members(&f, 1));
                assert_defect(&f, NULL);
                assert_intact(&f, id);
                cluster_fixture_done(&f);
        }
}

TEST(replacing_both_followers_does_not_spread_the_corruption_of_the_leader, .timeout_sec = 60) {
        for (enum place place = 0; place < _PLACE_MAX; place++) {
                struct sim_server *followers[2];
                struct cluster_fixture f;
                const uint64_t id = begin(&f, 5, place);
                unsigned n = 0;

                ASSERT_TRUE(has_members(&f, 3));
                flip(leader_of(&f), place, 1);
                REPLICA_FOREACH(&f, s)
                        if (s != leader_of(&f))
                                followers[n++] = s;
                while (n > 0)
                        remove_node(&f, followers[--n]);
                assert_intact(&f, id);
                cluster_fixture_done(&f);
        }
}

TEST(corruption_on_every_replica_is_reported_and_does_not_block, .timeout_sec = 60) {
        for (unsigned i = 0; i < 2 * _PLACE_MAX; i++) {
                const enum place place = i % _PLACE_MAX;
                const bool lowers = i < _PLACE_MAX;
                struct cluster_fixture f;
                const uint64_t id = begin(&f, 4, place);

                REPLICA_FOREACH(&f, s)
                        flip(s, place, 1);
                if (lowers)
                        set_replicas(&f, 1);
                else
                        remove_node(&f, find_follower(&f));
                RUN_UNTIL(&f, 2 * USEC_PER_MINUTE, has_members(&f, lowers ? 1 : 3));
                assert_defect(&f, "has corrupt data");
                ASSERT_TRUE(has_problem(&f, PROBLEM_DATA_CORRUPT));
                assert_readable(&f, id, 2);
                cluster_fixture_done(&f);
        }
}

TEST(a_single_replica_with_a_corrupt_log_can_move, .timeout_sec = 60) {
        struct cluster_fixture f;
        const uint64_t id = begin(&f, 3, IN_SEGMENT);

        set_replicas(&f, 1);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        flip(leader_of(&f), IN_SEGMENT, 1);
        remove_node(&f, leader_of(&f));
        assert_defect(&f, "has corrupt data");
        assert_readable(&f, id, 2);
        cluster_fixture_done(&f);
}

TEST(a_dead_node_is_reported_and_does_not_block, .timeout_sec = 60) {
        for (unsigned is_corrupt = 0; is_corrupt < 2; is_corrupt++) {
                struct cluster_fixture f;

                begin(&f, 4, IN_PACK);
                set_replicas(&f, 4);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_TRUE(has_members(&f, 4));
                sim_server_end(find_follower(&f), /* power_cut= */ true, DOWN_USEC);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                REPLICA_FOREACH(&f, s)
                        if (is_corrupt)
                                flip(s, IN_PACK, 1);
                remove_node(&f, find_follower(&f));
                assert_defect(&f, is_corrupt ? "has corrupt data" : "could not be verified");
                cluster_fixture_done(&f);
        }
}

/* The replica has no room for a repaired copy of its pack. */
static void prevent_repair(struct sim_server *s) {
        flip(s, IN_PACK, s->number);
        for (unsigned i = 1; i <= 30; i++)
                sim_disk_fail(s->disk, SIM_DISK_WRITE, ".pack", i, ENOSPC);
}

TEST(a_replica_that_cannot_be_repaired_keeps_the_others, .timeout_sec = 60) {
        struct cluster_fixture f;
        const uint64_t id = begin(&f, 3, IN_PACK);

        REPLICA_FOREACH(&f, s)
                prevent_repair(s);
        set_replicas(&f, 1);
        RUN_UNTIL(&f, 15 * USEC_PER_SEC, has_problem(&f, PROBLEM_MOVE_VERIFYING));
        RUN_UNTIL(&f, 2 * DEPARTURE_STALLED_USEC, has_problem(&f, PROBLEM_MOVE_BLOCKED));
        ASSERT_TRUE(has_members(&f, 3));

        REPLICA_FOREACH(&f, s)
                sim_disk_fail_clear(s->disk);
        RUN_UNTIL(&f, 10 * USEC_PER_SEC, has_members(&f, 1));
        ASSERT_FALSE(has_problem(&f, PROBLEM_MOVE_BLOCKED));
        assert_defect(&f, NULL);
        assert_intact(&f, id);
        cluster_fixture_done(&f);
}

TEST(an_intact_majority_does_not_wait_for_a_stalled_replica_for_ever, .timeout_sec = 60) {
        struct sim_server *departing = NULL;
        struct cluster_fixture f;

        begin(&f, 4, IN_PACK);
        prevent_repair(find_follower(&f));
        REPLICA_FOREACH(&f, s)
                if (s != leader_of(&f))
                        departing = s;
        remove_node(&f, departing);
        assert_defect(&f, "could not be verified");
        cluster_fixture_done(&f);
}

TEST(a_small_shard_is_verified_at_once, .timeout_sec = 60) {
        struct cluster_fixture f;

        begin(&f, 3, IN_PACK);
        set_replicas(&f, 2);
        RUN_UNTIL(&f, 200 * USEC_PER_MSEC, has_members(&f, 2));
        cluster_fixture_done(&f);
}
