/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Every operation, tried by an anonymous client, after a wrong password, by users who each lack one thing that it
 * needs, and by a user who has just what it needs. An operation that the broker serves must have a row.
 *
 * Another protocol adds a `struct protocol`, its rows, and a test that its operations all have one.
 */

#include "drmqd/core/kafka/apis.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/kafka-fixture.h"
#include "tests/lib/test.h"

struct operation;

struct protocol {
        const char *name;
        void (*connect)(struct broker_client *c, struct broker_fixture *f);
        bool (*log_in)(struct broker_client *c, const char *user, const char *password);
        /* Performs the operation. Returns whether the broker denied it. */
        bool (*is_denied)(struct broker_client *c, const struct operation *o);
};

struct operation {
        const struct protocol *protocol;
        unsigned key; /* the frame type, or the key of a Kafka API */
        enum access_role role;
        unsigned on_topic, on_group; /* the right that it needs on "t" and on "g", or 0 */
        const void *message;
        const void *table;
        size_t table_bytes;
        int16_t version; /* of a Kafka API */
        unsigned on_id;  /* the right that it needs on the transactional id "x", or 0 */
};

/* The native protocol */

static bool native_log_in(struct broker_client *c, const char *user, const char *password) {
        return access_log_in(c, user, password) == DRMQ_ERROR_NONE;
}

static enum drmq_error native_error(struct broker_client *c, const struct operation *o) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c,
                broker_client_send(
                        c, (uint16_t) o->key, o->message, o->table, o->table_bytes, NULL, 0));

        return broker_reply_error(r);
}

static bool native_is_denied(struct broker_client *c, const struct operation *o) {
        return native_error(c, o) == DRMQ_ERROR_NOT_PERMITTED;
}

static const struct protocol native = {
        "native", broker_client_connect, native_log_in, native_is_denied
};

/* Kafka. A message is a body for kafka_client_call(). */

static bool kafka_is_denied(struct broker_client *c, const struct operation *o) {
        const int error = kafka_client_call(c, (int16_t) o->key, o->version, o->message);

        /* Only a client that has not logged in is disconnected. */
        return error == KAFKA_CLOSED || error == KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED ||
               (o->on_topic && error == KAFKA_TOPIC_AUTHORIZATION_FAILED) ||
               (o->on_group && error == KAFKA_GROUP_AUTHORIZATION_FAILED) ||
               (o->role > ROLE_USER && error == KAFKA_CLUSTER_AUTHORIZATION_FAILED);
}

static const struct protocol kafka = {
        "Kafka", kafka_client_connect, kafka_client_log_in, kafka_is_denied
};

#define R RIGHT_READ
#define W RIGHT_WRITE
#define M RIGHT_MANAGE
#define D RIGHT_DESCRIBE
#define REQUEST(Type, name, ...) PROTO(Type##Request, name##_request, __VA_ARGS__)
#define ONE(field, Type, name, ...)                                                                \
        .n_##field = 1, .field = (Drmq__Proto__##Type *[]) {                                       \
                PROTO(Type, name, __VA_ARGS__)                                                     \
        }
#define NAMED(field)                                                                               \
        .n_##field = 1, .field = (char *[]) {                                                      \
                "t"                                                                                \
        }
#define PARTITION                                                                                  \
        .n_partition_id = 1, .partition_id = (uint64_t[]) {                                        \
                ACCESS_PARTITION                                                                   \
        }
#define TABLE(row) &(row), sizeof(row)
#define EMPTY REQUEST(Status, status), NULL, 0
#define TRANSACTION(what, ...)                                                                     \
        REQUEST(Transaction,                                                                       \
                transaction,                                                                       \
                .op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##what,                             \
                .id = "x",                                                                         \
                __VA_ARGS__)
#define IN_TRANSACTION .transaction = PROTO(ProducerTransaction, producer_transaction, .id = "x")
#define CHANGE(what, ...)                                                                          \
        REQUEST(AccessChange,                                                                      \
                access_change,                                                                     \
                .change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_##what,                               \
                .user = "other",                                                                   \
                __VA_ARGS__)

static const struct produce_slice produced = { .partition_id = { { ACCESS_PARTITION } } };
static const struct fetch_want fetched = { .partition_id = { { ACCESS_PARTITION } } };
static const struct mirror_slice mirrored = { .partition_id = { { ACCESS_PARTITION } } };
static const struct group_want leased = { .partition_id = { { ACCESS_PARTITION } },
                                          .group_id = { { ACCESS_GROUP_ID } } };
static const struct settle_row settled = {
        .partition_id = { { ACCESS_PARTITION } },
        .group_id = { { ACCESS_GROUP_ID } },
        .delivery = { { 1 } },
        .kind = SETTLE_ACK,
};

