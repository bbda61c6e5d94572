/* SPDX-License-Identifier: Apache-2.0 */
/* Every operation of the log: its code, feature level, effect, fields and text. See state/operation.h. */
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "base/companions.h"
#include "base/text/job-result.h"
#include "state/cluster/outbox-reports.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/leases/group-receive.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-progress.h"
#include "state/groups/settings/group-slots.h"
#include "state/groups/settings/group-stored.h"
#include "state/groups/jobs/roles.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/positions/last-use.h"
#include "state/groups/leases/stalls.h"
#include "state/groups/positions/starts.h"
#include "state/operation-text.h"
#include "state/topics/topic-configs.h"
#include "state/groups/jobs/replacements.h"

static int apply_access(struct state *s, struct operation *op) {
        return access_apply(&s->access, op->rest);
}

static int apply_topic_delete(struct state *s, struct operation *op) {
        stored_forget_workers(s, op->name);
        return state_apply_topic_delete(s, op);
}

static int apply_cold(struct state *s, struct operation *op) {
        return cold_apply(s, op->rest);
}

static int apply_mirror(struct state *s, struct operation *op) {
        return mirror_apply(s, op->rest);
}

static int apply_mirrored(struct state *s, struct operation *op) {
        return mirror_apply_group_op(s, op->rest);
}

/* clang-format off */
#define FIELD(member, ...) { #member, offsetof(struct operation, member), .type = __VA_ARGS__ }
#define U8(member) FIELD(member, OPERAND_U8)
#define ULEB(member) FIELD(member, OPERAND_ULEB)
#define LE64(member) FIELD(member, OPERAND_LE64)
#define STRING(member, max) FIELD(member, OPERAND_STRING, .max_length = (max))
#define NAME(member) STRING(member, TOPIC_NAME_MAX)
#define BLOB FIELD(n, OPERAND_BLOB)
#define LIST(...) FIELD(n, OPERAND_LIST, .item = { __VA_ARGS__ })
#define PAIRS LIST(OPERAND_ULEB, OPERAND_ULEB)
#define PRODUCER FIELD(producer, OPERAND_PRODUCER)
#define RANGE ULEB(group_id), ULEB(n_resets), ULEB(offset), ULEB(n_more)
#define JOIN NAME(group), ULEB(partition_id), ULEB(offset), LE64(member), STRING(name, MEMBER_NAME_MAX), \
        ULEB(window), ULEB(duration_ms), ULEB(tries), ULEB(min_ms), ULEB(max_ms)
#define JOINS "{name} ({member}) joins {group} at {partition}, from offset {offset}, window {window}"

static const struct operation_type policy_rows[] = {
        [POLICY_OP_ENABLE] = { 6, .text = "enable policies" },
        [POLICY_OP_TOPIC] = { 6, policy_apply_topic, { NAME(name) },
                .text = "settings of {name}: ", .describe = text_of_policy },
        [POLICY_OP_PARTITION] = { 6, policy_apply_partition, { ULEB(partition_id) },
                .text = "settings of {partition}: ", .describe = text_of_policy },
        [POLICY_OP_TRIM] = { 6, policy_apply_trim,
                { ULEB(partition_id), ULEB(offset), ULEB(n_bytes) },
                .text = "trim {partition} below offset {offset}" },
        [POLICY_OP_PURGE] = { 6, policy_apply_trim, { ULEB(partition_id), ULEB(offset) },
                .text = "purge {partition} below offset {offset}" },
        [POLICY_OP_FORGET] = { 15, policy_apply_forget, { ULEB(partition_id) },
                .text = "forget the ids and error texts of the purged jobs of {partition}" },
        [POLICY_OP_ACKED] = { 6, policy_apply_acked, { ULEB(partition_id), PAIRS },
                .text = "delete {n} acknowledged range(s) of {partition}" },
        [POLICY_OP_FINISHED] = { 11, policy_apply_acked, { ULEB(partition_id), PAIRS },
                .text = "delete {n} acknowledged range(s) of {partition}, with their marks" },
        [POLICY_OP_EXPIRE] = { 6, policy_apply_expire, { ULEB(time_ms) },
                .text = "delete what expired up to ", .describe = text_of_time },
        [POLICY_OP_KEEP_EXPIRY] = { 13, policy_apply_keep_expiry,
                .text = "keep expiry times in checkpoints" },
        [POLICY_OP_KEEP_ENDS] = { 15, policy_apply_keep_ends,
                .text = "keep the ends of expiring jobs in checkpoints" },
        [POLICY_OP_COMPACT] = { 6, horizons_apply, .text = "compact keys up to here" },
        [POLICY_OP_COMPACT_ONE] = { 15, horizons_apply, { ULEB(partition_id) },
                .text = "compact the keys of {partition} up to here" },
        [POLICY_OP_COMPACTED] = { 6, horizons_apply, { ULEB(index) },
                .text = "all members have compacted up to index {index}" },
        [POLICY_OP_TOMBSTONES] = { 6, horizons_apply, { ULEB(partition_id), ULEB(offset) },
                .text = "drop tombstones of {partition} below offset {offset}" },
        [POLICY_OP_REMOVED] = { 6, horizons_apply,
                { ULEB(partition_id), ULEB(number), ULEB(n_bytes) },
                .text = "{number} message(s) of {partition} have been removed" },
        [POLICY_OP_CONFIGS] = { 8, topic_configs_apply,
                { NAME(name), STRING(text, CONFIG_ALL_MAX) }, .describe = text_of_configs },
        [POLICY_OP_AGED] = { 8, horizons_apply,
                { ULEB(partition_id), ULEB(offset), ULEB(n_bytes) },
                .text = "{partition} may be compacted below offset {offset}" },
};
static const struct operation_table policy_operations = { policy_rows, ELEMENTSOF(policy_rows) };

