/* SPDX-License-Identifier: Apache-2.0 */

/* What the nodes of a cluster report in /health and in the journal when something goes wrong. */

#include "drmqd/core/report/health.h"

#include <stdio.h>

#include "base/logging.h"
#include "base/messages.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define N_SHARDS 2u

/* By node, from 1 on. */
static struct journal {
        unsigned n_lost, n_restored, n_errors;
        char lost[256], error[256]; /* the last of each */
} journals[CLUSTER_FIXTURE_NODES + 1];

static void on_log(void *userdata, const struct log_record *record) {
        struct journal *j = userdata;
        const char *id = record->message_id ?: "";

        if (streq(id, DRMQ_MESSAGE_QUORUM_LOST)) {
                ASSERT_EQ(record->level, LOG_WARNING);
                (void) snprintf(j->lost, sizeof(j->lost), "%s", record->text);
                j->n_lost++;
        } else if (streq(id, DRMQ_MESSAGE_QUORUM_RESTORED)) {
                ASSERT_EQ(record->level, LOG_NOTICE);
                j->n_restored++;
        } else if (record->level <= LOG_ERR) {
                (void) snprintf(j->error, sizeof(j->error), "%s", record->text);
                j->n_errors++;
        }
}

static void begin(struct cluster_fixture *f, uint64_t seed) {
        cluster_fixture_init(f, seed);
        for (unsigned i = 0; i < f->n_servers; i++) {
                journals[i + 1] = (struct journal){};
                f->servers[i].tracer =
                        (struct tracer){ .emit = on_log, .userdata = journals + i + 1 };
        }
        cluster_fixture_run(f, 20 * USEC_PER_SEC);
}

static struct sim_server *next(struct cluster_fixture *f, const struct sim_server *s) {
        return f->servers + s->number % f->n_servers;
}

static void assert_health(const struct sim_server *s, bool is_200, const char *text) {
        char body[256];

        ASSERT_EQ(broker_health(s->broker, body, sizeof(body)), is_200);
        ASSERT_STREQ(body, text);
}

/* Returns whether the wiped node has taken the place of its old incarnation in every shard. */
static bool votes_everywhere(struct cluster_fixture *f, const struct sim_server *wiped) {
        for (uint64_t i = 0; i < N_SHARDS; i++) {
                const struct shard *s = broker_find_shard(cluster_fixture_leader(f, i)->broker, i);
                const struct raft_member *m =
                        wiped->broker ? membership_find(raft_committed_membership(s->raft),
                                                        wiped->number,
                                                        wiped->broker->shard_config.incarnation)
                                      : NULL;

                if (!m || !(m->flags & RAFT_VOTER))
                        return false;
        }
        return true;
}

TEST(no_node_says_ok_until_a_wiped_node_votes_again) {
        for (uint64_t seed = 1; seed <= 3; seed++) {
                struct cluster_fixture f;
                struct sim_server *wiped;
                unsigned n_lacking = 0;

                begin(&f, seed);
                wiped = f.servers;
                while (wiped == cluster_fixture_leader(&f, 0) ||
                       wiped == cluster_fixture_leader(&f, 1))
                        wiped++;
                sim_server_wipe(wiped, 100 * USEC_PER_MSEC);
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);

                for (unsigned step = 0; !votes_everywhere(&f, wiped); step++) {
                        ASSERT_LT(step, 20000);
                        for (struct sim_server *s = f.servers; s < f.servers + f.n_servers; s++) {
                                char body[256] = "";
                                const bool is_200 =
                                        s->broker && broker_health(s->broker, body, sizeof(body));

                                ASSERT_FALSE(streq(body, "ok"));
                                ASSERT_TRUE(is_200 || s == wiped);
                                n_lacking += strstr(body, "has 2 of 3 voters") != NULL;
                        }
                        cluster_fixture_run(&f, USEC_PER_MSEC);
                }
                ASSERT_GT(n_lacking, 0);

                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                for (unsigned i = 0; i < f.n_servers; i++) {
                        assert_health(f.servers + i, /* is_200= */ true, "ok");
                        ASSERT_EQ(journals[i + 1].n_lost, 0);
                }
                cluster_fixture_done(&f);
        }
}

