/* SPDX-License-Identifier: Apache-2.0 */

/* What a node that leads a shard does where another one leads shard 0: of topics it hears later. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

struct fixture {
        struct cluster_fixture cluster;
        struct sim_server *first;    /* leads shard 0 */
        struct sim_server *second;   /* leads the one of messages */
        struct address address;      /* of the second */
        struct broker_fixture wire;  /* to it */
        struct broker_client topics; /* at the first */
        struct broker_client c;      /* at the second */
};

/* Seeds for which two nodes lead. */
static bool begin(struct fixture *f, uint64_t seed) {
        *f = (struct fixture){};
        cluster_fixture_init(&f->cluster, seed);
        cluster_fixture_run(&f->cluster, 20 * USEC_PER_SEC);
        f->first = cluster_fixture_leader(&f->cluster, SHARD_METADATA);
        f->second = cluster_fixture_leader(&f->cluster, SHARD_FIRST);
        if (!f->first || !f->second || f->first == f->second) {
                cluster_fixture_done(&f->cluster);
                return false;
        }

        f->cluster.address = (struct address){ .host = f->first->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&f->topics, &f->cluster.wire);
        f->address = (struct address){ .host = f->second->name, .port = SIM_SERVER_PORT };
        f->wire.world = f->cluster.world;
        f->wire.address = &f->address;
        broker_client_connect(&f->c, &f->wire);
        return true;
}

static void done(struct fixture *f) {
        broker_client_end(&f->topics);
        broker_client_end(&f->c);
        cluster_fixture_done(&f->cluster);
}

#define N_BATCHES 20u

/* The first ones arrive before the node has heard of the topic. */
TEST(what_one_connection_sends_to_a_new_topic_keeps_its_order) {
        struct fixture f;
        unsigned n = 0;

        for (uint64_t seed = 1; n < 5; seed++) {
                uint64_t id, sent[N_BATCHES];

                ASSERT_LT(seed, 50);
                if (!begin(&f, seed))
                        continue;
                n++;
                id = broker_client_topic(&f.topics, "new", 1);
                for (unsigned i = 0; i < N_BATCHES; i++) {
                        sent[i] = broker_client_send_produce(
                                &f.c,
                                &(struct broker_produce){ id,
                                                          broker_batch(77, 0, (int32_t) i, 1, 8) },
                                1,
                                /* atomic= */ false);
                        cluster_fixture_run(&f.cluster, 100);
                }
                for (unsigned i = 0; i < N_BATCHES; i++) {
                        _cleanup_(broker_reply_freep) struct broker_reply *r =
                                broker_client_wait(&f.c, sent[i]);

                        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                        ASSERT_EQ(le32_get(broker_reply_result(r, 0)->error), DRMQ_ERROR_NONE);
                        ASSERT_EQ(le64_get(broker_reply_result(r, 0)->base_offset), i);
                }
                done(&f);
        }
}

static enum drmq_error describe(struct broker_client *c, uint64_t id) {
        Drmq__Proto__PartitionRequest q = DRMQ__PROTO__PARTITION_REQUEST__INIT;
        _cleanup_(message_freep) Drmq__Proto__PartitionResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.partition_id = &id;
        q.n_partition_id = 1;
        r = broker_client_wait(c, broker_client_send(c, FRAME_PARTITION, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_PARTITION);
        return m->partition[0]->error ? (enum drmq_error) m->partition[0]->error->code
                                      : DRMQ_ERROR_NONE;
}

static enum drmq_error look_for_beginning(struct broker_client *c, uint64_t id) {
        enum drmq_error error = DRMQ_ERROR_NONE;

        (void) broker_client_offset(c, id, DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING, 0, &error);
        return error;
}

static enum drmq_error fetch(struct broker_client *c, uint64_t id) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(c, broker_client_send_fetch(c, id, 0, 0, 0));
        _cleanup_(message_freep) Drmq__Proto__FetchResponse *m =
                broker_reply_message(r, FRAME_FETCH);

        return m->partition[0]->error ? (enum drmq_error) m->partition[0]->error->code
                                      : DRMQ_ERROR_NONE;
}

/* Whoever leads it is asked then. */
static enum drmq_error ask_why(struct broker_client *c, uint64_t id) {
        Drmq__Proto__GroupWhyRequest q = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        enum drmq_error error;