static const struct operation_type ordered_rows[] = {
        [ORDERED_OP_JOIN] = { 6, ordered_apply,
                { NAME(group), NAME(name), ULEB(duration_ms), LIST(OPERAND_BLOB) },
                .text = "ordered group {group}: {name} joins, session timeout in ms {duration_ms}" },
        [ORDERED_OP_LEAVE] = { 6, ordered_apply, { NAME(group), NAME(name), ULEB(number) },
                .text = "ordered group {group}: {name} leaves, generation {number}" },
        [ORDERED_OP_RELEASE] = { 6, ordered_apply, { NAME(group), NAME(name), ULEB(number) },
                .text = "ordered group {group}: {name} releases revoked partitions, generation {number}" },
        [ORDERED_OP_TARGET] = { 6, ordered_apply, { NAME(group), NAME(name), LIST(OPERAND_ULEB) },
                .text = "ordered group {group}: {name|nobody} is the new target, number of partitions {n}" },
        [ORDERED_OP_DETAILS] = { 6, ordered_apply, { NAME(group), NAME(name), BLOB },
                .text = "ordered group {group}: {name} has details, bytes {n}" },
        [ORDERED_OP_REPLACE] = { 6, ordered_apply, { NAME(group), NAME(name), ULEB(number), BLOB },
                .text = "ordered group {group}: the group is replaced, generation {number}" },
};
static const struct operation_table ordered_operations = { ordered_rows, ELEMENTSOF(ordered_rows) };

static const struct operation_type schedule_rows[] = {
        [SCHEDULE_OP_ADD] = { 8, schedule_apply, { LE64(call) }, .describe = text_of_schedule },
        [SCHEDULE_OP_PAUSE] = { 8, schedule_apply,
                { LE64(call), LE64(id), ULEB(time_ms), ULEB(min_ms) }, .text = "pause schedule {id}" },
        [SCHEDULE_OP_RESUME] = { 8, schedule_apply,
                { LE64(call), LE64(id), ULEB(time_ms), ULEB(min_ms) }, .text = "resume schedule {id}" },
        [SCHEDULE_OP_REMOVE] = { 8, schedule_apply,
                { LE64(call), LE64(id), ULEB(time_ms), ULEB(min_ms) }, .text = "remove schedule {id}" },
        [SCHEDULE_OP_REPLACE] = { 9, schedule_apply, { LE64(call), LE64(id), ULEB(index) },
                .text = "replace schedule {id}: ", .describe = text_of_schedule },
        [SCHEDULE_OP_ADD_NO_OVERLAP] = { 13, schedule_apply, { LE64(call) },
                .text = "without overlap: ", .describe = text_of_schedule },
        [SCHEDULE_OP_REPLACE_NO_OVERLAP] = { 13, schedule_apply, { LE64(call), LE64(id), ULEB(index) },
                .text = "replace schedule {id} without overlap: ", .describe = text_of_schedule },
};
static const struct operation_table schedule_operations = { schedule_rows, ELEMENTSOF(schedule_rows) };

