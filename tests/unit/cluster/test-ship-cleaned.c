/* SPDX-License-Identifier: Apache-2.0 */

/* Catching up from a leader whose cleaner has moved every committed entry out of the log. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MESSAGES 20u
#define PURGED 5u
#define DOWN_USEC (3600 * USEC_PER_SEC)

static void connect_to_leader(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        const struct sim_server *leader = cluster_fixture_leader(f, shard);

        ASSERT_NOT_NULL(leader);
        f->address = (struct address){ .host = (char *) leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

static void purge(struct broker_client *c, uint64_t id, uint64_t offset) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &id;
        q.offset = &offset;
        r = broker_client_wait(c, broker_client_send(c, FRAME_PURGE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

/* The new leader cannot commit an entry until the only other replica has caught up. */
TEST(a_leader_without_committed_entries_sends_its_checkpoint_and_store) {
        struct sim_server *leader, *behind, *survivor;
        struct cluster_fixture f;
        struct broker_client c;
        const struct shard *s;
        uint64_t id;

        cluster_fixture_init(&f, 1);
        for (unsigned i = 0; i < f.n_servers; i++) {
                f.servers[i].config.clean_within_usec = 4 * USEC_PER_SEC;
                sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        connect_to_leader(&f, SHARD_METADATA, &c);
        id = broker_client_topic(&c, "topic", 1);
        broker_client_end(&c);

        connect_to_leader(&f, SHARD_FIRST, &c);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        behind = f.servers + leader->number % f.n_servers;
        survivor = f.servers + behind->number % f.n_servers;
        sim_server_end(behind, /* power_cut= */ false, DOWN_USEC);
        for (unsigned i = 0; i < MESSAGES; i++)
                broker_client_produce(&c, id, 1, 100);
        purge(&c, id, PURGED);
        broker_client_end(&c);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        s = broker_find_shard(survivor->broker, SHARD_FIRST);
        cleaner_flush(s->cleaner);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_GT(shard_log_first_index(s->log), s->state->index);

        sim_server_end(leader, /* power_cut= */ false, DOWN_USEC);
        sim_server_start(behind);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));

        sim_server_end(behind, /* power_cut= */ true, USEC_PER_MSEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        f.address = (struct address){ .host = behind->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        ASSERT_EQ(broker_client_read(&c, id, PURGED), MESSAGES - PURGED);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

static void set_retention(struct cluster_fixture *f, uint64_t retention_ms) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_client c;

        setting.tag = POLICY_RETENTION_MS;
        setting.value = retention_ms;
        q.name = (char *) "topic";
        q.n_setting = 1;
        q.setting = &settings;
        connect_to_leader(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_TOPIC_ALTER, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_client_end(&c);
}

TEST(deleted_messages_are_kept_for_a_lagging_member_only_for_a_day_or_until_a_request,
     .timeout_sec = 60) {
        const usec_t day_usec = 144 * USEC_PER_SEC;

        for (unsigned is_requested = 0; is_requested <= 1; is_requested++) {
                struct cleaner_status status;
                struct sim_server *leader;
                struct cluster_fixture f;
                struct broker_client c;
                const struct shard *s;
                uint64_t id, index;

                cluster_fixture_init(&f, 1);
                for (unsigned i = 0; i < f.n_servers; i++) {
                        f.servers[i].config.clean_within_usec = USEC_PER_SEC;
                        f.servers[i].config.log_lag_bytes = CLEAN_LAG_BYTES_DEFAULT;
                        sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
                }
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                connect_to_leader(&f, SHARD_METADATA, &c);
                id = broker_client_topic(&c, "topic", 1);
                broker_client_end(&c);
                set_retention(&f, 1000);

                connect_to_leader(&f, SHARD_FIRST, &c);
                leader = cluster_fixture_leader(&f, SHARD_FIRST);
                s = broker_find_shard(leader->broker, SHARD_FIRST);
                sim_server_end(f.servers + leader->number % f.n_servers,
                               /* power_cut= */ false,
                               DOWN_USEC);
                broker_client_produce(&c, id, 1, 100);
                index = s->state->index;
                broker_client_end(&c);
                do {
                        cluster_fixture_run(&f, USEC_PER_SEC);
                        cleaner_status(s->cleaner, &status);
                } while (status.deleted_age_ms < 10000);
                ASSERT_LE(shard_log_first_index(s->log), index);

                if (is_requested)
                        cleaner_request(s->cleaner);
                cluster_fixture_run(&f,
                                    is_requested ? 3 * USEC_PER_SEC : day_usec - 12 * USEC_PER_SEC);
                cleaner_status(s->cleaner, &status);
                ASSERT_TRUE(shard_is_leader(s));
                ASSERT_GT(shard_log_first_index(s->log), index);
                ASSERT_EQ(shard_log_store(s->log)->n_packs, 0);
                ASSERT_EQ(status.deleted_age_ms, 0);
                cluster_fixture_done(&f);
        }
}