TEST(loss_and_recovery_of_quorum_are_logged_once_on_leaders_and_followers) {
        for (unsigned number = 1; number <= CLUSTER_FIXTURE_NODES; number++) {
                const struct journal *j = journals + number;
                struct sim_server *left, *first, *second;
                struct cluster_fixture f;
                char text[256];

                begin(&f, 1);
                left = f.servers + number - 1;
                first = f.servers + (number == 1 ? 1 : 0);
                second = f.servers + (number == 3 ? 1 : 2);

                sim_server_end(first, /* power_cut= */ false, 80 * USEC_PER_SEC);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                (void) snprintf(text, sizeof(text), "ok, but node %u is down", first->number);
                assert_health(left, /* is_200= */ true, text);
                ASSERT_EQ(j->n_lost, 0);

                sim_server_end(second, /* power_cut= */ true, 60 * USEC_PER_SEC);
                cluster_fixture_run(&f, 6 * USEC_PER_SEC);
                ASSERT_EQ(j->n_lost, N_SHARDS);
                cluster_fixture_run(&f, 50 * USEC_PER_SEC);
                (void) snprintf(
                        text,
                        sizeof(text),
                        "shard 0 has no leader, shard 1 has no leader, node %u is down, node %u is down",
                        first->number,
                        second->number);
                assert_health(left, /* is_200= */ false, text);
                ASSERT_EQ(j->n_lost, N_SHARDS);
                ASSERT_EQ(j->n_restored, 0);
                ASSERT_NOT_NULL(strstr(
                        j->lost, "has no quorum, so writes wait or time out: no leader for 3s"));

                cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                assert_health(left, /* is_200= */ true, "ok");
                ASSERT_EQ(j->n_lost, N_SHARDS);
                ASSERT_EQ(j->n_restored, N_SHARDS);
                cluster_fixture_done(&f);
        }
}

TEST(elections_and_rolling_restarts_log_no_loss_of_quorum) {
        for (uint64_t seed = 1; seed <= 5; seed++) {
                struct cluster_fixture f;

                begin(&f, seed);
                for (struct sim_server *s = f.servers; s < f.servers + f.n_servers; s++) {
                        sim_server_stop(s);
                        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                        if (!s->broker)
                                sim_server_start(s);
                        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
                }
                sim_server_end(
                        cluster_fixture_leader(&f, 1), /* power_cut= */ true, 10 * USEC_PER_SEC);
                cluster_fixture_run(&f, 30 * USEC_PER_SEC);

                for (unsigned i = 0; i < f.n_servers; i++) {
                        ASSERT_GE(f.servers[i].n_starts, 2);
                        assert_health(f.servers + i, /* is_200= */ true, "ok");
                        ASSERT_EQ(journals[i + 1].n_lost + journals[i + 1].n_restored, 0);
                }
                cluster_fixture_done(&f);
        }
}

TEST(a_node_that_cannot_create_a_shard_logs_why_it_stops) {
        const Drmq__Proto__ShardAddRequest add = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server *leader, *failing;
        struct cluster_fixture f;
        struct broker_client c;

        begin(&f, 1);
        leader = cluster_fixture_leader(&f, SHARD_METADATA);
        failing = next(&f, leader);
        failing->had_disk_faults = true;
        sim_disk_fail(failing->disk, SIM_DISK_MKDIR, /* path_part= */ NULL, 1, EIO);

        f.address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        (void) broker_client_send(&c, FRAME_SHARD_ADD, &add, NULL, 0, NULL, 0);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        broker_client_end(&c);

        ASSERT_EQ(journals[failing->number].n_errors, 1);
        ASSERT_STREQ(journals[failing->number].error,
                     "The node failed and is stopping: cannot create shard 2: Input/output error");
        cluster_fixture_done(&f);
}