static const struct operation_type split_rows[] = {
        [SPLIT_OP_PLAN] = { 10, split_apply_plan,
                { ULEB(shard), ULEB(number), ULEB(kind), U8(flag), LIST(OPERAND_ULEB) }, .changes_cluster = true,
                .text = "plan to split {n} partition(s) of shard {shard} off to shard {number}" },
        [SPLIT_OP_CANCEL] = { 10, split_apply_step, { ULEB(shard) }, .changes_cluster = true,
                .text = "cancel the split of shard {shard}" },
        [SPLIT_OP_PLACE] = { 10, split_apply_step, { ULEB(shard) }, .changes_cluster = true,
                .text = "the partitions split off from shard {shard} are on their new shard" },
        [SPLIT_OP_END] = { 10, split_apply_step, { ULEB(shard) }, .changes_cluster = true,
                .text = "the split of shard {shard} has ended" },
        [SPLIT_OP_TIE] = { 10, split_apply_tie, { NAME(name), ULEB(id) },
                .text = "keep {name} with the topic of partition {id}" },
        [SPLIT_OP_DIVIDE] = { 10, moved_apply_divide,
                { ULEB(id), ULEB(shard), ULEB(number), LIST(OPERAND_ULEB) },
                .text = "split {n} partition(s) off to shard {number}" },
        [SPLIT_OP_DECLINE] = { 10, moved_apply_decline, { ULEB(id) }, .text = "decline split {id}" },
        [SPLIT_OP_RELEASE] = { 10, moved_apply_release, { ULEB(number) },
                .text = "drop the messages that have moved to shard {number}" },
        [SPLIT_OP_ASSIGN] = { 10, split_apply_assign, { ULEB(id), ULEB(shard) }, .changes_cluster = true,
                .text = "partition {id} is on shard {shard}" },
        [SPLIT_OP_YIELD] = { 10, moved_apply_yield,
                { ULEB(id), ULEB(shard), ULEB(number), LIST(OPERAND_ULEB) },
                .text = "end any split, and leave {n} partition(s) to shard {number}" },
};
const struct operation_table split_operations = { split_rows, ELEMENTSOF(split_rows) };

