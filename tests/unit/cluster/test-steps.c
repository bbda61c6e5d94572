/* SPDX-License-Identifier: Apache-2.0 */
/* Chains and batches on a simulated cluster, with no gateway. Queue "q" is on shard 1, and "next" on shard 2. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "batch/batch.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/steps/internal.h"
#include "drmqd/core/transactions/transactions.h"
#include "state/groups/leases/stalls.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define JOB "{\"value\":\"v\"}"
#define BATCH                                                                                      \
        "\"batch\":{\"jobs\":[" JOB "," JOB "],\"then\":{\"topic\":\"next\",\"value\":\"then\"},"  \
        "\"on_failure\":{\"topic\":\"alerts\",\"value\":\"alert\"}}"

static struct cluster_fixture f;
static unsigned n_steps;

#define AWAIT(condition)                                                                           \
        for (const usec_t until = sim_world_now(f.world) + 120 * USEC_PER_SEC; !(condition);       \
             cluster_fixture_run(&f, 200))                                                         \
        ASSERT_LT(sim_world_now(f.world), until)

static struct sim_server *leader(uint64_t shard) {
        AWAIT(cluster_fixture_leader(&f, shard));
        return cluster_fixture_leader(&f, shard);
}

static const struct state *state_of(uint64_t shard) {
        return broker_find_shard(leader(shard)->broker, shard)->state;
}

static const struct topic_partition *place_of(const char *topic) {
        return state_topic(state_of(SHARD_METADATA), topic)->partitions[0];
}

static uint64_t count(const char *topic) {
        const struct topic_partition tp = *place_of(topic);
        const struct partition *p = state_partition(state_of(tp.shard), tp.id);

        return p ? p->next_offset : 0;
}

static void connect_to(uint64_t shard, struct broker_client *c) {
        f.address = (struct address){ .host = leader(shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f.wire);
}

static enum drmq_error call(struct broker_client *c,
                            uint16_t type,
                            const void *message,
                            const struct settle_row *row,
                            const void *body,
                            size_t size) {
        _cleanup_(buf_unrefp) struct buf *b = buf_new(size + 1);
        _cleanup_(slice_done) struct slice s = slice_of(b, memcpy(b->data, body, size), size);
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c, broker_client_send(c, type, message, row, row ? sizeof(*row) : 0, &s, size > 0));

        return broker_reply_error(r);
}

static enum drmq_error ask(uint64_t shard, uint16_t type, const void *message, const char *body) {
        for (unsigned n = 0;; n++) {
                struct broker_client c;
                enum drmq_error error;

                connect_to(shard, &c);
                error = call(&c, type, message, NULL, body, strlen(body));
                broker_client_end(&c);
                if (!drmq_error_is_retriable(error) || n == 100)
                        return error;
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
        }
}

static void create(const char *name) {
        Drmq__Proto__NewTopic *t =
                PROTO(NewTopic, new_topic, .name = (char *) name, .partitions = 1);

        ASSERT_EQ(ask(SHARD_METADATA,
                      FRAME_TOPIC_CREATE,
                      PROTO(TopicCreateRequest, topic_create_request, .n_topic = 1, .topic = &t),
                      ""),
                  0);
}

static void begin_with(uint64_t seed, usec_t dedup_age_usec) {
        cluster_fixture_init(&f, seed);
        for (unsigned i = 0; i < f.n_servers; i++) {
                f.servers[i].config.dedup_age_usec = dedup_age_usec;
                sim_server_end(f.servers + i, /* power_cut= */ false, /* down_usec= */ 0);
        }
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        create("q");
        ASSERT_EQ(ask(SHARD_METADATA,
                      FRAME_SHARD_ADD,
                      PROTO(ShardAddRequest, shard_add_request, .replicas = 3, .token = 1),
                      ""),
                  0);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        create("next");
        create("alerts");
        ASSERT_EQ(state_of(2)->keys.window.age_ms, dedup_age_usec / USEC_PER_MSEC);
        ASSERT_EQ(place_of("q")->shard, 1);
        ASSERT_EQ(place_of("next")->shard, 2);
}

