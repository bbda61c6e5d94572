/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The operations that admin entries, group entries and batches of outcomes consist of. Each has a row in
 * operation-table.c. Replay and `drmqctl log dump` both decode an operation by the fields of its row.
 *
 *  I1  Decoding checks only the form, and does not depend on the state. apply() checks the values.
 *  I2  The fields and the effect of a released operation never change, and its code is never reused.
 *  I3  If a record with a decoder of its own follows the fields, both apply() and describe() call that
 *      decoder on op->rest.
 */

#include "state/state.h"

#define OPERATION_FIELDS_MAX 10u
#define OPERATION_ITEM_FIELDS_MAX 2u

/* A decoded operation. The members that its row does not name are zero. */
struct operation {
        uint8_t code; /* within its family, if it has one */
        uint64_t id, partition_id, group_id, shard, member, call;
        uint64_t offset, n_more; /* the range ends at offset + n_more */
        uint64_t n_resets, delivery, window, tries, epoch, index, kind, flag, number, n_bytes;
        uint64_t time_ms, duration_ms, min_ms, max_ms;
        struct producer_epoch producer;
        const uint8_t *hash;
        char *group, *name, *text; /* apply() may take them */
        uint64_t n;                /* the items of a list, or the bytes of a blob */
        struct byte_reader items;  /* exactly those */
        struct byte_reader *rest;  /* I3 */
};

enum operand_type : uint8_t {
        OPERAND_END,
        OPERAND_U8,
        OPERAND_ULEB,
        OPERAND_LE64,
        OPERAND_PRODUCER,
        OPERAND_HASH,
        OPERAND_STRING,
        OPERAND_BLOB,
        OPERAND_LIST, /* a count, and items that consist of numbers and blobs */
};

struct operand {
        const char *name;
        uint16_t at;  /* in struct operation */
        enum operand_type type;
        enum operand_type item[OPERATION_ITEM_FIELDS_MAX + 1];
        uint32_t max_length;
};

struct operation_text;

/* Both return a negative value on failure: -EBADMSG or -ENOMEM. */
typedef int operation_apply_fn(struct state *s, struct operation *op);
typedef int operation_describe_fn(struct operation_text *t, struct operation *op);

struct operation_type {
        unsigned level; /* the feature level from which it may be logged; 0: an unused code */
        operation_apply_fn *apply;
        struct operand fields[OPERATION_FIELDS_MAX + 1];
        const char *text;                /* a template: see state/operation-text.h */
        operation_describe_fn *describe; /* appends what a template cannot express */
        bool has_result;                 /* apply() returns an enum group_result for the proposer */
        bool changes_cluster;            /* counts in cluster.n_changes */
        /* A second code follows, which selects a row of this table. apply() is optional then, and runs first. */
        const struct operation_table *family;
};

struct operation_table {
        const struct operation_type *rows; /* by code */
        size_t n_rows;
};

extern const struct operation_table admin_operations, group_operations, transaction_operations,
        split_operations;
/* A committed offset is the only operation without a code. */
extern const struct operation_type position_operation;

/* Reads the codes and the fields of the next operation of an entry into a zero-initialized @op.
 * *@ret_type is NULL if the code is unknown. *@ret_family is the row of the first of two codes, or NULL.
 * Return: 0; -EBADMSG; -EPROTONOSUPPORT the code is unknown; -ENOMEM. */
int operation_decode(enum entry_kind kind,
                     struct byte_reader *b,
                     struct operation *op,
                     const struct operation_type **ret_type,
                     const struct operation_type **ret_family);
/* Reads only the fields, which is how checkpoints store some items. */
int operation_read(const struct operation_type *type, struct byte_reader *b, struct operation *op);
void operation_done(struct operation *op);

/* Decodes and applies the next operation of an entry. Return: 0; -EBADMSG; -ENOMEM. */
int operation_replay(struct state *s, enum entry_kind kind, struct byte_reader *b);
/* Reads the fields of @type from a checkpoint, and applies them. */
int operation_restore(struct state *s, const struct operation_type *type, struct byte_reader *b);

/* The functions of the table. Each is defined with the state that it changes. */
operation_apply_fn state_apply_topic, state_apply_topic_delete, state_apply_topic_rename,
        state_apply_drop, state_apply_log_start, state_apply_call, state_apply_position;
operation_apply_fn cluster_apply_node, cluster_apply_node_remove, cluster_apply_shard,
        cluster_apply_feature_level, cluster_apply_setting, placement_apply_labels,
        placement_apply_class, balancing_apply, target_apply;
operation_apply_fn split_apply_plan, split_apply_step, split_apply_tie, moved_apply_divide,
        moved_apply_decline, moved_apply_release, split_apply_assign, moved_apply_yield;
operation_apply_fn replacements_apply;
operation_apply_fn cold_apply_delete;
operation_apply_fn run_history_apply_shares;
operation_apply_fn run_history_apply_limits, run_history_apply_reports, job_id_texts_apply;
operation_apply_fn policy_apply_keep_expiry, policy_apply_keep_ends, policy_apply_forget;
operation_apply_fn policies_enable, policy_apply_topic, policy_apply_partition, policy_apply_trim,
        policy_apply_acked, policy_apply_expire, horizons_apply, topic_configs_apply, keys_apply,
        key_window_apply, schedule_apply, schedule_apply_status, schedule_apply_skips,
        schedule_apply_forget;
operation_apply_fn group_apply_join, group_apply_leave, group_apply_decide, group_apply_settle,
        group_apply_tick, group_apply_change, group_apply_pass, group_apply_hold, group_apply_index,
        group_apply_admit, group_apply_retire, group_apply_expire_ready, group_config_apply,
        group_limits_apply, jobs_apply, failures_apply, queue_apply_rules, timer_clock_apply,
        ordered_apply, position_metadata_apply, position_extras_apply, start_apply,
        reservation_apply, role_apply;
operation_apply_fn steps_apply_claim, steps_apply_finish, steps_apply_sent, steps_apply_forget,
        steps_apply_member, steps_apply_mark, stall_apply;
operation_apply_fn group_apply_receive, group_apply_return;
operation_apply_fn slots_apply_request, group_slots_apply, group_apply_bind;
operation_apply_fn retry_order_apply, group_apply_confirms, group_apply_begin,
        group_apply_no_breaker, group_apply_repeats;
operation_apply_fn job_records_apply, job_link_apply, job_kept_apply, job_rules_apply;
operation_apply_fn transaction_apply_slot, transaction_apply_status, transaction_apply_add,
        transaction_apply_forget, transaction_apply_open, transaction_apply_offset,
        transaction_apply_end, transaction_apply_dependency;