static const struct operation_type admin_rows[] = {
        [ADMIN_TOPIC_CREATE] = { 1, state_apply_topic, { NAME(name), ULEB(number), ULEB(id) },
                .text = "create {name}: {number} partition(s), ids from {id}" },
        [ADMIN_TOPIC_EXTEND] = { 1, state_apply_topic, { NAME(name), ULEB(number), ULEB(id) },
                .text = "extend {name}: {number} partition(s), ids from {id}" },
        [ADMIN_TOPIC_DELETE] = { 1, apply_topic_delete, { NAME(name) }, .text = "delete {name}" },
        [ADMIN_TOPIC_RENAME] = { 12, state_apply_topic_rename, { NAME(name), STRING(text, TOPIC_NAME_MAX) },
                .text = "rename {name} to {text}" },
        [ADMIN_PARTITION_DROP] = { 1, state_apply_drop, { ULEB(partition_id) },
                .text = "drop {partition}" },
        [ADMIN_PARTITION_DELETE] = { 15, cold_apply_delete, { ULEB(partition_id) },
                .text = "drop {partition}, and let its objects wait" },
        [ADMIN_LOG_START] = { 1, state_apply_log_start, { ULEB(index), PAIRS },
                .text = "drop entries up to {index}, first offsets of {n} partition(s)" },
        [ADMIN_LOSS] = { 1, NULL, { ULEB(index), ULEB(number) },
                .text = "accepted loss of entries {index} to {number}" },
        [ADMIN_NODE_SET] = { 1, cluster_apply_node,
                { ULEB(id), LE64(number), STRING(text, NODE_ADDRESS_MAX), U8(kind) },
                .text = "node {id} at {text} is ", .describe = text_of_node, .changes_cluster = true },
        [ADMIN_NODE_REMOVE] = { 1, cluster_apply_node_remove, { ULEB(id) },
                .text = "node {id} is removed", .changes_cluster = true },
        [ADMIN_SHARD_SET] = { 1, cluster_apply_shard,
                .describe = text_of_shard, .changes_cluster = true },
        [ADMIN_TOPIC_CREATE_ON] = { 1, state_apply_topic,
                { NAME(name), ULEB(number), ULEB(id), LIST(OPERAND_ULEB) }, .changes_cluster = true,
                .text = "create {name}: {number} partition(s), ids from {id}", .describe = text_of_shards },
        [ADMIN_TOPIC_EXTEND_ON] = { 1, state_apply_topic,
                { NAME(name), ULEB(number), ULEB(id), LIST(OPERAND_ULEB) }, .changes_cluster = true,
                .text = "extend {name}: {number} partition(s), ids from {id}", .describe = text_of_shards },
        [ADMIN_FEATURE_LEVEL] = { 1, cluster_apply_feature_level, { ULEB(number) },
                .text = "feature level {number}", .changes_cluster = true },
        [ADMIN_SETTING] = { 3, cluster_apply_setting,
                { STRING(name, SETTING_KEY_MAX), STRING(text, SETTING_VALUE_MAX) },
                .describe = text_of_setting, .changes_cluster = true },
        [ADMIN_CALL] = { 4, state_apply_call, { LE64(call) }, .text = "idempotency key {call}" },
        [ADMIN_POLICY] = { 6, policies_enable, .family = &policy_operations },
        [ADMIN_ORDERED] = { 6, .family = &ordered_operations },
        [ADMIN_NODE_LABELS] = { 7, placement_apply_labels,
                { ULEB(id), STRING(name, NODE_RACK_MAX), ULEB(kind) },
                .text = "node {id} has rack {name|-} and roles ", .describe = text_of_roles, .changes_cluster = true },
        [ADMIN_SHARD_CLASS] = { 7, placement_apply_class,
                { ULEB(shard), ULEB(number), ULEB(flag) }, .changes_cluster = true,
                .text = "shard {shard} is for {flag||rack-aware }topics with {number} replica(s)" },
        [ADMIN_ACCESS] = { 7, apply_access, .describe = text_of_access },
        [ADMIN_BALANCING] = { 7, balancing_apply, { ULEB(shard), U8(flag) },
                .describe = text_of_balancing, .changes_cluster = true },
        [ADMIN_GROUP_CONFIG] = { 8, group_config_apply,
                { NAME(group), STRING(name, GROUP_CONFIG_TEXT_MAX), STRING(text, GROUP_CONFIG_TEXT_MAX) },
                .text = "group {group}: ", .describe = text_of_setting },
        [ADMIN_GROUP_SLOTS] = { 11, slots_apply_request,
                { NAME(group), U8(kind), ULEB(shard), ULEB(index), ULEB(epoch), ULEB(number), ULEB(window), U8(flag), ULEB(duration_ms) },
                .text = "shard {shard} uses {number} slots of group {group} and wants {window}: version {index} to {epoch}, flags {flag}, kind {kind}, full in {duration_ms} ms" },
        [ADMIN_TRANSACTION_SLOT] = { 8, transaction_apply_slot, { ULEB(number), ULEB(shard) },
                .text = "transactional ids of slot {number} are on shard {shard}" },
        [ADMIN_SCHEDULE] = { 8, .family = &schedule_operations },
        [ADMIN_MIRROR] = { 8, apply_mirror, .describe = text_of_mirror },
        [ADMIN_COLD] = { 8, apply_cold, .describe = text_of_cold },
        [ADMIN_SPLIT] = { 10, .family = &split_operations },
        [ADMIN_OUTBOX_REPORT] = { 13, outbox_record_apply,
                { ULEB(index), STRING(group, OUTBOX_TEXT_MAX), STRING(text, OUTBOX_TEXT_MAX), STRING(name, USER_NAME_MAX),
                  ULEB(id), U8(flag), ULEB(time_ms), ULEB(duration_ms), PAIRS },
                .text = "outbox {index}: {name} reports on database {group}" },
        [ADMIN_TARGET] = { 10, target_apply,
                { ULEB(partition_id), U8(kind), ULEB(number), U8(flag), ULEB(index), LIST(OPERAND_ULEB) },
                .text = "{kind|no|pending|restored|held|previous} target of {partition}: {flag||rack-aware }class {number}",
                .describe = text_of_nodes, .changes_cluster = true },
};
const struct operation_table admin_operations = { admin_rows, ELEMENTSOF(admin_rows) };