/* Idempotency keys are forgotten at once, so that only postmarks can prevent a repetition. */
static void begin(uint64_t seed) {
        begin_with(seed, USEC_PER_MSEC);
}

static enum drmq_error try_store(const char *queue, const char *fields) {
        char *topics[] = { "q", "next", "alerts", "missing" }, key[16], text[6000];

        (void) snprintf(key, sizeof(key), "k%u", ++n_steps);
        (void) snprintf(text, sizeof(text), "{\"id\":\"%s\",%s}", key, fields);
        return ask(place_of(queue)->shard,
                   FRAME_STEP_APPEND,
                   PROTO(StepRequest,
                         step_request,
                         .n_topic = ELEMENTSOF(topics),
                         .topic = topics,
                         .partition_id = place_of(queue)->id,
                         .group = "g",
                         .key = key),
                   text);
}

static void store(const char *fields) {
        ASSERT_EQ(try_store("q", fields), 0);
}

static void store_chain(void) {
        char fields[128];

        (void) snprintf(fields,
                        sizeof(fields),
                        "\"sends\":{\"next\":[" JOB ",{\"value\":\"v\",\"dedup_id\":\"id%u\"}]}",
                        n_steps);
        store(fields);
}

static struct group *
join(struct broker_client *c, const char *group, const char *topic, uint64_t member) {
        Drmq__Proto__GroupJoinPartition *p = PROTO(
                GroupJoinPartition, group_join_partition, .partition_id = place_of(topic)->id);

        connect_to(place_of(topic)->shard, c);
        ASSERT_EQ(access_call(c,
                              FRAME_GROUP_JOIN,
                              PROTO(GroupJoinRequest,
                                    group_join_request,
                                    .group = (char *) group,
                                    .member = member,
                                    .window = 1,
                                    .n_partition = 1,
                                    .partition = &p)),
                  0);
        return groups_find(&state_of(place_of(topic)->shard)->groups, p->partition_id, group);
}

/* Acknowledges the next job of "q". */
static void acknowledge(uint16_t type, const void *message, const void *body, size_t size) {
        static uint64_t member;
        _cleanup_(broker_client_end) struct broker_client c;
        const struct group *g = join(&c, "g", "q", ++member);
        const struct lease *l;
        struct settle_row row;

        AWAIT(group_find_member(g, member)->n_leased > 0);
        l = list_first(&group_find_member(g, member)->leases, struct lease, of_member);
        row = (struct settle_row){ le64_of(g->partition->id),
                                   le64_of(g->id),
                                   le64_of(l->first),
                                   le64_of(l->first),
                                   .delivery = le32_of(l->delivery),
                                   .kind = SETTLE_ACK };
        while (call(&c, type, message, &row, body, size) == DRMQ_ERROR_BUSY)
                cluster_fixture_run(&f, 10 * USEC_PER_MSEC);
}

static void succeed(void) {
        static const uint8_t result[] = { 0xff, 0x7f, 1, 'r' };

        acknowledge(FRAME_RESULT_STORE,
                    PROTO(GroupSettleRequest, group_settle_request),
                    result,
                    sizeof(result));
}

static uint64_t n_unfinished(void) {
        const struct topic_partition tp = *place_of(STEP_PREFIX "q");
        const struct partition *p = state_partition(state_of(tp.shard), tp.id);

        return p->next_offset - offsets_count(&p->steps->finished, 0, OFFSET_MAX);
}

static struct step_runner *runner(void) {
        return broker_find_shard(leader(1)->broker, 1)->steps;
}

static bool is_stuck(void) {
        return step_runner_is_stuck(runner());
}

