/* SPDX-License-Identifier: Apache-2.0 */
/* Each background activity meets an error that its code does not expect, on a simulated cluster. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/text/job-step.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "log/store/cold-marker.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/bucket.h"

#define VALUE_BYTES 20000u

static struct cluster_fixture f;
static struct sim_bucket *bucket;
static struct broker_client client;
static unsigned n_warnings;

/* ---- Errors ---- */

static const struct io_ops *real_ops;
static struct io_ops failing_ops;
static const char *failing_path;

static int failing_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        return failing_path && strstr(path, failing_path) ? -EDOM
                                                          : real_ops->open(io, path, flags, ret);
}

/* From now on, the node cannot open a path that contains @part. Setting failing_path to NULL ends that. */
static void fail_opens(struct sim_server *s, const char *part) {
        real_ops = s->broker->io->ops;
        failing_ops = *real_ops;
        failing_ops.open = failing_open;
        s->broker->io->ops = &failing_ops;
        s->has_disk_faults = s->had_disk_faults = true;
        failing_path = part;
}

/* ---- The cluster ---- */

static void run(unsigned seconds) {
        cluster_fixture_run(&f, seconds * USEC_PER_SEC);
}

static struct sim_server *leader(uint64_t shard) {
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, shard));
        return cluster_fixture_leader(&f, shard);
}

static struct shard *data(void) {
        return broker_find_shard(leader(SHARD_FIRST)->broker, SHARD_FIRST);
}

static struct broker_client *connect_to(uint64_t shard) {
        if (client.process)
                broker_client_end(&client);
        f.address = (struct address){ .host = leader(shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&client, &f.wire);
        return &client;
}

static void call(uint64_t shard, uint16_t type, const void *message) {
        ASSERT_EQ(access_call(connect_to(shard), type, message), DRMQ_ERROR_NONE);
}

static void on_log(_unused_ void *userdata, const struct log_record *record) {
        n_warnings += record->level == LOG_WARNING &&
                      streq(record->message_id ?: "", DRMQ_MESSAGE_WORK_STALLED);
}

static void begin(unsigned n_nodes) {
        struct cold_marker marker = { .n_ids = 1 };
        struct io_bucket_error error;

        bucket = sim_bucket_new(1, NULL, NULL);
        n_warnings = 0;
        cluster_fixture_init_many(&f, 1, n_nodes);
        for (struct sim_server *s = f.servers; s < f.servers + n_nodes; s++) {
                s->config.segment_bytes = SEGMENT_BYTES_MIN;
                s->config.clean_within_usec = 20 * USEC_PER_SEC;
                s->config.scrub_interval_usec = 0;
                s->config.idle_usec = USEC_PER_DAY;
                s->config.spread_after_usec = 0; /* all topics stay on one shard */
                s->config.tiering.object_bytes = 256 << 10;
                s->config.tiering.upload_usec = 20 * USEC_PER_SEC;
                s->bucket = sim_bucket_io(bucket);
                sim_server_end(s, /* power_cut= */ false, /* down_usec= */ 0);
                s->tracer = (struct tracer){ .emit = on_log };
        }
        run(30);
        memcpy(marker.ids[0], datadir_identity(leader(0)->broker->datadir)->cluster_id, 16);
        ASSERT_OK(cold_marker_save(sim_bucket_io(bucket), &marker, &error));
}

static void end(void) {
        broker_client_end(&client);
        client = (struct broker_client){};
        cluster_fixture_done(&f);
        sim_bucket_free(bucket);
}

/* ---- Work ---- */

static uint64_t create(const char *name, enum policy_setting tag, uint64_t value) {
        const uint64_t id = broker_client_topic(connect_to(SHARD_METADATA), name, 1);
        Drmq__Proto__TopicSetting *setting =
                PROTO(TopicSetting, topic_setting, .tag = tag, .value = value);

        call(SHARD_METADATA,
             FRAME_TOPIC_ALTER,
             PROTO(TopicAlterRequest,
                   topic_alter_request,
                   .name = (char *) name,
                   .n_setting = 1,
                   .setting = &setting));
        run(1);
        return id;
}

static uint64_t create_plain(const char *name) {
        return create(name, POLICY_RETENTION_MS, RETENTION_FOREVER);
}

static void produce(uint64_t id, unsigned n) {
        static const char value[VALUE_BYTES];

        connect_to(SHARD_FIRST);
        while (n-- > 0) {
                struct builder b;
                struct slice batch;

                builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
                ASSERT_OK(builder_append(&b, "key", 3, value, sizeof(value), NULL, 0, 1));
                ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
                builder_done(&b);
                ASSERT_EQ(broker_client_try(&client, id, batch, NULL), DRMQ_ERROR_NONE);
        }
}

static void
send_with(uint16_t type, const void *message, const struct settle_row *row, const char *body) {
        const size_t n = strlen(body);
        _cleanup_(buf_unrefp) struct buf *b = buf_new(n + 1);
        _cleanup_(slice_done) struct slice s = slice_of(b, memcpy(b->data, body, n), n);

        for (unsigned i = 0;; i++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &client,
                        broker_client_send(
                                &client, type, message, row, row ? sizeof(*row) : 0, &s, n > 0));

                if (broker_reply_error(r) == DRMQ_ERROR_NONE)
                        return;
                ASSERT_LT(i, 10);
                run(1);
        }
}

