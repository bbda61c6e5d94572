/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/request-table.h"

#include "drmqd/core/backup/backup.h"
#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/birth.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/load-report.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/cold/control.h"
#include "drmqd/core/front/login-outside.h"
#include "drmqd/core/front/login.h"
#include "drmqd/core/front/permit-rules.h"
#include "drmqd/core/front/relay.h"
#include "drmqd/core/front/rotate.h"
#include "drmqd/core/front/trial-request.h"
#include "drmqd/core/repair/mend.h"
#include "drmqd/core/repair/refill.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/report/outboxes.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/report/users.h"
#include "drmqd/core/report/watch.h"
#include "drmqd/core/service/clean.h"
#include "drmqd/core/service/groups/group-alter.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/schedules/scheduler.h"
#include "drmqd/core/service/jobs/id-guard.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/steps/runner.h"
#include "drmqd/core/service/produce-step.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/transactions/transactions.h"

#define MESSAGE(name) (&drmq__proto__##name##_request__descriptor)

/* clang-format off */
static const struct request_type types[_FRAME_TYPE_MAX] = {
        /* Topics and messages */
        [FRAME_METADATA] = {
                .name = "metadata", .client = handle_metadata,
                .what = "use this cluster", .role = ROLE_USER, .serves_limited = true, .is_change = true,
                .descriptor = MESSAGE(metadata), .check = check_metadata, .describe = describe_metadata },
        [FRAME_LOCATE] = {
                .name = "locate", .client = handle_locate,
                .what = "use this cluster", .role = ROLE_USER, .serves_limited = true },
        [FRAME_PRODUCE] = {
                .name = "produce", .client = handle_produce, .stages = HELD_HANDING_OVER,
                .what = "produce", .role = ROLE_USER, .serves_limited = true,
                .descriptor = MESSAGE(produce), .check = check_produce },
        [FRAME_PRODUCE_ONCE] = {
                .name = "produce_once", .client = handle_produce, .stages = HELD_HANDING_OVER,
                .what = "produce", .role = ROLE_USER, .serves_limited = true,
                .descriptor = MESSAGE(produce), .check = check_produce },
        [FRAME_FETCH] = {
                .name = "fetch", .client = handle_fetch, .stages = SERVED_HANDING_OVER,
                .what = "consume", .role = ROLE_USER, .serves_limited = true,
                .check = check_fetch },
        [FRAME_OFFSETS] = {
                .name = "offsets", .client = handle_offsets,
                .what = "look up offsets", .role = ROLE_USER, .serves_limited = true,
                .descriptor = MESSAGE(offsets), .check = check_offsets },
        [FRAME_PARTITION] = {
                .name = "partition", .client = handle_partition, .peer = handle_partition,
                .what = "describe partitions", .role = ROLE_USER, .serves_limited = true,
                .descriptor = MESSAGE(partition), .check = check_partition },
        [FRAME_TOPIC_CREATE] = {
                .name = "topic_create", .client = handle_topic_create, .trial = TRIAL_OF_ANYONE, .peer = handle_topic_create,
                .what = "create topics", .role = ROLE_USER, .serves_limited = true, .is_change = true,
                .descriptor = MESSAGE(topic_create), .check = check_topic_create,
                .describe = describe_topic_create },
        [FRAME_TOPIC_ALTER] = {
                .name = "topic_alter", .client = handle_topic_alter, .trial = TRIAL_OF_ANYONE, .peer = handle_topic_alter,
                .what = "alter topics", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(topic_alter), .check = check_topic_alter,
                .describe = describe_topic_alter },
        [FRAME_REPLICAS] = {
                .name = "replicas", .client = handle_replicas,
                .what = "describe the replicas of topics", .role = ROLE_USER,
                .descriptor = MESSAGE(replicas), .check = check_replicas },
        [FRAME_REPLICAS_CHANGE] = {
                .name = "replicas_change", .client = handle_replicas_change, .trial = TRIAL_OF_ANYONE, .is_forwarded = true,
                .what = "change the replicas of topics", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(replicas_change), .check = check_replicas_change,
                .describe = describe_replicas_change },
        [FRAME_TOPIC_DELETE] = {
                .name = "topic_delete", .client = handle_topic_delete, .trial = TRIAL_OF_ANYONE, .peer = handle_topic_delete,
                .what = "delete topics", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(topic_delete), .check = check_topic_delete,
                .describe = describe_topic_delete },
        [FRAME_TRIAL] = {
                .name = "trial", .client = handle_trial,
                .what = "try changes", .role = ROLE_USER },
        [FRAME_PURGE] = {
                .name = "purge", .client = handle_purge,
                .what = "purge topics", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(purge), .check = check_purge, .describe = describe_purge },

        /* Groups and committed offsets */
        [FRAME_POSITION_COMMIT] = {
                .name = "position_commit", .client = handle_position_commit, .stages = HELD_HANDING_OVER,
                .what = "commit offsets", .role = ROLE_USER,
                .descriptor = MESSAGE(position_commit), .check = check_commit },
        [FRAME_ORDERED_COMMIT] = {
                .name = "ordered_commit", .client = handle_position_commit, .is_forwarded = true,
                .what = "commit offsets", .role = ROLE_USER,
                .descriptor = MESSAGE(position_commit), .check = check_commit },
        [FRAME_ORDERED_REJECT] = {
                .name = "ordered_reject", .client = handle_ordered_reject,
                .what = "reject messages", .role = ROLE_USER,
                .descriptor = MESSAGE(ordered_reject), .check = check_ordered_reject },
        [FRAME_POSITION_FETCH] = {
                .name = "position_fetch", .client = handle_position_fetch,
                .what = "read committed offsets", .role = ROLE_USER,
                .descriptor = MESSAGE(position_fetch), .check = check_position_fetch },
        [FRAME_ORDERED_OFFSETS] = {
                .name = "ordered_offsets", .client = handle_ordered_offsets, .is_forwarded = true,
                .what = "read committed offsets", .role = ROLE_USER,
                .descriptor = MESSAGE(position_fetch), .check = check_position_fetch },
        [FRAME_GROUP_JOIN] = {
                .name = "group_join", .client = handle_group_join,
                .what = "join groups", .role = ROLE_USER,
                .descriptor = MESSAGE(group_join), .check = check_group_join },
        [FRAME_GROUP_FETCH] = {
                .name = "group_fetch", .client = handle_group_fetch,
                .what = "consume", .role = ROLE_USER,
                .check = check_group_fetch },
        [FRAME_GROUP_RECEIVE] = {
                .name = "group_receive", .client = handle_group_receive,
                .what = "join groups", .role = ROLE_USER,
                .descriptor = MESSAGE(group_receive), .check = check_group_receive },
        [FRAME_RECEIVE_STOP] = {
                .name = "receive_stop", .client = handle_receive_stop,
                .what = "stop receiving", .role = ROLE_USER },
        [FRAME_GROUP_SETTLE] = {
                .name = "group_settle", .client = handle_group_settle, .is_forwarded = true,
                .what = "acknowledge messages", .role = ROLE_USER,
                .descriptor = MESSAGE(group_settle), .check = check_group_settle },
        [FRAME_GROUP_HOLD] = {
                .name = "group_hold", .client = handle_group_hold,
                .what = "hold leases", .role = ROLE_USER,
                .check = check_group_hold },
        [FRAME_GROUP_LEAVE] = {
                .name = "group_leave", .client = handle_group_leave,
                .what = "leave groups", .role = ROLE_USER,
                .descriptor = MESSAGE(group_leave), .check = check_group_leave },
        [FRAME_GROUPS] = {
                .name = "groups", .client = handle_groups, .is_forwarded = true,
                .what = "list groups", .role = ROLE_USER,
                .descriptor = MESSAGE(groups), .check = check_groups },
        [FRAME_GROUP_CHANGE] = {
                .name = "group_change", .client = handle_group_change, .is_forwarded = true,
                .what = "change groups", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(group_change), .check = check_group_change,
                .describe = describe_group_change },
        [FRAME_GROUP_CONFIG] = {
                .name = "group_config", .client = handle_group_config, .is_forwarded = true,
                .what = "configure groups", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(group_config), .check = check_group_config,
                .describe = describe_group_config },
        [FRAME_GROUP_ALTER] = {
                .name = "group_alter", .client = handle_group_alter, .trial = TRIAL_OF_ANYONE, .is_forwarded = true,
                .what = "configure groups", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(group_alter), .check = check_group_alter,
                .describe = describe_group_alter },
        [FRAME_GROUP_WHY] = {
                .name = "group_why", .client = handle_group_why,
                .what = "describe groups", .role = ROLE_USER,
                .descriptor = MESSAGE(group_why), .check = check_group_why },
        [FRAME_RESULT_STORE] = {
                .name = "result_store", .client = handle_result_store,
                .what = "store results", .role = ROLE_USER,
                .check = check_group_hold },
        [FRAME_STEP_STORE] = {
                .name = "step_store", .client = handle_result_store,
                .what = "send follow-up jobs", .role = ROLE_USER,
                .descriptor = MESSAGE(step), .check = check_step },
        [FRAME_STEP_APPEND] = {
                .name = "step_append", .client = handle_step_append,
                .what = "send batches", .role = ROLE_USER,
                .descriptor = MESSAGE(step), .check = check_step },
        [FRAME_STEP_FORWARD] = { .name = "step_forward", .peer = handle_step_forward },
        [FRAME_BATCH_LIST] = {
                .name = "batch_list", .client = handle_batch_list, .peer = handle_batch_list,
                .what = "list batches", .role = ROLE_USER,
                .descriptor = MESSAGE(batch_list), .check = check_batch_list },
        [FRAME_RUNS] = {
                .name = "runs", .client = handle_runs,
                .what = "read the history of runs", .role = ROLE_USER,
                .descriptor = MESSAGE(runs), .check = check_runs },
        [FRAME_STEP_APPROVE] = {
                .name = "step_approve", .client = handle_step_approve,
                .what = "approve a held step", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(step_approve), .describe = describe_step_approval },
        [FRAME_RESULT_GET] = {
                .name = "result_get", .client = handle_result_get, .is_forwarded = true,
                .what = "read results", .role = ROLE_USER,
                .descriptor = MESSAGE(result_get), .check = check_result_get },
        [FRAME_JOB_LIST] = {
                .name = "job_list", .client = handle_job_list,
                .what = "list jobs", .role = ROLE_USER,
                .descriptor = MESSAGE(job_list), .check = check_job_list },
        [FRAME_JOB_IDS] = { .name = "job_ids", .peer = handle_job_ids },
        [FRAME_JOB_FIND] = {
                .name = "job_find", .client = handle_job_find,
                .what = "find jobs", .role = ROLE_USER,
                .descriptor = MESSAGE(job_find), .check = check_job_find },
        [FRAME_JOB_CHANGE] = {
                .name = "job_change", .client = handle_job_change,
                .what = "change jobs", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(job_change), .check = check_job_change,
                .describe = describe_job_change },
        [FRAME_ORDERED_MEMBER] = {
                .name = "ordered_member", .client = handle_ordered_member,
                .what = "join groups", .role = ROLE_USER,
                .descriptor = MESSAGE(ordered_member), .check = check_ordered_member },
        [FRAME_ORDERED_GROUPS] = {
                .name = "ordered_groups", .client = handle_ordered_groups,
                .what = "list groups", .role = ROLE_USER,
                .descriptor = MESSAGE(ordered_groups), .check = check_ordered_groups },

        /* Transactions */
        [FRAME_TRANSACTION] = {
                .name = "transaction", .client = handle_transaction, .is_forwarded = true,
                .what = "use transactions", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(transaction), .check = check_transaction,
                .describe = describe_transaction, .serves_limited = true },
        [FRAME_TRANSACTIONS] = {
                .name = "transactions", .client = handle_transactions, .is_forwarded = true,
                .what = "list transactions", .role = ROLE_USER,
                .descriptor = MESSAGE(transactions), .check = check_transactions },

        /* Schedules. The listing has only those of topics that the client may see. */
        [FRAME_SCHEDULES] = {
                .name = "schedules", .client = handle_schedules, .trial = TRIAL_OF_ANYONE,
                .what = "list schedules", .role = ROLE_USER },
        [FRAME_SCHEDULE_CHANGE] = {
                .name = "schedule_change", .client = handle_schedule_change, .trial = TRIAL_OF_ANYONE,
                .what = "change schedules", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(schedule_change), .check = check_schedule_change,
                .describe = describe_schedule_change },

        /* Mirrors. The listing has only the topics that the client may see. */
        [FRAME_MIRRORS] = {
                .name = "mirrors", .client = handle_mirrors,
                .what = "list mirrors", .role = ROLE_USER,
                .descriptor = MESSAGE(mirrors), .check = check_mirrors },
        [FRAME_MIRROR_REPORT] = {
                .name = "mirror_report", .client = handle_mirror_report,
                .what = "mirror topics", .role = ROLE_USER,
                .descriptor = MESSAGE(mirror_report), .check = check_mirror_report },
        [FRAME_MIRROR_CHANGE] = {
                .name = "mirror_change", .client = handle_mirror_change,
                .what = "change mirrors", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(mirror_change), .check = check_mirror_change,
                .describe = describe_mirror_change },
        [FRAME_MIRROR_FENCE] = {
                .name = "mirror_fence", .client = handle_mirror_fence,
                .what = "change mirrors", .role = ROLE_USER,
                .descriptor = MESSAGE(mirror_fence), .check = check_mirror_fence },
        [FRAME_MIRROR_APPEND] = {
                .name = "mirror_append", .client = handle_mirror_append, .stages = HELD_HANDING_OVER,
                .what = "mirror topics", .role = ROLE_USER,
                .check = check_mirror_append },
        [FRAME_MIRROR_READ] = {
                .name = "mirror_read", .client = handle_mirror_read,
                .what = "read topics for a mirror", .role = ROLE_USER,
                .descriptor = MESSAGE(mirror_read), .check = check_mirror_read },
        [FRAME_MIRROR_SYNC] = {
                .name = "mirror_sync", .client = handle_mirror_sync,
                .what = "mirror groups", .role = ROLE_USER,
                .descriptor = MESSAGE(mirror_sync), .check = check_mirror_sync },

        /* The state of the cluster. Clients need it to find leaders. Metrics are filtered. */
        [FRAME_STATUS] = {
                .name = "status", .client = handle_status, .stages = SERVED_STARTING | SERVED_STOPPING,
                .what = "read the cluster's status", .role = ROLE_USER },
        [FRAME_NODES] = {
                .name = "nodes", .client = handle_nodes, .stages = SERVED_STARTING | SERVED_STOPPING,
                .what = "list the cluster's nodes", .role = ROLE_USER },
        [FRAME_SHARDS] = {
                .name = "shards", .client = handle_shards, .peer = handle_shards, .stages = SERVED_STOPPING,
                .what = "list the cluster's shards", .role = ROLE_USER },
        [FRAME_WATCH] = {
                .name = "watch", .client = handle_watch,
                .what = "watch the cluster's events", .role = ROLE_USER },
        [FRAME_OUTBOX_REPORT] = {
                .name = "outbox_report", .client = handle_outbox_report,
                .what = "report an outbox", .role = ROLE_USER,
                .descriptor = MESSAGE(outbox_report), .check = check_outbox_report },
        [FRAME_METRICS] = {
                .name = "metrics", .client = handle_metrics, .stages = SERVED_STOPPING,
                .what = "read the cluster's metrics", .role = ROLE_USER },
        [FRAME_BALANCE] = {
                .name = "balance", .client = handle_balance,
                .what = "read the cluster's balance", .role = ROLE_USER },
        [FRAME_CONFIG] = {
                .name = "config", .client = handle_config,
                .what = "read the cluster's settings", .cluster_right = RIGHT_DESCRIBE_CONFIGS, .role = ROLE_MONITOR },
        [FRAME_ROTATE] = {
                .name = "rotate", .client = handle_rotate,
                .what = "rotate the cluster's keys", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(rotate), .describe = describe_rotate },
        [FRAME_CONNECTIONS] = {
                .name = "connections", .client = handle_connections,
                .what = "list the cluster's connections", .cluster_right = RIGHT_DESCRIBE, .role = ROLE_MONITOR },
        [FRAME_CLEAN] = {
                .name = "clean", .client = handle_clean,
                .what = "use the cluster's cleaner", .role = ROLE_MONITOR, .is_change = true,
                .descriptor = MESSAGE(clean), .check = check_clean, .describe = describe_clean },
        [FRAME_SCRUB] = {
                .name = "scrub", .client = handle_scrub, .stages = SERVED_STARTING | SERVED_STOPPING,
                .what = "use the cluster's scrubber", .role = ROLE_MONITOR, .is_change = true,
                .descriptor = MESSAGE(scrub), .check = check_scrub, .describe = describe_scrub },
        [FRAME_COLD] = {
                .name = "cold", .client = handle_cold, .is_forwarded = true,
                .what = "use the cluster's cold storage", .role = ROLE_MONITOR, .is_change = true,
                .descriptor = MESSAGE(cold), .check = check_cold, .describe = describe_cold },

        /* Administration */
        [FRAME_SNAPSHOT_CREATE] = {
                .name = "snapshot_create", .client = handle_snapshot_create,
                .what = "create backups of the cluster", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(snapshot_create), .describe = describe_backup_create },
        [FRAME_BACKUP] = {
                .name = "backup", .client = handle_backup,
                .what = "create backups of the cluster", .role = ROLE_ADMIN, .is_change = true },
        [FRAME_SNAPSHOT_LIST] = {
                .name = "snapshot_list", .client = handle_snapshot_list,
                .what = "list the cluster's backups", .role = ROLE_ADMIN },
        [FRAME_SNAPSHOT_READ] = {
                .name = "snapshot_read", .client = handle_snapshot_read, .peer = handle_snapshot_read,
                .what = "read the cluster's backups", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(snapshot_read), .describe = describe_backup_read },
        [FRAME_SNAPSHOT_DELETE] = {
                .name = "snapshot_delete", .client = handle_snapshot_delete, .peer = handle_snapshot_delete,
                .what = "delete the cluster's backups", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(snapshot_delete), .describe = describe_backup_delete },
        [FRAME_NODE_CHANGE] = {
                .name = "node_change", .client = handle_node_change,
                .what = "change the cluster's nodes", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(node_change), .describe = describe_node_change },
        [FRAME_SHARD_ADD] = {
                .name = "shard_add", .client = handle_shard_add,
                .what = "add a shard to the cluster", .role = ROLE_ADMIN, .is_change = true },
        [FRAME_SHARD_CHANGE] = {
                .name = "shard_change", .client = handle_shard_change,
                .what = "change a shard of the cluster", .cluster_right = RIGHT_ALTER, .role = ROLE_ADMIN, .is_change = true },
        [FRAME_SPLIT] = {
                .name = "split", .client = handle_split, .is_forwarded = true,
                .what = "split a shard of the cluster", .role = ROLE_ADMIN, .is_change = true },
        [FRAME_TRANSFER_LEADER] = {
                .name = "transfer_leader", .client = handle_transfer_leader, .peer = handle_preference,
                .what = "move a leader of the cluster", .cluster_right = RIGHT_ALTER, .role = ROLE_ADMIN, .is_change = true },
        [FRAME_BALANCE_CHANGE] = {
                .name = "balance_change", .client = handle_balance_change,
                .what = "change the cluster's balancer", .role = ROLE_ADMIN, .is_change = true },
        [FRAME_CONFIG_CHANGE] = {
                .name = "config_change", .client = handle_config_change, .trial = TRIAL_OF_ADMIN, .is_forwarded = true,
                .what = "change the cluster's settings", .role = ROLE_ADMIN, .is_change = true,
                .descriptor = MESSAGE(config_change), .describe = describe_config_change },

        /* Users. Anyone may log in. */
        [FRAME_LOGIN] = {
                .name = "login", .client = handle_login, .stages = SERVED_STARTING | SERVED_STOPPING,
                .what = "log in", .role = ROLE_USER },
        [FRAME_ISSUER] = {
                .name = "issuer", .client = handle_issuer, .stages = SERVED_STOPPING,
                .what = "ask for the identity provider", .role = ROLE_USER },
        [FRAME_ACCESS_LIST] = {
                .name = "access_list", .client = handle_access_list, .trial = TRIAL_OF_ADMIN,
                .what = "list the cluster's users", .role = ROLE_USER, .serves_limited = true,
                .descriptor = MESSAGE(access_list), .check = check_access_list },
        [FRAME_ACCESS_CHANGE] = {
                .name = "access_change", .client = handle_access_change, .trial = TRIAL_OF_ADMIN, .peer = handle_access_change,
                .what = "change the cluster's users", .role = ROLE_USER, .is_change = true,
                .descriptor = MESSAGE(access_change), .check = check_access_change,
                .describe = describe_access_change },

        /* Requests between nodes */
        [FRAME_BIRTH] = { .name = "birth", .peer = handle_birth },
        [FRAME_JOIN] = { .name = "join", .peer = handle_join },
        [FRAME_CATCH_UP_OFFER] = { .name = "catch_up_offer", .peer = handle_catch_up_offer },
        [FRAME_CATCH_UP_OPEN] = { .name = "catch_up_open", .peer = handle_catch_up_open },
        [FRAME_CATCH_UP_READ] = { .name = "catch_up_read", .peer = handle_catch_up_read },
        [FRAME_CATCH_UP_CLOSE] = { .name = "catch_up_close", .peer = handle_catch_up_close },
        [FRAME_ENTRY_READ] = { .name = "entry_read", .peer = handle_entry_read },
        [FRAME_RANGE_READ] = { .name = "range_read", .peer = handle_range_read },
        [FRAME_VERIFY] = { .name = "verify", .peer = handle_verify },
        [FRAME_BACKUP_STEP] = { .name = "backup_step", .peer = handle_backup_step },
        [FRAME_LOAD] = { .name = "load", .peer = handle_load },
        [FRAME_RELAY] = { .name = "relay", .peer = handle_relay },
        [FRAME_SPLIT_REPORT] = { .name = "split_report", .peer = handle_split_report },
        [FRAME_TRANSACTION_PEER] = { .name = "transaction_peer", .peer = handle_transaction_peer },

        /* Frames that the links between nodes handle without a request */
        [FRAME_PEER_HELLO] = { .name = "peer_hello" },
        [FRAME_PEER_PROOF] = { .name = "peer_proof" },
        [FRAME_RAFT] = { .name = "raft" },
        [FRAME_APPEND] = { .name = "append" },
        [FRAME_PEER_PING] = { .name = "peer_ping" },
        [FRAME_APPEND_PART] = { .name = "append_part" },

        /* Requests of a type that has no handler are counted under this name. */
        [FRAME_ERROR] = { .name = "unknown" },
        [FRAME_THROTTLE] = { .name = "throttle", .is_notice = true },
};
/* clang-format on */

const struct request_type *request_type_find(uint16_t type) {
        return type < _FRAME_TYPE_MAX && types[type].name ? types + type : NULL;
}

const char *request_type_label(uint16_t type) {
        const struct request_type *t = request_type_find(type);

        return t && !t->is_notice ? t->name : NULL;
}