static void upset(struct sim_server *s, bool is_crash) {
        if (is_crash)
                sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        else
                sim_server_pause(s, 5 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
}

TEST(a_step_that_is_repeated_doubles_no_job_and_no_callback) {
        begin(1);
        for (unsigned n = 1; n <= 2; n++) {
                store_chain();
                AWAIT(count("next") > 3 * (n - 1));
                upset(leader(1), n == 1);
                store(BATCH);
                AWAIT(count("q") == 2 * n);
                upset(leader(1), n == 1);
                succeed();
                succeed();
                AWAIT(count("next") == 3 * n);
                ASSERT_EQ(n_unfinished(), 1);
                upset(leader(1), n == 1);
                AWAIT(n_unfinished() == 0);
                ASSERT_EQ(count("next"), 3 * n);
                ASSERT_EQ(count("q"), 2 * n);
        }
        ASSERT_EQ(count("alerts"), 0);
        cluster_fixture_done(&f);
}

TEST(jobs_arrive_once_through_random_faults_and_a_split) {
        for (uint64_t seed = 1; seed <= 12; seed++) {
                const unsigned n_rounds = 6;
                struct random random;

                random_init(&random, seed);
                begin(seed);
                create("other");
                for (unsigned i = 0; i < n_rounds; i++) {
                        uint64_t id = place_of("q")->id;

                        if (i == 3)
                                ASSERT_EQ(ask(SHARD_METADATA,
                                              FRAME_SPLIT,
                                              PROTO(SplitRequest,
                                                    split_request,
                                                    .shard = 1,
                                                    .n_partition_id = 1,
                                                    .partition_id = &id),
                                              ""),
                                          0);
                        store(BATCH);
                        store_chain();
                        cluster_fixture_run(&f, random_between(&random, 0, 10 * USEC_PER_MSEC));
                        upset(f.servers + random_between(&random, 0, f.n_servers - 1),
                              random_between(&random, 0, 1));
                        succeed();
                }
                for (unsigned i = 0; i < n_rounds; i++)
                        succeed();
                AWAIT(n_unfinished() == 0);
                ASSERT_EQ(place_of("q")->shard, 3);
                ASSERT_EQ(count("q"), 2 * n_rounds);
                ASSERT_EQ(count("next"), 3 * n_rounds);
                ASSERT_EQ(count("alerts"), 0);
                ASSERT_EQ(state_of(3)->steps.tallies.n_nodes, 0);
                cluster_fixture_done(&f);
        }
}

TEST(a_step_sends_only_to_checked_topics_and_holds_up_no_other) {
        begin(1);
        create("unchecked");
        store("\"sends\":{\"unchecked\":[" JOB "]}");
        store("\"sends\":{},\"batches\":[{\"topic\":\"unchecked\",\"group\":\"g\",\"jobs\":[" JOB
              "]}]");
        store("\"batch\":{\"then\":{\"topic\":\"unchecked\",\"value\":\"v\"}}");
        store("\"sends\":{\"missing\":[" JOB "],\"alerts\":[" JOB "]}");
        store("\"unknown\":1");
        for (unsigned i = 0; i < 50; i++)
                store_chain();
        AWAIT(is_stuck() && count("next") == 100);
        upset(leader(1), /* is_crash= */ true);
        AWAIT(n_unfinished() == 4 && is_stuck());
        ASSERT_EQ(count("unchecked"), 0);
        ASSERT_EQ(count("missing"), 1); /* the leader has created it */
        ASSERT_EQ(count("alerts"), 1);
        /* The steps that are stuck do not keep the postmarks of the others. */
        ASSERT_LT(state_of(2)->steps.postmarks.n_nodes, 30);
        cluster_fixture_done(&f);
}

TEST(idle_batches_write_nothing_and_end_when_their_jobs_are_purged) {
        uint64_t index, id, end;

        begin(1);
        for (unsigned i = 0; i < 100; i++)
                store(BATCH);
        AWAIT(state_of(1)->steps.tallies.n_nodes == 100 && n_unfinished() == 100);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        index = state_of(1)->index;
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_EQ(state_of(1)->index, index);

        id = place_of("q")->id;
        end = count("q");
        ASSERT_EQ(ask(1,
                      FRAME_PURGE,
                      PROTO(PurgeRequest,
                            purge_request,
                            .n_partition_id = 1,
                            .partition_id = &id,
                            .n_offset = 1,
                            .offset = &end),
                      ""),
                  0);
        AWAIT(n_unfinished() == 0);
        ASSERT_EQ(count("alerts"), 100);
        ASSERT_EQ(count("next"), 0);
        cluster_fixture_done(&f);
}

TEST(neither_a_gateway_nor_a_paused_leader_runs_a_step) {
        struct broker_client c;
        const struct group *g;

        begin(1);
        store_chain();
        AWAIT(n_unfinished() == 0);
        g = join(&c, STEP_PREFIX "g", STEP_PREFIX "q", 1);
        transactions_pause(leader(1)->broker->transactions);
        store_chain();
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(g->n_leased, 0);
        ASSERT_EQ(count("next"), 2);
        AWAIT(count("next") == 4 && g->first_offset == 2);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

TEST(a_backup_of_the_cluster_holds_back_a_step) {
        begin(1);
        leader(1)->broker->is_paused_for_backup = true;
        store_chain();
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(n_unfinished(), 1);
        ASSERT_EQ(count("next"), 0);
        leader(1)->broker->is_paused_for_backup = false;
        AWAIT(count("next") == 2 && n_unfinished() == 0);
        cluster_fixture_done(&f);
}

/* The fence is set by hand. It lacks the results' topic, as it does if that topic is newer than the fence. */
TEST(a_fenced_step_stores_no_result) {
        struct shard *s;
        uint64_t id;

        begin(1);
        store("\"batch\":{\"jobs\":[" JOB "," JOB "]}");
        AWAIT(count("q") == 2);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(count(RESULT_PREFIX STEP_PREFIX "q"), 1);

        id = place_of(STEP_PREFIX "q")->id;
        s = broker_find_shard(leader(1)->broker, 1);
        s->fenced = &id;
        s->n_fenced = 1;
        succeed();
        succeed();
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        s->fenced = NULL;
        s->n_fenced = 0;
        ASSERT_EQ(count(RESULT_PREFIX STEP_PREFIX "q"), 1);
        ASSERT_EQ(n_unfinished(), 1);

        AWAIT(n_unfinished() == 0);
        ASSERT_EQ(count(RESULT_PREFIX STEP_PREFIX "q"), 2);
        cluster_fixture_done(&f);
}

/* ---- Order ---- */

/* Stores a step with @n jobs that have the next numbers. Bit i of @ids gives job i an id. */
static void store_numbers(unsigned *number, char key, unsigned n, unsigned ids) {
        char fields[500] = "\"sends\":{\"next\":[";

        for (unsigned i = 0; i < n; i++, (*number)++) {
                char id[32] = "";

                if (ids >> i & 1)
                        (void) snprintf(id, sizeof(id), ",\"dedup_id\":\"n%u\"", *number);
                (void) sprintf(strchr(fields, 0),
                               "{\"key\":\"%c\",\"value\":\"%u\"%s}%s",
                               key,
                               *number,
                               id,
                               i + 1 < n ? "," : "]}");
        }
        store(fields);
}

static void assert_ascending_for_each_key(uint64_t n_jobs) {
        const struct topic_partition tp = *place_of("next");
        struct shard *s = broker_find_shard(leader(tp.shard)->broker, tp.shard);
        uint64_t next[256] = {}, number;

        ASSERT_EQ(count("next"), n_jobs);
        for (uint64_t at = 0; at < n_jobs;) {
                _cleanup_(batch_iterator_done) struct batch_iterator it = {};
                _cleanup_(log_read_freep) struct log_read *read = NULL;
                const struct log_read_slice *slice;
                struct record record;
                struct batch_view v;
                size_t n;

                ASSERT_EQ(shard_log_read(s->log, tp.id, at, at + 1, 1, NULL, &read), 0);
                ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
                slice = log_read_slices(read, &n);
                ASSERT_EQ(batch_view_init(slice->batch.data, slice->batch.size, &v), 0);
                ASSERT_GE(batch_iterator_init(&it, &v, NULL, BATCH_BYTES_MAX), 0);
                for (; batch_iterator_next(&it, &record) > 0; at++) {
                        ASSERT_TRUE(result_parse_number(record.value, record.value_size, &number));
                        ASSERT_GE(number, next[record.key[0]]);
                        next[record.key[0]] = number + 1;
                }
        }
}

static void set_limit(const char *topic, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicSetting *setting =
                PROTO(TopicSetting, topic_setting, .tag = tag, .value = value);

        ASSERT_EQ(ask(SHARD_METADATA,
                      FRAME_TOPIC_ALTER,
                      PROTO(TopicAlterRequest,
                            topic_alter_request,
                            .name = (char *) topic,
                            .n_setting = 1,
                            .setting = &setting),
                      ""),
                  0);
        cluster_fixture_run(&f, USEC_PER_SEC);
}

TEST(jobs_of_one_key_keep_their_order_through_changes_of_leader) {
        for (uint64_t seed = 1; seed <= 8; seed++) {
                struct random random;
                unsigned number = 0;

                random_init(&random, seed);
                begin_with(seed, seed % 2 ? USEC_PER_MSEC : USEC_PER_HOUR);
                for (unsigned i = 0; i < 90; i++) {
                        if (i % 30 == 10)
                                sim_server_end(leader(i == 40 ? 1 : 2),
                                               /* power_cut= */ true,
                                               USEC_PER_SEC);
                        store_numbers(&number,
                                      (char) random_between(&random, 'a', 'b'),
                                      (unsigned) random_between(&random, 1, 4),
                                      i % 4 == 0 ? (unsigned) random_between(&random, 0, 15) : 0);
                        cluster_fixture_run(&f,
                                            random_between(&random, 0, i % 30 < 15 ? 1 : 300) *
                                                    USEC_PER_MSEC);
                }
                AWAIT(n_unfinished() == 0);
                assert_ascending_for_each_key(number);
                cluster_fixture_done(&f);
        }
}

TEST(a_job_with_an_id_keeps_its_place_in_its_step) {
        unsigned number = 0;

        begin(1);
        for (unsigned ids = 0; ids < 16; ids++)
                store_numbers(&number, 'a', 4, ids);
        AWAIT(n_unfinished() == 0);
        assert_ascending_for_each_key(number);
        cluster_fixture_done(&f);
}

TEST(a_stuck_job_holds_up_only_its_key_in_its_queue) {
        uint64_t n_calls_max = 0;
        unsigned number = 1;
        char fields[500];

        begin_with(1, USEC_PER_HOUR);
        set_limit("next", POLICY_MESSAGE_BYTES, 300);
        (void) snprintf(
                fields,
                sizeof(fields),
                "\"sends\":{\"next\":[{\"key\":\"a\",\"value\":\"0\",\"headers\":{\"h\":\"%0300d\"}}],\"alerts\":[{\"key\":\"a\",\"value\":\"v\"}]}",
                0);
        store(fields);
        for (unsigned i = 0; i < 50; i++)
                store_numbers(&number, 'a', 1, 0);
        store("\"sends\":{\"next\":[{\"key\":\"a\",\"value\":\"99\"}],\"alerts\":[{\"key\":\"a\",\"value\":\"v\"}]}");
        store_numbers(&number, 'b', 1, 0);
        AWAIT(is_stuck() && count("alerts") == 2);
        upset(leader(1), /* is_crash= */ true);
        AWAIT(is_stuck());
        ASSERT_EQ(count("next"), 1);
        ASSERT_LE(runner()->due.n_nodes, 1); /* the others are not tried meanwhile */

        set_limit("next", POLICY_MESSAGE_BYTES, 1000);
        AWAIT(n_unfinished() == 0);
        assert_ascending_for_each_key(53);
        ASSERT_EQ(count("alerts"), 2);

        /* Steps of one key share commits. */
        leader(1)->broker->is_paused_for_backup = true;
        for (number = 100; number < 150;)
                store_numbers(&number, 'a', 1, 0);
        leader(1)->broker->is_paused_for_backup = false;
        AWAIT((n_calls_max = MAX(n_calls_max, (uint64_t) runner()->n_calls), n_unfinished() == 0));
        ASSERT_GE(n_calls_max, 25);
        assert_ascending_for_each_key(103);
        cluster_fixture_done(&f);
}

/* ---- The end of a batch ---- */

TEST(a_batch_ends_with_its_last_job_and_wakes_no_other) {
        uint64_t offsets[] = { 3, 4 };
        usec_t since;

        begin(1);
        store("\"batch\":{\"jobs\":[" JOB "],\"then\":{\"topic\":\"next\",\"value\":\"v\"}}");
        for (unsigned i = 0; i < 49; i++)
                store(BATCH);
        store("\"batch\":{\"jobs\":[{\"value\":\"v\",\"ttl_ms\":60000}],\"on_failure\":{\"topic\":\"alerts\",\"value\":\"v\"}}");
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(runner()->due.n_nodes, 1);
        ASSERT_GT(runner()->timer_usec, io_now(runner()->broker->io) + 30 * USEC_PER_SEC);

        succeed();
        since = sim_world_now(f.world);
        AWAIT(count("next") == 1);
        ASSERT_LT(sim_world_now(f.world) - since, 200 * USEC_PER_MSEC);

        ASSERT_EQ(ask(1,
                      FRAME_JOB_CHANGE,
                      PROTO(JobChangeRequest,
                            job_change_request,
                            .action = DRMQ__PROTO__JOB_ACTION__JOB_CANCEL,
                            .partition_id = place_of("q")->id,
                            .n_offset = 2,
                            .offset = offsets),
                      ""),
                  0);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(count("alerts"), 1);
        AWAIT(count("alerts") == 2);
        AWAIT(n_unfinished() == 48);
        cluster_fixture_done(&f);
}

/* ---- Limits ---- */

static unsigned stalls_of(const char *topic) {
        const struct topic_partition tp = *place_of(topic);

        return groups_find(&state_of(tp.shard)->groups, tp.id, "g")->stalls;
}

/* Fills a queue that has a limit of 1K, and creates its group. */
static void fill(const char *topic) {
        _cleanup_(broker_client_end) struct broker_client c;
        char fields[500];

        (void) join(&c, "g", topic, 1);
        (void) snprintf(
                fields, sizeof(fields), "\"sends\":{\"%s\":[{\"value\":\"%0400d\"}]}", topic, 0);
        for (unsigned i = 0; i < 3; i++)
                ASSERT_EQ(try_store("alerts", fields), 0);
        AWAIT(count(topic) == 3);
}

static void store_kilobyte(const char *queue, const char *target) {
        char fields[500];

        (void) snprintf(
                fields, sizeof(fields), "\"sends\":{\"%s\":[{\"value\":\"%0400d\"}]}", target, 0);
        for (unsigned i = 0; i < 3; i++)
                ASSERT_EQ(try_store(queue, fields), 0);
}

TEST(a_full_target_stalls_the_group_also_under_a_new_leader) {
        begin(1);
        fill("q");
        fill("next");
        set_limit("next", POLICY_MAX_BYTES, 1024);
        store_kilobyte("q", "next");
        AWAIT(stalls_of("q") != 0);
        sim_server_end(leader(1), /* power_cut= */ true, USEC_PER_SEC);
        for (unsigned i = 0; i < 2000; i++) {
                cluster_fixture_run(&f, 5 * USEC_PER_MSEC);
                ASSERT_NE(stalls_of("q"), 0);
        }
        set_limit("next", POLICY_MAX_BYTES, 1 << 20);
        AWAIT(stalls_of("q") == 0 && n_unfinished() == 0);
        cluster_fixture_done(&f);
}

TEST(queues_that_wait_for_each_other_are_not_stalled) {
        for (unsigned is_self = 0; is_self <= 1; is_self++) {
                begin(1);
                fill("q");
                fill("next");
                leader(1)->broker->is_paused_for_backup = leader(2)->broker->is_paused_for_backup =
                        true;
                store_kilobyte("q", is_self ? "q" : "next");
                store_kilobyte("next", "q");
                set_limit("q", POLICY_MAX_BYTES, 1024);
                set_limit("next", POLICY_MAX_BYTES, 1024);
                leader(1)->broker->is_paused_for_backup = leader(2)->broker->is_paused_for_backup =
                        false;
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_EQ(n_unfinished(), 3);
                ASSERT_EQ(stalls_of("q"), 0);
                ASSERT_EQ(stalls_of("next") != 0, is_self);
                cluster_fixture_done(&f);
        }
}

TEST(large_steps_take_turns_at_a_full_queue) {
        char fields[5500];
        uint64_t n_attempts;

        begin(1);
        fill("next");
        set_limit("next", POLICY_MAX_BYTES, 1024);
        (void) snprintf(
                fields, sizeof(fields), "\"sends\":{\"next\":[{\"value\":\"%05000d\"}]}", 0);
        for (unsigned i = 0; i < 100; i++)
                store(fields);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        n_attempts = runner()->n_line_places;
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_GE(runner()->n_line_places - n_attempts, 10);
        ASSERT_LT(runner()->n_line_places - n_attempts, 25);
        ASSERT_LT(runner()->due.n_nodes, 2);
        ASSERT_EQ(runner()->n_stuck, 100);

        set_limit("next", POLICY_MAX_BYTES, 1 << 20);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_EQ(count("next"), 103);
        ASSERT_EQ(n_unfinished(), 0);
        cluster_fixture_done(&f);
}

TEST(a_job_that_snoozes_beyond_its_retention_runs_again_and_then_becomes_a_dead_letter) {
        static const uint64_t starts_sec[] = { 0, 12, 18 };
        struct broker_client c;
        const struct group *g;
        usec_t sent_usec;

        begin(1);
        set_limit("next", POLICY_RETENTION_MS, 20000);
        store("\"sends\":{\"next\":[" JOB "]}");
        AWAIT(count("next") == 1);
        sent_usec = sim_world_now(f.world);
        g = join(&c, "g", "next", 1);
        for (unsigned i = 0; i < ELEMENTSOF(starts_sec); i++) {
                struct settle_row row = { le64_of(g->partition->id),
                                          le64_of(g->id),
                                          .delay_ms = le32_of(12000),
                                          .kind = SETTLE_SNOOZE };

                if (i > 0) { /* a silent member does not last through a snooze */
                        broker_client_end(&c);
                        AWAIT(g->n_snoozing == 0);
                        (void) join(&c, "g", "next", i + 1);
                }
                AWAIT(group_lease(g, 0));
                ASSERT_EQ((sim_world_now(f.world) - sent_usec + USEC_PER_SEC / 2) / USEC_PER_SEC,
                          starts_sec[i]);
                row.delivery = le32_of(group_lease(g, 0)->delivery);
                ASSERT_EQ(call(&c,
                               FRAME_GROUP_SETTLE,
                               PROTO(GroupSettleRequest, group_settle_request),
                               &row,
                               "",
                               0),
                          0);
        }
        AWAIT(g->n_dead + g->n_lost == 1);
        ASSERT_EQ(g->n_dead, 1);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

TEST(a_snoozed_job_outlasts_a_retention_that_is_shortened_later) {
        struct settle_row row = { .delay_ms = le32_of(8000), .kind = SETTLE_SNOOZE };
        struct broker_client c;
        const struct group *g;

        begin(1);
        store("\"sends\":{\"next\":[" JOB "]}");
        AWAIT(count("next") == 1);
        g = join(&c, "g", "next", 1);
        AWAIT(group_lease(g, 0));
        row.partition_id = le64_of(g->partition->id);
        row.group_id = le64_of(g->id);
        row.delivery = le32_of(group_lease(g, 0)->delivery);
        ASSERT_EQ(call(&c,
                       FRAME_GROUP_SETTLE,
                       PROTO(GroupSettleRequest, group_settle_request),
                       &row,
                       "",
                       0),
                  0);
        broker_client_end(&c);

        set_limit("next", POLICY_RETENTION_MS, 3000);
        AWAIT(g->n_snoozing == 0);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_EQ(g->n_lost, 0);
        AWAIT(g->n_lost == 1);
        cluster_fixture_done(&f);
}

static enum drmq_error store_as(struct broker_client *c, const char *fields) {
        char *topics[] = { "q", "next", "alerts" }, key[16], text[600];
        enum drmq_error error;

        (void) snprintf(key, sizeof(key), "k%u", ++n_steps);
        (void) snprintf(text, sizeof(text), "{\"id\":\"%s\",%s}", key, fields);
        error = call(c,
                     FRAME_STEP_APPEND,
                     PROTO(StepRequest,
                           step_request,
                           .n_topic = ELEMENTSOF(topics),
                           .topic = topics,
                           .partition_id = place_of("q")->id,
                           .group = "g",
                           .key = key),
                     NULL,
                     text,
                     strlen(text));
        cluster_fixture_run(&f, 200 * USEC_PER_MSEC);
        return error;
}

TEST(the_limit_of_steps_rejects_batches_and_holds_up_no_chain) {
        struct broker_client c;
        const uint8_t body[] = "\0\0\x2b{\"id\":\"x\",\"sends\":{\"next\":[" JOB "]}}";
        char *topic = "next";
        unsigned n = 1;

        begin(1);
        store(BATCH);
        runner()->steps_max = 32;
        connect_to(1, &c);
        /* A certificate that only ACLs name has a share, like a user. */
        LIST_FOREACH(&leader(1)->broker->conns, conn, struct conn, link)
                principal_set(&conn->principal, PRINCIPAL_ANONYMOUS, "CN=greedy", "certificate");
        while (store_as(&c, BATCH) == DRMQ_ERROR_NONE)
                ASSERT_LT(++n, 32);
        ASSERT_GE(n, 24);
        ASSERT_TRUE(reserve_has_rejected(leader(1)->broker, RESERVE_STEPS, 1));
        for (; n < 32; n++) {
                store(BATCH);
                cluster_fixture_run(&f, 200 * USEC_PER_MSEC);
        }
        ASSERT_EQ(try_store("q", BATCH), DRMQ_ERROR_TOO_MANY);

        acknowledge(FRAME_STEP_STORE,
                    PROTO(StepRequest, step_request, .n_topic = 1, .topic = &topic),
                    body,
                    sizeof(body) - 1);
        AWAIT(count("next") == 1);
        ASSERT_EQ(stalls_of("q"), 0);

        /* Follow-ups that pile up now stall their group. */
        leader(1)->broker->is_paused_for_backup = true;
        for (unsigned i = 0; i < 2; i++)
                acknowledge(FRAME_STEP_STORE,
                            PROTO(StepRequest, step_request, .n_topic = 1, .topic = &topic),
                            body,
                            sizeof(body) - 1);
        AWAIT(stalls_of("q") == 1u << STALL_STEP_COUNT);
        leader(1)->broker->is_paused_for_backup = false;
        AWAIT(stalls_of("q") == 0);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}