#pragma GCC diagnostic ignored "-Wmissing-field-initializers"
/* clang-format off */
static const struct operation operations[] = {
        { &native, FRAME_METADATA, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_METADATA, ROLE_USER, D, 0, REQUEST(Metadata, metadata, NAMED(topic)) },
        { &native, FRAME_METADATA, ROLE_USER, W, 0, REQUEST(Metadata, metadata, NAMED(topic), .create = true) },
        { &native, FRAME_PRODUCE, ROLE_USER, W, 0, REQUEST(Produce, produce), TABLE(produced) },
        { &native, FRAME_PRODUCE, ROLE_USER, R, R,
          REQUEST(Produce, produce, .settle = { sizeof(settled), (uint8_t *) &settled }) },
        { &native, FRAME_PRODUCE_ONCE, ROLE_USER, W, 0, REQUEST(Produce, produce), TABLE(produced) },
        { &native, FRAME_PRODUCE_ONCE, ROLE_USER, W, 0,
          REQUEST(Produce, produce, .once = PROTO(ProduceKey, produce_key, .topic_id = ACCESS_PARTITION)) },
        { &native, FRAME_FETCH, ROLE_USER, R, 0, REQUEST(Fetch, fetch), TABLE(fetched) },
        { &native, FRAME_OFFSETS, ROLE_USER, D, 0,
          REQUEST(Offsets, offsets, ONE(query, OffsetQuery, offset_query, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_PARTITION, ROLE_USER, D, 0, REQUEST(Partition, partition, PARTITION) },
        { &native, FRAME_TOPIC_CREATE, ROLE_USER, M, 0,
          REQUEST(TopicCreate, topic_create, ONE(topic, NewTopic, new_topic, .name = "t", .partitions = 2)) },
        { &native, FRAME_TOPIC_ALTER, ROLE_USER, M, 0, REQUEST(TopicAlter, topic_alter, .name = "t") },
        { &native, FRAME_REPLICAS, ROLE_USER, D, 0, REQUEST(Replicas, replicas, NAMED(topic)) },
        { &native, FRAME_REPLICAS_CHANGE, ROLE_USER, M, 0, REQUEST(ReplicasChange, replicas_change, NAMED(topic)) },
        { &native, FRAME_REPLICAS_CHANGE, ROLE_ADMIN, 0, 0,
          REQUEST(ReplicasChange, replicas_change, ONE(partition, PartitionReplicas, partition_replicas, .topic = "t")) },
        { &native, FRAME_TOPIC_DELETE, ROLE_USER, M, 0, REQUEST(TopicDelete, topic_delete, NAMED(name)) },
        { &native, FRAME_PURGE, ROLE_USER, M, 0, REQUEST(Purge, purge, PARTITION) },

        { &native, FRAME_POSITION_COMMIT, ROLE_USER, R, R, REQUEST(PositionCommit, position_commit, .group = "g",
          ONE(position, Position, position, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_ORDERED_COMMIT, ROLE_USER, R, R, REQUEST(PositionCommit, position_commit, .group = "g",
          ONE(position, Position, position, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_ORDERED_REJECT, ROLE_USER, R, R, REQUEST(OrderedReject, ordered_reject, .group = "g",
          .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_POSITION_FETCH, ROLE_USER, D, D, REQUEST(PositionFetch, position_fetch, .group = "g", PARTITION) },
        { &native, FRAME_ORDERED_OFFSETS, ROLE_USER, D, D, REQUEST(PositionFetch, position_fetch, .group = "g", PARTITION) },
        { &native, FRAME_GROUP_JOIN, ROLE_USER, R, R, REQUEST(GroupJoin, group_join, .group = "g", .member = 8,
          ONE(partition, GroupJoinPartition, group_join_partition, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_GROUP_RECEIVE, ROLE_USER, R, R, REQUEST(GroupReceive, group_receive, .shard = 1, .topic_partitions = 1,
          .join = PROTO(GroupJoinRequest, group_join_request, .group = "g", .member = 9, .window = 1,
                        ONE(partition, GroupJoinPartition, group_join_partition, .partition_id = ACCESS_PARTITION))) },
        { &native, FRAME_GROUP_FETCH, ROLE_USER, R, R, REQUEST(GroupFetch, group_fetch, .member = ACCESS_MEMBER), TABLE(leased) },
        { &native, FRAME_GROUP_SETTLE, ROLE_USER, R, R, REQUEST(GroupSettle, group_settle), TABLE(settled) },
        { &native, FRAME_GROUP_HOLD, ROLE_USER, R, R, REQUEST(GroupHold, group_hold), TABLE(settled) },
        { &native, FRAME_RESULT_STORE, ROLE_USER, R, R, REQUEST(GroupSettle, group_settle), TABLE(settled) },
        { &native, FRAME_STEP_STORE, ROLE_USER, R, R, REQUEST(Step, step), TABLE(settled) },
        { &native, FRAME_STEP_APPEND, ROLE_USER, W, 0, REQUEST(Step, step, .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_BATCH_LIST, ROLE_USER, D, 0, REQUEST(BatchList, batch_list, .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_RUNS, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_STEP_APPROVE, ROLE_ADMIN, 0, 0, REQUEST(StepApprove, step_approve, .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_RESULT_WAIT, ROLE_USER, R, 0, REQUEST(ResultWait, result_wait, .n_partition_id = 1, .partition_id = (uint64_t[]){ ACCESS_PARTITION }) },
        { &native, FRAME_RESULT_GET, ROLE_USER, R, 0, REQUEST(ResultGet, result_get, .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_GROUP_LEAVE, ROLE_USER, R, R, REQUEST(GroupLeave, group_leave, .group = "g", PARTITION) },
        { &native, FRAME_GROUPS, ROLE_USER, 0, 0, REQUEST(Groups, groups, .shard = 1) },
        { &native, FRAME_GROUPS, ROLE_USER, 0, D, REQUEST(Groups, groups, .shard = 1, .group = "g") },
        { &native, FRAME_GROUP_CHANGE, ROLE_USER, D, M, REQUEST(GroupChange, group_change, .group = "g",
          ONE(partition, GroupChangePartition, group_change_partition, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_GROUP_CHANGE, ROLE_USER, R, M, REQUEST(GroupChange, group_change, .group = "g", .change = DRMQ__PROTO__GROUP_CHANGE__GROUP_START,
          ONE(partition, GroupChangePartition, group_change_partition, .partition_id = ACCESS_PARTITION, .offset = 1000)) },
        { &native, FRAME_GROUP_CONFIG, ROLE_USER, 0, M, REQUEST(GroupConfig, group_config, .group = "g") },
        { &native, FRAME_GROUP_ALTER, ROLE_USER, 0, D, REQUEST(GroupAlter, group_alter, .group = "g") },
        { &native, FRAME_GROUP_ALTER, ROLE_USER, 0, M, REQUEST(GroupAlter, group_alter, .group = "g",
          ONE(setting, GroupStoredSetting, group_stored_setting, .key = 1, .value = 5)) },
        { &native, FRAME_GROUP_ALTER, ROLE_USER, 0, M, REQUEST(GroupAlter, group_alter, .group = "g", .is_worker = true,
          ONE(setting, GroupStoredSetting, group_stored_setting, .key = 6, .value = 5)) },
        { &native, FRAME_GROUP_WHY, ROLE_USER, D, D, REQUEST(GroupWhy, group_why, .group = "g", .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_JOB_LIST, ROLE_USER, R, D, REQUEST(JobList, job_list, .group = "g", .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_JOB_FIND, ROLE_USER, D, 0, REQUEST(JobFind, job_find, .n_partition_id = 1, .partition_id = (uint64_t[]){ ACCESS_PARTITION }) },
        { &native, FRAME_JOB_FIND, ROLE_USER, R, D, REQUEST(JobFind, job_find, .group = "g", .with_details = true, .n_partition_id = 1, .partition_id = (uint64_t[]){ ACCESS_PARTITION }) },
        { &native, FRAME_JOB_CHANGE, ROLE_USER, W, 0, REQUEST(JobChange, job_change, .partition_id = ACCESS_PARTITION) },
        { &native, FRAME_JOB_CHANGE, ROLE_USER, D, M, REQUEST(JobChange, job_change, .group = "g", .partition_id = ACCESS_PARTITION, .action = DRMQ__PROTO__JOB_ACTION__JOB_RUN) },
        { &native, FRAME_JOB_CHANGE, ROLE_USER, R, 0, REQUEST(JobChange, job_change, .partition_id = ACCESS_PARTITION, .action = DRMQ__PROTO__JOB_ACTION__JOB_RETRY) },
        { &native, FRAME_JOB_CHANGE, ROLE_USER, M, 0, REQUEST(JobChange, job_change, .partition_id = ACCESS_PARTITION, .action = DRMQ__PROTO__JOB_ACTION__JOB_DELETE) },
        { &native, FRAME_MIRRORS, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_MIRRORS, ROLE_USER, D, 0, REQUEST(Mirrors, mirrors, NAMED(topic)) },
        { &native, FRAME_TOPIC_CREATE, ROLE_USER, M, 0, REQUEST(TopicCreate, topic_create, ONE(topic, NewTopic, new_topic,
          .name = "t", .if_missing = true, .mirror = PROTO(MirrorSource, mirror_source, .label = "x"))) },
        /* The right to write any topic suffices, which all users here have. tests/security/http.bats has one without it. */
        { &native, FRAME_OUTBOX_REPORT, ROLE_USER, 0, 0, REQUEST(OutboxReport, outbox_report, .database = "shop") },
        { &native, FRAME_MIRROR_REPORT, ROLE_USER, M, 0, REQUEST(MirrorReport, mirror_report, ONE(report, MirrorReport, mirror_report, .topic = "t")) },
        { &native, FRAME_MIRROR_CHANGE, ROLE_USER, M, 0, REQUEST(MirrorChange, mirror_change, ONE(change, MirrorChange, mirror_change, .topic = "t")) },
        { &native, FRAME_MIRROR_FENCE, ROLE_USER, M, 0, REQUEST(MirrorFence, mirror_fence, PARTITION) },
        { &native, FRAME_MIRROR_APPEND, ROLE_USER, M | W, 0, REQUEST(MirrorAppend, mirror_append), TABLE(mirrored) },
        { &native, FRAME_MIRROR_READ, ROLE_USER, R, 0, REQUEST(MirrorRead, mirror_read, PARTITION) },
        { &native, FRAME_MIRROR_SYNC, ROLE_USER, M | R, R, REQUEST(MirrorSync, mirror_sync, ONE(partition, MirrorPartition, mirror_partition,
          .partition_id = ACCESS_PARTITION, ONE(group, MirrorGroup, mirror_group, .name = "g"))) },
        { &native, FRAME_SCHEDULES, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_TRIAL, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_SCHEDULE_CHANGE, ROLE_USER, W, 0, REQUEST(ScheduleChange, schedule_change, .call = 1,
          .action = DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD, .schedule = PROTO(Schedule, schedule, .topic = "t")) },
        { &native, FRAME_SCHEDULE_CHANGE, ROLE_USER, W, 0, REQUEST(ScheduleChange, schedule_change, .call = 1,
          .schedule = PROTO(Schedule, schedule, .partition_id = ACCESS_PARTITION)) },
        { &native, FRAME_ORDERED_MEMBER, ROLE_USER, R, R, REQUEST(OrderedMember, ordered_member, .group = "g", NAMED(topic)) },
        { &native, FRAME_ORDERED_GROUPS, ROLE_USER, 0, D, REQUEST(OrderedGroups, ordered_groups, .group = "g") },

        { &native, FRAME_STATUS, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_NODES, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_RECEIVE_STOP, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_LOCATE, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_SHARDS, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_WATCH, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_METRICS, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_BALANCE, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_ROTATE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_CONFIG, ROLE_MONITOR, 0, 0, EMPTY },
        { &native, FRAME_CONFIG, ROLE_ADMIN, 0, 0, REQUEST(Config, config, .reach = "broker:9092") },
        { &native, FRAME_CONNECTIONS, ROLE_MONITOR, 0, 0, EMPTY },
        { &native, FRAME_CLEAN, ROLE_MONITOR, 0, 0, EMPTY },
        { &native, FRAME_CLEAN, ROLE_ADMIN, 0, 0, REQUEST(Clean, clean, .start = true) },
        { &native, FRAME_SCRUB, ROLE_MONITOR, 0, 0, EMPTY },
        { &native, FRAME_SCRUB, ROLE_ADMIN, 0, 0, REQUEST(Scrub, scrub, .start = true) },
        { &native, FRAME_COLD, ROLE_MONITOR, 0, 0, EMPTY },
        { &native, FRAME_COLD, ROLE_ADMIN, 0, 0, REQUEST(Cold, cold, .action = DRMQ__PROTO__COLD_ACTION__COLD_FLUSH) },
        { &native, FRAME_COLD, ROLE_ADMIN, 0, 0, REQUEST(Cold, cold, .action = DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS) },
        { &native, FRAME_SNAPSHOT_CREATE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_BACKUP, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SNAPSHOT_LIST, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SNAPSHOT_READ, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SNAPSHOT_DELETE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_NODE_CHANGE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SHARD_ADD, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SHARD_CHANGE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_SPLIT, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_TRANSFER_LEADER, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_BALANCE_CHANGE, ROLE_ADMIN, 0, 0, EMPTY },
        { &native, FRAME_CONFIG_CHANGE, ROLE_ADMIN, 0, 0, EMPTY },

        { &native, FRAME_TRANSACTION, ROLE_USER, 0, 0, TRANSACTION(FIND), .on_id = D },
        { &native, FRAME_TRANSACTION, ROLE_USER, 0, 0, TRANSACTION(INIT), .on_id = W },
        { &native, FRAME_TRANSACTION, ROLE_USER, W, 0, TRANSACTION(ADD, PARTITION), .on_id = W },
        { &native, FRAME_TRANSACTION, ROLE_USER, 0, 0, TRANSACTION(COMMIT), .on_id = W },
        { &native, FRAME_TRANSACTIONS, ROLE_USER, 0, 0, REQUEST(Transactions, transactions, .id = "x"), .on_id = D },
        { &native, FRAME_TRANSACTIONS, ROLE_USER, D, 0, REQUEST(Transactions, transactions, PARTITION) },
        { &native, FRAME_PRODUCE, ROLE_USER, W, 0, REQUEST(Produce, produce, IN_TRANSACTION), TABLE(produced), .on_id = W },
        { &native, FRAME_ORDERED_COMMIT, ROLE_USER, 0, 0,
          REQUEST(PositionCommit, position_commit, .group = "g", IN_TRANSACTION), .on_id = W },
        { &native, FRAME_ACCESS_LIST, ROLE_USER, 0, 0, EMPTY },
        { &native, FRAME_ACCESS_LIST, ROLE_ADMIN, 0, 0,
          REQUEST(AccessList, access_list, .list = DRMQ__PROTO__ACCESS_LIST__ACCESS_RULES, .user = "other") },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(USER_ADD) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(USER_REMOVE) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(PASSWORD) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(ROLE) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(ALLOW) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(REVOKE) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(QUOTA) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(USER_ALTER) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(USER_ALTER, .sets_password = true) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(TOKEN_CREATE) },
        { &native, FRAME_ACCESS_CHANGE, ROLE_ADMIN, 0, 0, CHANGE(TOKEN_REVOKE, .token_id = 5) },

        { &kafka, 0, ROLE_USER, W, 0, "h-1 h-1 i1000 i1 s:t i1 i0 i0", .version = 3 }, /* Produce */
        { &kafka, 0, ROLE_USER, W, 0, "b0 h-1 i1000 b2 u b2 i0 b1 b0 b0 b0", .version = 13 }, /* Produce by id */
        { &kafka, 1, ROLE_USER, R, 0, "i-1 i0 i0 i1000 b0 i1 s:t i1 i0 l0 i1000", .version = 4 }, /* Fetch */
        { &kafka, 1, ROLE_USER, R, 0, "i-1 i0 i0 i1000 b0 i0 i-1 b2 u b2 i0 i-1 l0 i-1 l-1 i1000 b0 b0 b1 b1 b0", .version = 13 }, /* Fetch by id */
        { &kafka, 2, ROLE_USER, D, 0, "i-1 i1 s:t i1 i0 l-1", .version = 1 }, /* ListOffsets */
        { &kafka, 3, ROLE_USER, 0, 0, "i-1", .version = 1 }, /* Metadata of all topics */
        { &kafka, 3, ROLE_USER, D, 0, "i1 s:t", .version = 1 }, /* Metadata */
        { &kafka, 3, ROLE_USER, D, 0, "b2 u b0 b0 b0 b0 b0", .version = 12 }, /* Metadata by id */
        { &kafka, 8, ROLE_USER, R, R, "s:g i-1 s: l-1 i1 s:t i1 i0 l0 s:", .version = 2 }, /* OffsetCommit */
        { &kafka, 9, ROLE_USER, D, D, "s:g i1 s:t i1 i0", .version = 1 }, /* OffsetFetch */
        { &kafka, 10, ROLE_USER, 0, 0, "s:g", .version = 0 }, /* FindCoordinator */
        { &kafka, 11, ROLE_USER, 0, R, "s:g i10000 i10000 s: s:consumer i1 s:range i0", .version = 4 }, /* JoinGroup */
        { &kafka, 12, ROLE_USER, 0, R, "s:g i1 s:m", .version = 0 }, /* Heartbeat */
        { &kafka, 13, ROLE_USER, 0, R, "s:g s:m", .version = 0 }, /* LeaveGroup */
        { &kafka, 13, ROLE_USER, 0, R, "s:g i1 s:m h-1", .version = 3 }, /* LeaveGroup */
        { &kafka, 14, ROLE_USER, 0, R, "s:g i1 s:m i0", .version = 0 }, /* SyncGroup */
        { &kafka, 15, ROLE_USER, 0, D, "i1 s:g", .version = 0 }, /* DescribeGroups */
        { &kafka, 16, ROLE_USER, 0, 0, "", .version = 0 }, /* ListGroups */
        { &kafka, 19, ROLE_USER, M, 0, "i1 s:t i1 h1 i0 i0 i0", .version = 0 }, /* CreateTopics */
        { &kafka, 20, ROLE_USER, M, 0, "i1 s:t i0", .version = 0 }, /* DeleteTopics */
        { &kafka, 20, ROLE_USER, M, 0, "b2 b0 u b0 i0 b0", .version = 6 }, /* DeleteTopics by id */
        { &kafka, 21, ROLE_USER, M, 0, "i1 s:t i1 i0 l0 i0", .version = 0 }, /* DeleteRecords */
        { &kafka, 22, ROLE_USER, 0, 0, "h-1 i0", .version = 0 }, /* InitProducerId */
        { &kafka, 24, ROLE_USER, W, 0, "s:x l1 h0 i1 s:t i1 i0", .version = 0, .on_id = W }, /* AddPartitionsToTxn */
        { &kafka, 25, ROLE_USER, 0, R, "s:x l1 h0 s:g", .version = 0, .on_id = W }, /* AddOffsetsToTxn */
        { &kafka, 26, ROLE_USER, 0, 0, "s:x l1 h0 b1", .version = 0, .on_id = W }, /* EndTxn */
        { &kafka, 27, ROLE_ADMIN, 0, 0, "b2 l1 h0 b0 b2 c:t b2 i0 b0 i0 b0 b0", .version = 1 }, /* WriteTxnMarkers */
        { &kafka, 61, ROLE_USER, R, 0, "b2 c:t b2 i0 b0 b0", .version = 0 }, /* DescribeProducers */
        { &kafka, 65, ROLE_USER, 0, 0, "b2 c:x b0", .version = 0, .on_id = D }, /* DescribeTransactions */
        { &kafka, 66, ROLE_USER, 0, 0, "b1 b1 b0", .version = 0 }, /* ListTransactions */
        { &kafka, 28, ROLE_USER, R, R, "s:x s:g l1 h0 i1 s:t i1 i0 l0 s:", .version = 0, .on_id = W }, /* TxnOffsetCommit */
        { &kafka, 32, ROLE_USER, D, 0, "i1 b2 s:t i-1", .version = 0 }, /* DescribeConfigs */
        { &kafka, 32, ROLE_MONITOR, 0, 0, "i1 b4 s: i-1", .version = 0 }, /* DescribeConfigs of a node */
        { &kafka, 33, ROLE_USER, M, 0, "i1 b2 s:t i0 b0", .version = 0 }, /* AlterConfigs */
        { &kafka, 37, ROLE_USER, M, 0, "i1 s:t i2 i-1 i0 b0", .version = 0 }, /* CreatePartitions */
        { &kafka, 42, ROLE_USER, 0, M, "i1 s:g", .version = 0 }, /* DeleteGroups */
        { &kafka, 44, ROLE_USER, M, 0, "i1 b2 s:t i0 b0", .version = 0 }, /* IncrementalAlterConfigs */
        { &kafka, 47, ROLE_USER, D, M, "s:g i1 s:t i1 i0", .version = 0 }, /* OffsetDelete */
        { &kafka, 60, ROLE_USER, 0, 0, "b0 b0", .version = 0 }, /* DescribeCluster */
        { &kafka, 68, ROLE_USER, R, R, "c:g c:m i0 b0 b0 i1000 b2 c:t b0 b0 b0", .version = 0 }, /* ConsumerGroupHeartbeat */
        { &kafka, 69, ROLE_USER, 0, D, "b2 c:g b0 b0", .version = 0 }, /* ConsumerGroupDescribe */
        { &kafka, 76, ROLE_USER, R, R, "c:g c:m i0 b0 b2 c:t b0", .version = 1 }, /* ShareGroupHeartbeat */
        { &kafka, 77, ROLE_USER, 0, D, "b2 c:g b0 b0", .version = 1 }, /* ShareGroupDescribe */
        { &kafka, 78, ROLE_USER, R, R, "c:g c:m i0 i0 i1 i1000 i1 i0 b2 u b2 i0 b1 b0 b0 b1 b0", .version = 1 }, /* ShareFetch */
        { &kafka, 79, ROLE_USER, 0, R, "c:g c:m i1 b1 b0", .version = 1 }, /* ShareAcknowledge */
        { &kafka, 32, ROLE_USER, 0, D, "i1 b32 s:g i-1", .version = 0 }, /* DescribeConfigs of a group */
        { &kafka, 33, ROLE_USER, 0, M, "i1 b32 s:g i0 b1", .version = 0 }, /* AlterConfigs of a group */
        { &kafka, 44, ROLE_USER, 0, M, "i1 b32 s:g i0 b0", .version = 0 }, /* IncrementalAlterConfigs of a group */
        { &kafka, 74, ROLE_USER, 0, 0, "b1 b0", .version = 1 }, /* ListConfigResources */
        { &kafka, 90, ROLE_USER, D, D, "b2 c:g b2 c:t b2 i0 b0 b0 b0", .version = 1 }, /* DescribeShareGroupOffsets */
        { &kafka, 91, ROLE_USER, 0, M, "c:g b1 b0", .version = 0 }, /* AlterShareGroupOffsets */
        { &kafka, 92, ROLE_USER, 0, M, "c:g b1 b0", .version = 0 }, /* DeleteShareGroupOffsets */
        { &kafka, 29, ROLE_ADMIN, 0, 0, "b1 h-1 b1 h-1 h-1 b1 b1", .version = 1 }, /* DescribeAcls */
        { &kafka, 30, ROLE_ADMIN, 0, 0, "i1 b2 s:t b3 s:User:new s:* b3 b3", .version = 1 }, /* CreateAcls */
        { &kafka, 31, ROLE_ADMIN, 0, 0, "i1 b2 s:none b3 h-1 h-1 b1 b1", .version = 1 }, /* DeleteAcls */
        { &kafka, 34, ROLE_ADMIN, 0, 0, "i1 s:none i1 s:t i1 i0", .version = 1 }, /* AlterReplicaLogDirs */
        { &kafka, 35, ROLE_MONITOR, 0, 0, "b0 b0", .version = 3 }, /* DescribeLogDirs */
        { &kafka, 43, ROLE_ADMIN, 0, 0, "b0 i-1 i0", .version = 1 }, /* ElectLeaders */
        { &kafka, 45, ROLE_ADMIN, 0, 0, "i0 b1 b0", .version = 0 }, /* AlterPartitionReassignments */
        { &kafka, 46, ROLE_MONITOR, 0, 0, "i0 b0 b0", .version = 0 }, /* ListPartitionReassignments */
        { &kafka, 48, ROLE_ADMIN, 0, 0, "i0 b0", .version = 0 }, /* DescribeClientQuotas */
        { &kafka, 49, ROLE_ADMIN, 0, 0, "i1 i1 s:user s:new i0 b0", .version = 0 }, /* AlterClientQuotas */
        { &kafka, 50, ROLE_ADMIN, 0, 0, "b0 b0", .version = 0 }, /* DescribeUserScramCredentials */
        { &kafka, 51, ROLE_ADMIN, 0, 0, "b2 c:new b1 b0 b1 b0", .version = 0 }, /* AlterUserScramCredentials */
        { &kafka, 55, ROLE_MONITOR, 0, 0, "b1 b0", .version = 0 }, /* DescribeQuorum */
        { &kafka, 75, ROLE_USER, D, 0, "b2 c:t b0 i1 b-1 b0", .version = 0 }, /* DescribeTopicPartitions */
};
/* clang-format on */

/* The cross product */

static struct access_fixture f;

/* @user is NULL for no login. */
static void
expect(const struct operation *o, const char *user, const char *password, bool is_denied) {
        struct broker_client c;

        o->protocol->connect(&c, &f.node);
        if (user)
                ASSERT_EQ(o->protocol->log_in(&c, user, password),
                          streq(password, ACCESS_PASSWORD));
        /* Twice, because the second decision comes from the cache. */
        for (unsigned i = 0; i < 2; i++)
                if (o->protocol->is_denied(&c, o) != is_denied) {
                        printf("# row %td, %s operation %u, user %s\n",
                               o - operations,
                               o->protocol->name,
                               o->key,
                               user ?: "anonymous");
                        ASSERT_EQ(!is_denied, is_denied);
                }
        broker_client_end(&c);
}

static unsigned all_but(unsigned right) {
        return right == D ? 0 : RIGHTS_ALL & ~right;
}

/* Any right implies D. */
static unsigned just(unsigned right) {
        return right == D ? W : right;
}

/* The user also has all rights on other names. */
static void expect_with(const struct operation *o,
                        const char *user,
                        enum access_role role,
                        unsigned on_topic,
                        unsigned on_group,
                        bool is_denied) {
        access_add_user(&f, user, role);
        access_allow(&f, user, RESOURCE_TOPIC, "t", on_topic);
        access_allow(&f, user, RESOURCE_GROUP, "g", on_group);
        access_allow(&f, user, RESOURCE_TOPIC, "g*", RIGHTS_ALL);
        access_allow(&f, user, RESOURCE_GROUP, "*t", RIGHTS_ALL);
        access_allow(&f,
                     user,
                     RESOURCE_TRANSACTION,
                     "x",
                     streq(user, "lacks-id") ? all_but(o->on_id) : just(o->on_id));
        expect(o, user, ACCESS_PASSWORD, is_denied);
}

static void cross(const struct operation *o) {
        access_fixture_start(&f);
        access_add_user(&f, "other", ROLE_ADMIN);

        expect(o, NULL, NULL, /* is_denied= */ true);
        expect(o, "other", "wrong", /* is_denied= */ true);
        if (o->role > ROLE_USER)
                expect_with(o, "lacks-role", o->role - 1, RIGHTS_ALL, RIGHTS_ALL, true);
        if (o->on_topic)
                expect_with(o, "lacks-topic", o->role, all_but(o->on_topic), RIGHTS_ALL, true);
        if (o->on_group)
                expect_with(o, "lacks-group", o->role, RIGHTS_ALL, all_but(o->on_group), true);
        if (o->on_id)
                expect_with(o, "lacks-id", o->role, RIGHTS_ALL, RIGHTS_ALL, true);
        expect_with(o, "permitted", o->role, just(o->on_topic), just(o->on_group), false);
        access_fixture_done(&f);
}

TEST(every_operation_needs_exactly_its_rights, .timeout_sec = 120) {
        for (size_t i = 0; i < ELEMENTSOF(operations); i++)
                cross(operations + i);
}

static bool has_row(const struct protocol *protocol, unsigned key) {
        for (size_t i = 0; i < ELEMENTSOF(operations); i++)
                if (operations[i].protocol == protocol && operations[i].key == key)
                        return true;
        return false;
}

TEST(every_native_operation_has_a_row) {
        access_fixture_start(&f);
        for (unsigned type = 1; type < _FRAME_TYPE_MAX; type++) {
                const struct operation o = { &native, type, ROLE_ADMIN, 0, 0, EMPTY };

                if (type == FRAME_PEER_HELLO || type == FRAME_LOGIN || type == FRAME_ISSUER ||
                    native_error(&f.admin, &o) == DRMQ_ERROR_UNKNOWN_TYPE)
                        continue;
                if (!has_row(&native, type))
                        printf("# frame type %u needs a row in this file\n", type);
                ASSERT_TRUE(has_row(&native, type));
        }
        access_fixture_done(&f);
}

TEST(every_kafka_api_has_a_row) {
        for (int16_t key = 0; key < METRICS_KAFKA_KEYS; key++) {
                const struct kafka_api *api = kafka_find_api(key);

                if (!api || has_row(&kafka, (unsigned) key))
                        continue;
                printf("# %s has no row, so it must be a part of the login\n", api->wire.name);
                ASSERT_TRUE(key == 17 || key == 18 || key == 36);
        }
}

/* Indirect access */

static void connect_reader(struct broker_client *c, const char *groups) {
        access_add_user(&f, "reader", ROLE_USER);
        access_allow(&f, "reader", RESOURCE_TOPIC, "t", RIGHT_READ);
        access_allow(&f, "reader", RESOURCE_GROUP, groups, RIGHT_READ);
        broker_client_connect(c, &f.node);
        ASSERT_EQ(access_log_in(c, "reader", ACCESS_PASSWORD), DRMQ_ERROR_NONE);
}

static void *call_for(struct broker_client *c, uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(c, broker_client_send(c, type, message, NULL, 0, NULL, 0));

        return broker_reply_message(r, type);
}

TEST(a_failure_report_cannot_reach_the_dead_letters_of_another_group) {
        const void *join = REQUEST(GroupJoin,
                                   group_join,
                                   .group = "other",
                                   .member = 8,
                                   .name = "m",
                                   .window = 1,
                                   ONE(partition,
                                       GroupJoinPartition,
                                       group_join_partition,
                                       .partition_id = ACCESS_PARTITION));
        struct broker_client c;

        access_fixture_start(&f);
        ASSERT_EQ(access_call(&f.admin, FRAME_GROUP_JOIN, join), DRMQ_ERROR_NONE);
        connect_reader(&c, "g");
        for (uint64_t id = ACCESS_GROUP_ID; id <= ACCESS_GROUP_ID + 1; id++) {
                const struct operation o = {
                        .key = FRAME_GROUP_SETTLE,
                        .message =
                                REQUEST(GroupSettle,
                                        group_settle,
                                        ONE(failure, GroupFailure, group_failure, .group_id = id)),
                        .table = &settled,
                        .table_bytes = sizeof(settled),
                };

                ASSERT_EQ(native_is_denied(&c, &o), id != ACCESS_GROUP_ID);
        }
        broker_client_end(&c);
        access_fixture_done(&f);
}

/* There are more hidden groups than fit into one response, and "visible" sorts behind them. */
TEST(the_cursor_of_committed_offsets_names_no_hidden_group) {
        _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;
        struct broker_client c;
        char name[32];

        access_fixture_start(&f);
        for (unsigned i = 0; i <= 4100; i++) {
                (void) snprintf(name, sizeof(name), "hidden%u", i);
                ASSERT_EQ(access_call(&f.admin,
                                      FRAME_POSITION_COMMIT,
                                      REQUEST(PositionCommit,
                                              position_commit,
                                              .group = i == 0 ? "visible" : name,
                                              ONE(position,
                                                  Position,
                                                  position,
                                                  .partition_id = ACCESS_PARTITION))),
                          DRMQ_ERROR_NONE);
        }
        connect_reader(&c, "visible");
        m = call_for(&c, FRAME_GROUPS, REQUEST(Groups, groups, .shard = 1, .positions = true));
        ASSERT_EQ(m->n_position, 0u);
        ASSERT_EQ(m->next_partition_id, ACCESS_PARTITION);
        ASSERT_STREQ(m->next_group, "visible");
        broker_client_end(&c);
        access_fixture_done(&f);
}

TEST(the_cursor_of_ordered_groups_names_no_hidden_group) {
        _cleanup_(message_freep) Drmq__Proto__OrderedGroupsResponse *m = NULL;
        static char names[1000][8];
        char *topics[ELEMENTSOF(names)];
        struct broker_client c;

        for (unsigned i = 0; i < ELEMENTSOF(names); i++) {
                (void) snprintf(names[i], sizeof(names[i]), "h%u", i);
                topics[i] = names[i];
        }
        access_fixture_start(&f);
        for (unsigned i = 0; i <= 12; i++)
                ASSERT_EQ(access_call(&f.admin,
                                      FRAME_ORDERED_MEMBER,
                                      REQUEST(OrderedMember,
                                              ordered_member,
                                              .action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN,
                                              .group = i == 0 ? "visible" : names[i],
                                              .member = "m",
                                              .n_topic = ELEMENTSOF(topics),
                                              .topic = topics)),
                          DRMQ_ERROR_NONE);
        connect_reader(&c, "visible");
        m = call_for(&c, FRAME_ORDERED_GROUPS, REQUEST(OrderedGroups, ordered_groups));
        ASSERT_EQ(m->n_member, 0u);
        ASSERT_STREQ(m->next_group, "visible");
        broker_client_end(&c);
        access_fixture_done(&f);
}