/* Stores a follow-up of queue @id for @target. */
static void store_step(uint64_t id, char *target) {
        static unsigned n_steps;
        char key[16], text[128];

        (void) snprintf(key, sizeof(key), "k%u", ++n_steps);
        (void) snprintf(text,
                        sizeof(text),
                        "{\"id\":\"%s\",\"sends\":{\"%s\":[{\"value\":\"v\"}]}}",
                        key,
                        target);
        connect_to(SHARD_FIRST);
        send_with(FRAME_STEP_APPEND,
                  PROTO(StepRequest,
                        step_request,
                        .n_topic = 1,
                        .topic = &target,
                        .partition_id = id,
                        .group = "g",
                        .key = key),
                  NULL,
                  text);
}

/* Sends a job, and rejects it in the group "g". */
static void reject_job(uint64_t id) {
        static uint64_t member;
        Drmq__Proto__GroupJoinPartition *p =
                PROTO(GroupJoinPartition, group_join_partition, .partition_id = id);
        const struct group *g;
        const struct lease *l;

        produce(id, 1);
        call(SHARD_FIRST,
             FRAME_GROUP_JOIN,
             PROTO(GroupJoinRequest,
                   group_join_request,
                   .group = "g",
                   .member = ++member,
                   .window = 1,
                   .n_partition = 1,
                   .partition = &p));
        run(1);
        g = groups_find(&data()->state->groups, id, "g");
        l = list_first(&group_find_member(g, member)->leases, struct lease, of_member);
        ASSERT_NOT_NULL(l);
        send_with(FRAME_GROUP_SETTLE,
                  PROTO(GroupSettleRequest, group_settle_request),
                  &(struct settle_row){ le64_of(id),
                                        le64_of(g->id),
                                        le64_of(l->first),
                                        le64_of(l->first),
                                        .delivery = le32_of(l->delivery),
                                        .kind = SETTLE_REJECT },
                  "");
}

static void change_schedule(enum schedule_op op, uint64_t partition_id) {
        static uint64_t n_calls;

        call(SHARD_METADATA,
             FRAME_SCHEDULE_CHANGE,
             PROTO(ScheduleChangeRequest,
                   schedule_change_request,
                   .action = (Drmq__Proto__ScheduleAction) op,
                   .call = ++n_calls,
                   .schedule = PROTO(Schedule,
                                     schedule,
                                     .name = "s",
                                     .topic = "t",
                                     .partition_id = partition_id,
                                     .id = op != SCHEDULE_OP_ADD,
                                     .every_ms = op == SCHEDULE_OP_ADD ? 1000 : 0)));
}

static void set_replicas(unsigned n) {
        call(SHARD_METADATA,
             FRAME_SHARD_CHANGE,
             PROTO(ShardChangeRequest, shard_change_request, .shard = SHARD_FIRST, .replicas = n));
}

/* ---- Reports ---- */

/* The worst severity with which any node reports the activity. */
static enum problem_severity severity_of(const char *activity) {
        enum problem_severity severity = SEVERITY_NONE;
        char words[64];

        (void) snprintf(words, sizeof(words), "the activity %s", activity);
        for (unsigned i = 0; i < f.n_servers; i++) {
                _cleanup_(problem_list_done) struct problem_list l = {};

                broker_problems(f.servers[i].broker, &l);
                for (const struct problem *p = l.all; p < l.all + l.n; p++)
                        if (strstr(p->text, words))
                                severity = MAX(severity, p->type.severity);
        }
        return severity;
}