        q.group = (char *) "group";
        q.partition_id = id;
        r = broker_client_wait(c, broker_client_send(c, FRAME_GROUP_WHY, &q, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        return error == DRMQ_ERROR_NOT_LEADER || error == DRMQ_ERROR_UNKNOWN_GROUP ? DRMQ_ERROR_NONE
                                                                                   : error;
}

/* As drmqctl topics describe does, behind topics create. */
TEST(what_is_asked_of_a_new_topic_waits_until_it_is_known) {
        static enum drmq_error (*const looks[])(struct broker_client *, uint64_t) = {
                describe,
                look_for_beginning,
                fetch,
                ask_why,
        };
        struct fixture f;
        unsigned n = 0;

        for (uint64_t seed = 1; n < 5; seed++) {
                ASSERT_LT(seed, 50);
                if (!begin(&f, seed))
                        continue;
                n++;
                for (unsigned i = 0; i < ELEMENTSOF(looks); i++) {
                        const char name[] = { (char) ('a' + i), 0 };

                        ASSERT_EQ(looks[i](&f.c, broker_client_topic(&f.topics, name, 1)),
                                  DRMQ_ERROR_NONE);
                }
                done(&f);
        }
}

static void cut(struct fixture *f, bool is_cut) {
        const uint64_t a = f->first->number, b = f->second->number;

        for (unsigned i = 0; i < 2; i++)
                if (is_cut)
                        sim_net_cut(sim_world_net(f->cluster.world), i ? a : b, i ? b : a, true);
                else
                        sim_net_heal(sim_world_net(f->cluster.world), i ? a : b, i ? b : a);
}

static enum drmq_error take(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return broker_reply_error(r) != DRMQ_ERROR_NONE
                       ? broker_reply_error(r)
                       : (enum drmq_error) le32_get(broker_reply_result(r, 0)->error);
}

/* Nobody can say whether there is that topic; a moment later somebody can. */
TEST(what_was_sent_behind_a_refused_one_is_not_taken_in_front_of_it) {
        struct fixture f;
        unsigned n_refused = 0;
        uint64_t seed = 1;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        for (usec_t usec = 0; usec <= 2 * USEC_PER_SEC; usec += 50 * USEC_PER_MSEC) {
                enum drmq_error errors[2];
                uint64_t id, sent[2];
                char name[16];

                (void) snprintf(name, sizeof(name), "new%lu", usec);
                cut(&f, true);
                id = broker_client_topic(&f.topics, name, 1);
                for (int32_t i = 0; i < 2; i++)
                        sent[i] = broker_client_send_produce(
                                &f.c,
                                &(struct broker_produce){ id, broker_batch(77, 0, i, 1, 8) },
                                1,
                                /* atomic= */ false);
                cluster_fixture_run(&f.cluster, usec);
                cut(&f, false);
                for (unsigned i = 0; i < 2; i++)
                        errors[i] = take(&f.c, sent[i]);
                n_refused += errors[0] != DRMQ_ERROR_NONE;
                if (errors[0] != DRMQ_ERROR_NONE)
                        ASSERT_NE(errors[1], DRMQ_ERROR_NONE);
                cluster_fixture_run(&f.cluster, 5 * USEC_PER_SEC);
        }
        ASSERT_GT(n_refused, 0);
        done(&f);
}

/* The answer is lost, many others write, and another node leads when the client sends it again. */
TEST(what_is_sent_again_is_not_doubled_where_its_producer_was_forgotten) {
        struct sim_server *leader;
        struct broker_client c;
        struct fixture f;
        uint64_t id, seed = 1;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        id = broker_client_topic(&f.topics, "topic", 1);
        for (unsigned i = 0; i < f.cluster.n_servers; i++)
                broker_find_shard(f.cluster.servers[i].broker, SHARD_FIRST)
                        ->state->n_producers_max = 5;
        for (int32_t i = 0; i < 2; i++)
                ASSERT_EQ(broker_client_try(&f.c, id, broker_batch(77, 0, i, 1, 8), NULL),
                          DRMQ_ERROR_NONE);
        for (int64_t i = 0; i < 5; i++)
                ASSERT_EQ(broker_client_try(&f.c, id, broker_batch(100 + i, 0, 0, 1, 8), NULL),
                          DRMQ_ERROR_NONE);

        ASSERT_OK(shard_transfer(broker_find_shard(f.second->broker, SHARD_FIRST), 0));
        cluster_fixture_run(&f.cluster, 5 * USEC_PER_SEC);
        leader = cluster_fixture_leader(&f.cluster, SHARD_FIRST);
        ASSERT_NOT_NULL(leader);
        ASSERT_TRUE(leader != f.second);
        f.address.host = leader->name;
        broker_client_connect(&c, &f.wire);
        ASSERT_EQ(broker_client_try(&c, id, broker_batch(77, 0, 1, 1, 8), NULL),
                  DRMQ_ERROR_OUT_OF_SEQUENCE);
        ASSERT_EQ(broker_client_read(&c, id, 0), 7);
        /* What is surely not there goes in another epoch. */
        ASSERT_EQ(broker_client_try(&c, id, broker_batch(77, 1, 0, 1, 8), NULL), DRMQ_ERROR_NONE);
        broker_client_end(&c);
        done(&f);
}

/* It hears of both at once: there are as many partitions as before. */
TEST(messages_of_a_deleted_topic_go_also_where_another_one_is_made_at_once) {
        struct fixture f;
        unsigned n = 0;

        for (uint64_t seed = 1; n < 3; seed++) {
                const struct shard *s;
                uint64_t id;

                ASSERT_LT(seed, 50);
                if (!begin(&f, seed))
                        continue;
                n++;
                s = broker_find_shard(f.second->broker, SHARD_FIRST);
                id = broker_client_topic(&f.topics, "old", 1);
                (void) broker_client_produce(&f.c, id, 3, 10);
                ASSERT_NOT_NULL(state_partition(s->state, id));

                cut(&f, true);
                ASSERT_EQ(broker_client_delete(&f.topics, "old"), DRMQ_ERROR_NONE);
                (void) broker_client_topic(&f.topics, "new", 1);
                cluster_fixture_run(&f.cluster, 5 * USEC_PER_SEC);
                cut(&f, false);
                cluster_fixture_run(&f.cluster, 10 * USEC_PER_SEC);
                ASSERT_TRUE(shard_is_writable(s));
                ASSERT_NULL(state_topic(broker_metadata(f.second->broker)->state, "old"));
                ASSERT_NULL(state_partition(s->state, id));
                done(&f);
        }
}

/* Who leads them next has heard of it before. */
TEST(messages_of_a_topic_that_is_deleted_while_nobody_leads_them_go_too) {
        struct sim_server *next;
        struct fixture f;
        uint64_t id, seed = 1;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        id = broker_client_topic(&f.topics, "old", 1);
        (void) broker_client_produce(&f.c, id, 3, 10);
        cluster_fixture_run(&f.cluster, 2 * USEC_PER_SEC);

        sim_server_end(f.second, /* power_cut= */ true, 600 * USEC_PER_SEC);
        ASSERT_EQ(broker_client_delete(&f.topics, "old"), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f.cluster, 100 * USEC_PER_MSEC);
        ASSERT_NULL(cluster_fixture_leader(&f.cluster, SHARD_FIRST));
        cluster_fixture_run(&f.cluster, 20 * USEC_PER_SEC);
        next = cluster_fixture_leader(&f.cluster, SHARD_FIRST);
        ASSERT_NOT_NULL(next);
        ASSERT_NULL(state_partition(broker_find_shard(next->broker, SHARD_FIRST)->state, id));
        done(&f);
}

static enum drmq_error snapshot(struct broker_client *c, const char *name) {
        Drmq__Proto__SnapshotCreateRequest q = DRMQ__PROTO__SNAPSHOT_CREATE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.name = (char *) name;
        r = broker_client_wait(c,
                               broker_client_send(c, FRAME_SNAPSHOT_CREATE, &q, NULL, 0, NULL, 0));
        return broker_reply_error(r);
}

/* It would be taken for a backup of everything. */
TEST(who_has_not_all_that_was_acknowledged_makes_no_snapshot) {
        const struct sim_server *behind;
        struct broker_client at_behind;
        struct fixture f;
        uint64_t id, seed = 1;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        id = broker_client_topic(&f.topics, "t", 1);
        cluster_fixture_run(&f.cluster, 2 * USEC_PER_SEC);
        behind = f.cluster.servers + (6 - f.first->number - f.second->number) - 1;
        for (unsigned i = 1; i <= 3; i++)
                if (i != behind->number) {
                        sim_net_cut(sim_world_net(f.cluster.world), i, behind->number, true);
                        sim_net_cut(sim_world_net(f.cluster.world), behind->number, i, true);
                }
        (void) broker_client_produce(&f.c, id, 3, 10);

        f.cluster.address =
                (struct address){ .host = (char *) behind->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&at_behind, &f.cluster.wire);
        ASSERT_EQ(snapshot(&at_behind, "less"), DRMQ_ERROR_BUSY);
        for (unsigned i = 1; i <= 3; i++)
                if (i != behind->number) {
                        sim_net_heal(sim_world_net(f.cluster.world), i, behind->number);
                        sim_net_heal(sim_world_net(f.cluster.world), behind->number, i);
                }
        cluster_fixture_run(&f.cluster, 10 * USEC_PER_SEC);
        ASSERT_EQ(snapshot(&at_behind, "all"), DRMQ_ERROR_NONE);
        broker_client_end(&at_behind);
        done(&f);
}

enum cut_short {
        CUT_BY_CLIENT, /* it hangs up */
        CUT_BY_LEADER, /* it dies, and another one leads */
        CUT_BY_NODE,   /* the one that makes it stops in good order */
        CUT_BY_SHARD,  /* which goes to other nodes */
        _CUT_MAX,
};

/* Whatever was waited for then: nothing is left that the next one would wait for. */
TEST(a_snapshot_that_is_cut_short_is_in_no_others_way, .timeout_sec = 60) {
        static const usec_t delays[] = { 0, 300, 1000, 3000, 10000 };

        for (unsigned k = 0; k < _CUT_MAX * ELEMENTSOF(delays); k++) {
                Drmq__Proto__SnapshotCreateRequest q = DRMQ__PROTO__SNAPSHOT_CREATE_REQUEST__INIT;
                const enum cut_short how = k % _CUT_MAX;
                struct sim_server *maker;
                struct broker_client c;
                struct fixture f;
                uint64_t seed = 1;

                while (!begin(&f, seed))
                        ASSERT_LT(seed++, 50);
                maker = f.cluster.servers + (6 - f.first->number - f.second->number) - 1;
                f.cluster.address =
                        (struct address){ .host = maker->name, .port = SIM_SERVER_PORT };
                broker_client_connect(&c, &f.cluster.wire);
                q.name = (char *) "first";
                (void) broker_client_send(&c, FRAME_SNAPSHOT_CREATE, &q, NULL, 0, NULL, 0);
                cluster_fixture_run(&f.cluster, 500 + delays[k / _CUT_MAX]);
                if (how == CUT_BY_SHARD) {
                        broker_drop_shard(maker->broker,
                                          broker_find_shard(maker->broker, SHARD_FIRST));
                        broker_settle(maker->broker);
                }
                if (how == CUT_BY_LEADER)
                        sim_server_end(f.second, /* power_cut= */ true, USEC_PER_SEC);
                if (how == CUT_BY_NODE)
                        sim_server_stop(maker);
                if (how != CUT_BY_CLIENT)
                        cluster_fixture_run(&f.cluster, 10 * USEC_PER_SEC);
                broker_client_end(&c);
                cluster_fixture_run(&f.cluster, 10 * USEC_PER_SEC);
                broker_client_connect(&c, &f.cluster.wire);
                ASSERT_EQ(snapshot(&c, "second"), DRMQ_ERROR_NONE);
                broker_client_end(&c);
                done(&f);
        }
}

/* Bytes that went to another node on the CONTROL lane. */
static uint64_t sent_to(struct sim_server *from, uint64_t to) {
        struct peers *p = from->broker->peers;

        for (size_t i = 0; i < peers_n(p); i++) {
                struct peer_status st;

                peers_status(p, i, &st);
                if (st.node_id == to)
                        return st.traffic[PEER_CONTROL].sent_bytes;
        }
        return 0;
}

/* An append that takes longer on the wire than an election timeout travels once. */
TEST(a_long_append_on_a_slow_wire_travels_once) {
        struct fixture f;
        uint64_t id, before[4], seed = 1, correlation;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        id = broker_client_topic(&f.topics, "long", 1);
        cluster_fixture_run(&f.cluster, 5 * USEC_PER_SEC);
        for (unsigned i = 1; i <= 3; i++) {
                before[i] = sent_to(f.second, i);
                if (i != f.second->number)
                        sim_net_set_link(sim_world_net(f.cluster.world),
                                         f.second->number,
                                         i,
                                         /* bytes_per_sec= */ 2000000,
                                         0);
        }
        for (int32_t k = 0; k < 3; k++) {
                correlation = broker_client_send_produce(
                        &f.c,
                        &(struct broker_produce){ id, broker_batch(77, 0, k, 1, 4000000) },
                        1,
                        /* atomic= */ false);
                ASSERT_EQ(take(&f.c, correlation), DRMQ_ERROR_NONE);
        }
        cluster_fixture_run(&f.cluster, 10 * USEC_PER_SEC);
        for (unsigned i = 1; i <= 3; i++)
                if (i != f.second->number)
                        ASSERT_LT(sent_to(f.second, i) - before[i], 3 * 4000000 * 5 / 4);
        done(&f);
}

/* Of all links to others. */
static void slow_down(struct cluster_fixture *f, const struct sim_server *from, uint64_t per_sec) {
        for (unsigned i = 1; i <= f->n_servers; i++)
                if (i != from->number)
                        sim_net_set_link(sim_world_net(f->world), from->number, i, per_sec, 0);
}

#define N_SHARDS 6u

/* Two that one node leads; what the first of them has to send takes the wire more than a second. */
TEST(a_quiet_shard_does_not_wait_for_all_that_a_busy_one_has) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        uint64_t ids[N_SHARDS] = {}, busy = 0, quiet = 0, sent;
        struct broker_fixture wire = {};
        struct sim_server *leader;
        struct broker_client topics, c, late;
        struct cluster_fixture f;
        struct address address;
        usec_t begun_usec;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        leader = cluster_fixture_leader(&f, SHARD_METADATA);
        f.address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&topics, &f.wire);
        q.replicas = CLUSTER_FIXTURE_NODES;
        for (unsigned i = 1; i < N_SHARDS; i++) {
                q.token = i;
                broker_reply_free(broker_client_wait(
                        &topics,
                        broker_client_send(&topics, FRAME_SHARD_ADD, &q, NULL, 0, NULL, 0)));
                cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        }
        for (unsigned i = 0; i < N_SHARDS; i++) {
                char name[] = { 't', (char) ('0' + i), '\0' };
                const uint64_t id = broker_client_topic(&topics, name, 1);

                ids[broker_shard_number(leader->broker, id) - 1] = id;
        }
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        for (unsigned i = 0; i < N_SHARDS && !quiet; i++)
                for (unsigned k = i + 1; k < N_SHARDS && !quiet; k++) {
                        leader = cluster_fixture_leader(&f, i + 1);
                        if (leader == cluster_fixture_leader(&f, k + 1)) {
                                busy = ids[i];
                                quiet = ids[k];
                        }
                }
        ASSERT_GT(busy, 0);
        ASSERT_GT(quiet, 0);