static const struct operation_type transaction_rows[] = {
        [TRANSACTION_OP_STATUS] = { 8, transaction_apply_status,
                { STRING(name, TRANSACTION_ID_MAX) }, .describe = text_of_transaction },
        [TRANSACTION_OP_ADD] = { 8, transaction_apply_add,
                { STRING(name, TRANSACTION_ID_MAX), PAIRS }, .text = "transaction of {name}: add {n} partition(s)" },
        [TRANSACTION_OP_FORGET] = { 8, transaction_apply_forget,
                { STRING(name, TRANSACTION_ID_MAX) }, .text = "forget transactional id {name}" },
        [TRANSACTION_OP_OPEN] = { 8, transaction_apply_open,
                { PRODUCER, ULEB(number), STRING(name, TRANSACTION_ID_MAX), ULEB(duration_ms) },
                .text = "open transaction {number} of {name}: {producer}" },
        [TRANSACTION_OP_OFFSET] = { 8, transaction_apply_offset,
                { LE64(id), NAME(group), ULEB(partition_id), BLOB },
                .text = "{group} at {partition} ", .describe = text_of_pending_offset },
        [TRANSACTION_OP_END] = { 8, transaction_apply_end,
                { PRODUCER, ULEB(number), U8(flag) }, .text = "{flag|abort|commit} transaction {number}: {producer}" },
        [TRANSACTION_OP_DEPEND] = { 8, transaction_apply_dependency,
                { ULEB(shard), ULEB(index) }, .text = "transactions depend on ", .describe = text_of_dependency },
};
const struct operation_table transaction_operations = { transaction_rows, ELEMENTSOF(transaction_rows) };

const struct operation_type position_operation = { 1, state_apply_position,
        { NAME(group), ULEB(partition_id), ULEB(offset) }, .text = "{group} at {partition} {offset}" };