static double metric(const struct sim_server *s, const char *name, const char *activity) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        _cleanup_(message_freep) Drmq__Proto__MetricsResponse *m = NULL;
        _cleanup_(broker_client_end) struct broker_client c;
        const char *at;
        char start[128];

        f.address = (struct address){ .host = (char *) s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        r = broker_client_wait(&c,
                               broker_client_send(&c,
                                                  FRAME_METRICS,
                                                  PROTO(MetricsRequest, metrics_request),
                                                  NULL,
                                                  0,
                                                  NULL,
                                                  0));
        m = broker_reply_message(r, FRAME_METRICS);
        (void) snprintf(
                start, sizeof(start), "\ndrmq_activity_%s{activity=\"%s\"} ", name, activity);
        at = strstr(m->text, start);
        ASSERT_NOT_NULL(at);
        return strtod(at + strlen(start), NULL);
}

/* The activity must be reported soon after its limit, but not before, and the journal must have it. */
static void
expect_stall(const char *activity, enum problem_severity severity, unsigned limit_seconds) {
        run(limit_seconds - 20);
        ASSERT_EQ(severity_of(activity), SEVERITY_NONE);
        run(80);
        ASSERT_GT(n_warnings, 0);
        ASSERT_EQ(severity_of(activity), severity);
}

static void expect_recovery(unsigned seconds) {
        failing_path = NULL;
        run(seconds);
        ASSERT_EQ(severity_of(""), SEVERITY_NONE);
}

/* ---- The rows. tests/mirror/stalls.bats has those of mirrors. ---- */

TEST(cleaning) {
        uint64_t id, offset = 150;

        begin(1);
        id = create_plain("t");
        produce(id, 200);
        fail_opens(f.servers, "shard-1/manifest");
        call(SHARD_FIRST,
             FRAME_PURGE,
             PROTO(PurgeRequest,
                   purge_request,
                   .n_partition_id = 1,
                   .partition_id = &id,
                   .n_offset = 1,
                   .offset = &offset));
        expect_stall("cleaning", SEVERITY_NOTICE, 600);
        ASSERT_TRUE(metric(f.servers, "pending", "cleaning") > 0);
        ASSERT_TRUE(metric(f.servers, "stalled_seconds", "cleaning") >= 600);
        expect_recovery(60);
        ASSERT_TRUE(metric(f.servers, "stalled_seconds", "cleaning") <= 0);
        end();
}

TEST(compaction) {
        begin(1);
        fail_opens(f.servers, ".pack");
        produce(create("t", POLICY_CLEANUP, CLEANUP_COMPACT), 100);
        expect_stall("compaction", SEVERITY_NOTICE, 600);
        expect_recovery(300);
        end();
}

TEST(uploads) {
        begin(1);
        fail_opens(f.servers, "cold-upload");
        produce(create("t", POLICY_LOCAL_RETENTION_MS, 3600000), 20);
        expect_stall("uploads", SEVERITY_NOTICE, 600);
        expect_recovery(700);
        end();
}

/* Flips a bit in the first segment of the leader. */
static void corrupt(unsigned n_nodes, struct shard_log_segment *ret) {
        begin(n_nodes);
        produce(broker_client_topic(connect_to(SHARD_METADATA), "t", 1), 100);
        run(5);
        shard_log_segment(data()->log, 0, ret);
        leader(SHARD_FIRST)->may_find_damage = true;
        ASSERT_OK(sim_disk_flip_bit(leader(SHARD_FIRST)->disk, ret->path, ret->n_bytes / 2, 3));
}

TEST(repair_of_a_file_that_cannot_be_opened) {
        struct shard_log_segment g;

        corrupt(1, &g);
        fail_opens(f.servers, g.path);
        ASSERT_FALSE(shard_on_unreadable(data(), g.first_index, sim_world_now(f.world)));
        expect_stall("repair", SEVERITY_DEGRADED, 120);
        expect_recovery(300);
        end();
}

TEST(repair_whose_read_hangs) {
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct shard_log_segment g;
        struct sim_server *s;

        corrupt(3, &g);
        s = leader(SHARD_FIRST);
        speed.background_min = speed.background_max = 200 * USEC_PER_SEC;
        sim_process_set_speed(s->process, &speed);
        ASSERT_TRUE(shard_on_unreadable(data(), g.first_index, sim_world_now(f.world)));
        expect_stall("repair", SEVERITY_DEGRADED, 120);
        sim_process_set_speed(s->process, &sim_disk_speed_default);
        expect_recovery(60);
        ASSERT_EQ(broker_find_shard(s->broker, SHARD_FIRST)->n_mended, 1);
        end();
}