        address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        wire.world = f.world;
        wire.address = &address;
        broker_client_connect(&c, &wire);
        broker_client_connect(&late, &wire);
        slow_down(&f, leader, /* per_sec= */ 10000000);
        for (unsigned i = 0; i < 40; i++)
                (void) broker_client_send_produce(
                        &c,
                        &(struct broker_produce){ busy, broker_batch(-1, -1, -1, 1, 400000) },
                        1,
                        /* atomic= */ false);
        for (unsigned i = 0; i < 10; i++) {
                cluster_fixture_run(&f, 30 * USEC_PER_MSEC);
                begun_usec = sim_world_now(f.world);
                sent = broker_client_send_produce(
                        &late,
                        &(struct broker_produce){ quiet, broker_batch(-1, -1, -1, 1, 8) },
                        1,
                        /* atomic= */ false);
                ASSERT_EQ(take(&late, sent), DRMQ_ERROR_NONE);
                ASSERT_LT(sim_world_now(f.world) - begun_usec, 120 * USEC_PER_MSEC);
        }
        broker_client_end(&late);
        broker_client_end(&c);
        broker_client_end(&topics);
        cluster_fixture_done(&f);
}

/* One request to join that names a partition again and again: its entry is longer than what nodes send each
 * other, and nothing behind it is ever committed. */