static const struct operation_type group_rows[] = {
        [GROUP_OP_JOIN] = { 2, group_apply_join, { JOIN }, .text = JOINS, .has_result = true },
        [GROUP_OP_LEAVE] = { 2, group_apply_leave, { ULEB(group_id), LE64(member), U8(kind) },
                .text = "group {group_id}: {member} {kind|is lost|leaves|leaves and keeps its leases|"
                        "leaves and returns messages that were not used}", .has_result = true },
        [GROUP_OP_SETTLE] = { 2, group_apply_settle,
                { U8(kind), RANGE, ULEB(delivery), ULEB(duration_ms) },
                .text = "group {group_id}: {range} ", .describe = text_of_outcome, .has_result = true },
        [GROUP_OP_TICK] = { 2, group_apply_tick,
                .text = "redeliver due messages", .has_result = true },
        [GROUP_OP_CHANGE] = { 2, group_apply_change,
                { U8(kind), NAME(group), ULEB(partition_id), ULEB(offset) },
                .text = "{kind|pause|resume|delete|reset|create or reset} {group} at {partition}",
                .describe = text_of_change, .has_result = true },
        [GROUP_OP_PASS] = { 2, group_apply_pass, { RANGE, ULEB(time_ms) },
                .text = "group {group_id}: {range} skipped: ", .describe = text_of_pass, .has_result = true },
        [GROUP_OP_CALL] = { 4, state_apply_call, { LE64(call) },
                .text = "idempotency key {call}", .has_result = true },
        [GROUP_OP_KEY] = { 6, keys_apply, { FIELD(hash, OPERAND_HASH), LE64(id), ULEB(number), PAIRS },
                .text = "idempotency key {hash}", .has_result = true },
        [GROUP_OP_OWNED_KEY] = { 9, keys_apply,
                { ULEB(member), FIELD(hash, OPERAND_HASH), LE64(id), ULEB(number), PAIRS },
                .text = "idempotency key {hash} of owner {member}" },
        [GROUP_OP_HOLD] = { 6, group_apply_hold,
                { ULEB(group_id), ULEB(n_resets), ULEB(offset), ULEB(delivery), ULEB(duration_ms), LE64(member) },
                .text = "group {group_id}: {offset} held for {duration_ms} ms, delivery {delivery}", .has_result = true },
        [GROUP_OP_RECEIVE] = { 11, group_apply_receive,
                { NAME(group), LE64(member), STRING(name, MEMBER_NAME_MAX), ULEB(window), ULEB(duration_ms), ULEB(tries), LIST(OPERAND_ULEB) },
                .text = "{name} ({member}) receives up to {window} message(s) of {group} from {n} partition(s)", .has_result = true },
        [GROUP_OP_RETURN] = { 11, group_apply_return, { ULEB(group_id), ULEB(offset), LE64(member) },
                .text = "group {group_id}: {member} returns {offset} unused", .has_result = true },
        [GROUP_OP_PROGRESS] = { 11, job_progress_apply,
                { ULEB(group_id), ULEB(n_resets), ULEB(offset), ULEB(delivery), STRING(text, PROGRESS_BYTES_MAX) },
                .text = "group {group_id}: {offset} reports progress, delivery {delivery}", .has_result = true },
        [GROUP_OP_USE] = { 11, last_use_apply, { U8(kind), NAME(group), ULEB(partition_id), ULEB(time_ms) },
                .text = "{kind|track the use of|renew|expire} {group|groups} at {partition}", .has_result = true },
        [GROUP_OP_UNMARK] = { 11, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "group {id}: forget the finished jobs from {offset} on that were due early", .has_result = true },
        [GROUP_OP_INDEX_DELAYS] = { 6, group_apply_index,
                .text = "enable the delay index", .has_result = true },
        [GROUP_OP_METADATA] = { 6, position_metadata_apply,
                { NAME(group), ULEB(partition_id), STRING(text, POSITION_METADATA_MAX) }, .describe = text_of_metadata },
        [GROUP_OP_EXTRAS] = { 8, position_extras_apply,
                { NAME(group), ULEB(partition_id), ULEB(epoch), ULEB(number) }, .describe = text_of_extras },
        [GROUP_OP_SHARE] = { 8, group_apply_join, { JOIN }, .text = JOINS, .has_result = true },
        [GROUP_OP_TRANSACTION] = { 8, .family = &transaction_operations },
        [GROUP_OP_SKIP] = { 8, group_apply_pass, { RANGE, ULEB(time_ms) },
                .text = "group {group_id}: {range} skipped: aborted or a marker", .has_result = true },
        [GROUP_OP_CLOCK] = { 8, timer_clock_apply, { ULEB(duration_ms) },
                .text = "the log is {duration_ms} ms ahead of the clock", .has_result = true },
        [GROUP_OP_INDEX_PRIORITIES] = { 8, group_apply_index,
                .text = "enable priorities", .has_result = true },
        [GROUP_OP_ADMIT] = { 8, group_apply_admit,
                { ULEB(group_id), ULEB(n_resets), ULEB(offset), LIST(OPERAND_LE64) },
                .text = "group {group_id}: ", .describe = text_of_admit, .has_result = true },
        [GROUP_OP_ADMIT_RUNS] = { 9, group_apply_admit,
                { ULEB(group_id), ULEB(n_resets), ULEB(offset), LIST(OPERAND_ULEB, OPERAND_LE64) },
                .text = "group {group_id}: {n} run(s) from {offset} admitted by key", .has_result = true },
        [GROUP_OP_RETIRE] = { 9, group_apply_retire, { RANGE, U8(flag) },
                .text = "group {group_id}: {range} retired: {flag|dying|expired}", .has_result = true },
        [GROUP_OP_COUNT_RUNNING] = { 13, group_apply_count_running, { ULEB(group_id) },
                .text = "group {group_id}: prefers the keys with the fewest running messages", .has_result = true },
        [GROUP_OP_DECIDE] = { 11, group_apply_decide, { ULEB(group_id) },
                .text = "group {group_id}: decides results" },
        [GROUP_OP_FAIR] = { 11, retry_order_apply,
                .text = "alternate retries with new messages", .has_result = true },
        [GROUP_OP_CONFIRMS] = { 11, group_apply_confirms,
                { NAME(group), ULEB(partition_id), LE64(member), ULEB(tries) },
                .text = "{member} of {group} at {partition} confirms starts from attempt {tries}", .has_result = true },
        [GROUP_OP_BEGIN] = { 11, group_apply_begin,
                { ULEB(group_id), ULEB(n_resets), ULEB(offset), ULEB(delivery) },
                .text = "group {group_id}: {offset} starts, delivery {delivery}", .has_result = true },
        [GROUP_OP_NO_BREAKER] = { 11, group_apply_no_breaker, { ULEB(group_id) },
                .text = "group {group_id}: no breaker by default", .has_result = true },
        [GROUP_OP_REPEATS] = { 15, group_apply_repeats, { ULEB(group_id), ULEB(number) },
                .text = "group {group_id}: {number} received again", .has_result = true },
        [GROUP_OP_STEPS_CLAIM] = { 11, steps_apply_claim, { ULEB(partition_id) },
                .text = "the leader runs the steps of {partition}", .has_result = true },
        [GROUP_OP_STEPS_FINISH] = { 11, steps_apply_finish,
                { ULEB(partition_id), ULEB(offset), ULEB(n_more), ULEB(index), NAME(group) },
                .text = "steps {range} of {partition} are finished", .has_result = true },
        [GROUP_OP_STEP_SENT] = { 11, steps_apply_sent,
                { ULEB(partition_id), ULEB(id), ULEB(index), ULEB(offset), ULEB(number), LE64(call), NAME(group) },
                .text = "step {index} of partition {id} has sent to {partition} from offset {offset}", .has_result = true },
        [GROUP_OP_STEPS_FORGET] = { 11, steps_apply_forget,
                { ULEB(partition_id), ULEB(id), ULEB(offset), ULEB(index), ULEB(time_ms) },
                .text = "{partition} forgets the steps of partition {id} from {offset} to below {index}", .has_result = true },
        [GROUP_OP_BATCH_SUCCESS] = { 11, steps_apply_member, { ULEB(partition_id), ULEB(offset) },
                .text = "job {offset} of {partition} has succeeded for its batch", .has_result = true },
        [GROUP_OP_BATCH_RETRY] = { 11, steps_apply_member, { ULEB(partition_id), ULEB(offset), ULEB(index) },
                .text = "job {offset} of {partition} is replaced by {index} in its batch", .has_result = true },
        [GROUP_OP_STEPS_MARK] = { 12, steps_apply_mark,
                { ULEB(partition_id), ULEB(offset), ULEB(n_more), STRING(text, STEP_STORER_BYTES_MAX) },
                .text = "steps {range} of {partition} are marked", .has_result = true },
        [GROUP_OP_STALL] = { 12, stall_apply, { ULEB(group_id), U8(kind), U8(flag) },
                .text = "group {group_id}: stall {kind} {flag|ends|begins}", .has_result = true },
        [GROUP_OP_EXPIRE_READY] = { 8, group_apply_expire_ready, { RANGE, U8(flag) },
                .text = "group {group_id}: {range} {flag|skipped: expired|skipped}", .has_result = true },
        [GROUP_OP_CANCEL] = { 8, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "partition {id}: {offset} is cancelled", .has_result = true },
        [GROUP_OP_CANCEL_FINAL] = { 13, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "partition {id}: {offset} is cancelled, and becomes no dead letter", .has_result = true },
        [GROUP_OP_RUN] = { 8, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "group {id}: {offset} is due now", .has_result = true },
        [GROUP_OP_DISCARD] = { 8, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "partition {id}: {offset} is no longer a dead letter", .has_result = true },
        [GROUP_OP_RETRIED] = { 8, jobs_apply, { ULEB(id), ULEB(offset) },
                .text = "group {id}: {offset} is a retried dead letter", .has_result = true },
        [GROUP_OP_SCHEDULE] = { 8, schedule_apply_status, { LE64(id) },
                .text = "schedule {id}: ", .describe = text_of_schedule_status },
        [GROUP_OP_SCHEDULE_SKIPS] = { 13, schedule_apply_skips,
                { LE64(id), ULEB(number), ULEB(n_more), U8(flag) }, .text = "schedule {id}: {number} skipped" },
        [GROUP_OP_UNSCHEDULE] = { 8, schedule_apply_forget, { LE64(id) },
                .text = "forget schedule {id}" },
        [GROUP_OP_LIMITS] = { 8, group_limits_apply, { NAME(group) },
                .text = "settings of group {group}: ", .describe = text_of_limits, .has_result = true },
        [GROUP_OP_FAIR_LIMITS] = { 12, group_limits_apply, { U8(flag), NAME(group) },
                .text = "settings of group {group}: fair {flag}, ", .describe = text_of_limits, .has_result = true },
        [GROUP_OP_BIND] = { 12, group_apply_bind, { NAME(group), ULEB(id) },
                .text = "the settings of {group} apply to partition {id}", .has_result = true },
        [GROUP_OP_SLOTS] = { 11, group_slots_apply, { NAME(group), U8(kind), ULEB(index), ULEB(number), ULEB(duration_ms) },
                .text = "group {group} has {number} slots, version {index}, kind {kind}, full in {duration_ms} ms", .has_result = true },
        [GROUP_OP_KEY_WINDOW] = { 8, key_window_apply, { ULEB(number), ULEB(duration_ms), ULEB(time_ms) },
                .text = "remember {number} ids for {duration_ms} ms", .has_result = true },
        [GROUP_OP_FAILURES] = { 8, failures_apply, { ULEB(n) },
                .text = "error texts for the next operation: {n}", .describe = text_of_failures },
        [GROUP_OP_MOVED] = { 8, jobs_apply, { ULEB(id), ULEB(offset), NAME(group) },
                .text = "partition {id}: {offset} has moved for group {group}", .has_result = true },
        [GROUP_OP_JOB_RECORDS] = { 11, job_records_apply, { ULEB(id), BLOB },
                .text = "partition {id}: ids of jobs, bytes {n}" },
        [GROUP_OP_REPLACE] = { 12, replacements_apply, { ULEB(id), BLOB },
                .text = "partition {id}: jobs that replace or are replaced, bytes {n}" },
        [GROUP_OP_JOB_ID_TEXTS] = { 12, job_id_texts_apply, { ULEB(id), BLOB },
                .text = "partition {id}: texts of ids, bytes {n}" },
        [GROUP_OP_HISTORY] = { 12, run_history_apply_limits,
                { ULEB(n_bytes), ULEB(duration_ms), ULEB(time_ms), U8(flag) }, .has_result = true,
                .text = "keep {n_bytes} bytes of runs for {duration_ms} ms{flag||, and drop new ones}" },
        [GROUP_OP_HISTORY_SHARES] = { 13, run_history_apply_shares,
                .text = "divide the history of runs among the partitions", .has_result = true },
        [GROUP_OP_RUN_REPORTS] = { 12, run_history_apply_reports, { BLOB },
                .text = "reports of runs, bytes {n}", .has_result = true },
        [GROUP_OP_JOB_LINK] = { 11, job_link_apply,
                { ULEB(id), ULEB(offset), ULEB(number), NAME(group), U8(flag) },
                .text = "partition {id}: {offset} goes on at {number} for group {group}" },
        [GROUP_OP_JOB_KEPT] = { 11, job_kept_apply,
                { ULEB(group_id), ULEB(offset), ULEB(time_ms), ULEB(id), ULEB(number) },
                .text = "group {group_id}: {offset} has a result or a dead letter" },
        [GROUP_OP_JOB_RULES] = { 12, job_rules_apply,
                .text = "earlier jobs keep their ids, and the oldest are forgotten first" },
        [GROUP_OP_QUEUE] = { 8, queue_apply_rules, { ULEB(partition_id) }, .has_result = true,
                .text = "rules of the SQS queue on partition {partition_id}: ", .describe = text_of_queue },
        [GROUP_OP_RESERVE] = { 13, reservation_apply, { NAME(group), ULEB(partition_id), U8(kind) },
                .text = "{kind|release|reserve} {group} at {partition}", .has_result = true },
        [GROUP_OP_ROLE] = { 14, role_apply, { NAME(group), ULEB(partition_id), U8(kind) },
                .text = "{group} at {partition} {kind|is declared|is declared by a sender|takes over the decision|has an unknown reader|has a worker|has a watcher}", .has_result = true },
        [GROUP_OP_MIRROR] = { 8, apply_mirrored, .describe = text_of_mirrored },
        [GROUP_OP_START] = { 9, start_apply, { NAME(group), ULEB(partition_id), ULEB(offset), U8(flag) },
                .text = "{group} starts at {partition} {offset}", .has_result = true },
};
const struct operation_table group_operations = { group_rows, ELEMENTSOF(group_rows) };
/* clang-format on */