/* The shard is busy, so its other replicas keep moving. */
TEST(moves) {
        struct sim_server *target = f.servers;

        begin(3);
        change_schedule(SCHEDULE_OP_ADD, create_plain("t"));
        set_replicas(2);
        run(30);
        while (broker_find_shard(target->broker, SHARD_FIRST))
                ASSERT_LT(++target - f.servers, 3);
        fail_opens(target, "shard-1");
        set_replicas(3);
        expect_stall("moves", SEVERITY_NOTICE, 300);
        expect_recovery(60);
        end();
}

/* Proposals of the shard never end. */
static void hang(bool is_hanging) {
        shard_hold(data(), is_hanging);
        broker_settle(leader(SHARD_FIRST)->broker);
}

TEST(steps) {
        struct sim_disk_speed speed = sim_disk_speed_default;
        uint64_t id;

        begin(1);
        id = create_plain("t");
        (void) create_plain("next");
        store_step(id, "next");
        run(5);
        speed.log_min = speed.log_max = 100 * USEC_PER_MSEC;
        sim_process_set_speed(f.servers->process, &speed);
        store_step(id, "next");
        hang(true);
        expect_stall("steps", SEVERITY_NOTICE, 60);
        hang(false);
        expect_recovery(20);
        end();
}

TEST(schedules_unless_they_are_paused) {
        uint64_t id;

        begin(1);
        id = create_plain("t");
        change_schedule(SCHEDULE_OP_ADD, id);
        run(5);
        hang(true);
        expect_stall("schedules", SEVERITY_NOTICE, 60);
        change_schedule(SCHEDULE_OP_PAUSE, id);
        expect_recovery(100);
        end();
}

TEST(redrives) {
        begin(1);
        reject_job(create_plain("t"));
        hang(true);
        expect_stall("redrives", SEVERITY_NOTICE, 60);
        hang(false);
        expect_recovery(20);
        end();
}

TEST(work_that_moves_hides_no_stuck_item, .timeout_sec = 60) {
        uint64_t stuck, busy[3];

        begin(1);
        (void) create_plain("next");
        stuck = create_plain("stuck");
        for (unsigned i = 0; i < ELEMENTSOF(busy); i++)
                busy[i] = create_plain((char[]){ 'b', (char) ('0' + i), '\0' });
        produce(create("small", POLICY_MAX_BYTES, 1 << 20), 53); /* it is full */
        store_step(stuck, "small");
        for (unsigned i = 0; i < 80; i++) {
                store_step(busy[i % ELEMENTSOF(busy)], "next");
                run(1);
        }
        ASSERT_EQ(severity_of("steps"), SEVERITY_NOTICE);
        end();
}

/* It runs for longer than the longest limit. */
TEST(a_busy_healthy_cluster_raises_none, .timeout_sec = 120) {
        uint64_t queue, expiring, compacted, tiered, rejecting[7];
        struct compactor_status compactor;
        struct cleaner_status cleaner;

        begin(3);
        queue = create_plain("t");
        expiring = create("expiring", POLICY_RETENTION_MS, 30000);
        compacted = create("compacted", POLICY_CLEANUP, CLEANUP_COMPACT);
        tiered = create("tiered", POLICY_LOCAL_RETENTION_MS, 1000);
        for (unsigned i = 0; i < ELEMENTSOF(rejecting); i++)
                rejecting[i] = create_plain((char[]){ 'r', (char) ('0' + i), '\0' });
        change_schedule(SCHEDULE_OP_ADD, queue);
        for (unsigned i = 0; i < 70; i++) {
                produce(expiring, 4);
                produce(compacted, 2);
                produce(tiered, 2);
                store_step(queue, "t");
                if (i % 10 == 1)
                        reject_job(rejecting[i / 10]);
                if (i % 10 == 5)
                        set_replicas(i % 20 == 5 ? 2 : 3);
                run(i % 10 == 5 ? 30 : 8);
                ASSERT_EQ(severity_of(""), SEVERITY_NONE);
        }
        ASSERT_EQ(n_warnings, 0);

        cleaner_status(data()->cleaner, &cleaner);
        compactor_status(cleaner_compactor(data()->cleaner), &compactor);
        ASSERT_GT(cleaner.freed_bytes, 0);
        ASSERT_GT(compactor.n_passes, 0);
        ASSERT_GT(data()->state->cold.objects.n_nodes, 0);
        ASSERT_GT(state_partition(data()->state, queue)->next_offset, 700);
        ASSERT_EQ(groups_find(&data()->state->groups, rejecting[6], "g")->n_dead, 1);
        end();
}