TEST(a_request_to_join_does_not_stop_a_shard) {
        enum { N = 65536 };
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupSettings settings = DRMQ__PROTO__GROUP_SETTINGS__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT;
        Drmq__Proto__GroupJoinPartition **partitions = calloc(N, sizeof(*partitions));
        char group[244] = "", name[129] = "";
        struct fixture f;
        uint64_t id, seed = 1;
        struct shard *s;

        while (!begin(&f, seed))
                ASSERT_LT(seed++, 50);
        id = broker_client_topic(&f.topics, "t", 1);
        cluster_fixture_run(&f.cluster, 5 * USEC_PER_SEC);
        memset(group, 'g', sizeof(group) - 1);
        memset(name, 'n', sizeof(name) - 1);
        p.partition_id = id;
        for (unsigned i = 0; i < N; i++)
                partitions[i] = &p;
        settings.lease_ms = settings.backoff_max_ms = settings.backoff_min_ms = UINT32_MAX;
        settings.tries = UINT32_MAX;
        q.settings = &settings;
        q.group = group;
        q.name = name;
        q.member = 7;
        q.window = 65536;
        q.partition = partitions;
        q.n_partition = 1;
        broker_reply_free(broker_client_wait(
                &f.c, broker_client_send(&f.c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0)));
        q.n_partition = N;
        (void) broker_client_send(&f.c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0);
        cluster_fixture_run(&f.cluster, 60 * USEC_PER_SEC);
        s = broker_find_shard(f.second->broker, SHARD_FIRST);
        (void) broker_client_send_produce(
                &f.c,
                &(struct broker_produce){ id, broker_batch(77, 0, 0, 1, 8) },
                1,
                /* atomic= */ false);
        cluster_fixture_run(&f.cluster, 60 * USEC_PER_SEC);
        ASSERT_EQ(raft_commit_index(s->raft), raft_last_index(s->raft));
        free(partitions);
        done(&f);
}

static void add_shard(struct cluster_fixture *f, uint32_t replicas) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct broker_client c;
        struct broker_reply *r;

        m.replicas = replicas;
        m.token = 1; /* else it grows with the cluster */
        f->address = (struct address){
                .host = cluster_fixture_leader(f, SHARD_METADATA)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_SHARD_ADD, &m, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

/* The shard of a new topic of one partition. */
static uint64_t shard_of_new(struct cluster_fixture *f, const char *name) {
        struct sim_server *leader = cluster_fixture_leader(f, SHARD_METADATA);
        struct broker_client c;
        uint64_t id;

        f->address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f->wire);
        id = broker_client_topic(&c, name, 1);
        broker_client_end(&c);
        return broker_shard_number(leader->broker, id);
}

TEST(new_topics_are_laid_where_somebody_can_lead_them) {
        struct cluster_fixture f;
        struct sim_server *only;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        add_shard(&f, 1);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        only = cluster_fixture_leader(&f, 2);
        ASSERT_NOT_NULL(only);
        ASSERT_EQ(shard_of_new(&f, "a"), 1);
        ASSERT_EQ(shard_of_new(&f, "b"), 2);

        sim_server_end(only, /* power_cut= */ false, 20 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(shard_of_new(&f, "c"), 1);
        ASSERT_EQ(shard_of_new(&f, "d"), 1);

        cluster_fixture_run(&f, 20 * USEC_PER_SEC); /* it is there again */
        ASSERT_EQ(shard_of_new(&f, "e"), 2);
        cluster_fixture_done(&f);
}

/* One of its two founders has gone before it has begun: it has nothing, and nobody leads it for long. */
TEST(a_shard_that_cannot_begin_is_in_no_snapshots_way) {
        struct sim_server *leader, *gone, *stays;
        const struct cluster_shard *shard;
        struct cluster_fixture f;
        struct broker_client c;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        add_shard(&f, 2);
        leader = cluster_fixture_leader(&f, SHARD_METADATA);
        shard = cluster_shard(broker_cluster(leader->broker), 2);
        ASSERT_EQ(shard->n_founders, 2);
        gone = f.servers + shard->founders[0].node_id - 1;
        stays = f.servers + shard->founders[1].node_id - 1;
        if (gone == leader) {
                gone = stays;
                stays = leader;
        }
        sim_server_end(gone, /* power_cut= */ false, 60 * USEC_PER_SEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_NOT_NULL(broker_find_shard(stays->broker, 2));
        ASSERT_FALSE(cluster_shard_is_made(cluster_shard(broker_cluster(leader->broker), 2)));

        f.address = (struct address){ .host = stays->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        ASSERT_EQ(snapshot(&c, "s"), DRMQ_ERROR_NONE);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}
