/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The permission checks and audit descriptions that the rows of request-table.c name. permit.c calls them. */

#include "drmqd/core/conn/request.h"

/* The check of one request. The first missing right is recorded. */
struct check {
        struct conn *conn;
        struct grants grants;
        struct slice table;
        bool is_forwarded;

        enum drmq_error error;
        uint64_t shard;   /* if the error is about its leader */
        const char *what; /* completes "may not", if no topic or group is at fault */
        const char *name; /* of the topic or group */
        enum access_resource resource;
        unsigned right;
        uint64_t partition_id; /* if the request named the resource only by that */
        char **private_id;     /* the message's transactional id, if it must get the user's name */
};

/* For request_type.check */
void check_metadata(struct check *k, const void *message);
void check_produce(struct check *k, const void *message);
void check_fetch(struct check *k, const void *message);
void check_offsets(struct check *k, const void *message);
void check_partition(struct check *k, const void *message);
void check_topic_create(struct check *k, const void *message);
void check_topic_alter(struct check *k, const void *message);
void check_replicas(struct check *k, const void *message);
void check_replicas_change(struct check *k, const void *message);
void check_topic_delete(struct check *k, const void *message);
void check_purge(struct check *k, const void *message);
void check_commit(struct check *k, const void *message);
void check_ordered_reject(struct check *k, const void *message);
void check_position_fetch(struct check *k, const void *message);
void check_group_join(struct check *k, const void *message);
void check_group_receive(struct check *k, const void *message);
void check_group_fetch(struct check *k, const void *message);
void check_group_hold(struct check *k, const void *message);
void check_group_settle(struct check *k, const void *message);
void check_group_leave(struct check *k, const void *message);
void check_group_change(struct check *k, const void *message);
void check_group_alter(struct check *k, const void *message);
void check_transaction(struct check *k, const void *message);
void check_transactions(struct check *k, const void *message);
void describe_transaction(const struct broker *b, const void *message, char *dest, size_t n);
void check_group_config(struct check *k, const void *message);
void check_group_why(struct check *k, const void *message);
void check_result_get(struct check *k, const void *message);
void check_runs(struct check *k, const void *message);
void check_batch_list(struct check *k, const void *message);
void describe_step_approval(const struct broker *b, const void *message, char *dest, size_t n);
void check_step(struct check *k, const void *message);
void check_job_list(struct check *k, const void *message);
void check_job_find(struct check *k, const void *message);
void check_job_change(struct check *k, const void *message);
void check_groups(struct check *k, const void *message);
void check_ordered_groups(struct check *k, const void *message);
void check_ordered_member(struct check *k, const void *message);
void check_schedule_change(struct check *k, const void *message);
void check_outbox_report(struct check *k, const void *message);
void check_mirrors(struct check *k, const void *message);
void check_mirror_report(struct check *k, const void *message);
void check_mirror_change(struct check *k, const void *message);
void check_mirror_fence(struct check *k, const void *message);
void check_mirror_append(struct check *k, const void *message);
void check_mirror_read(struct check *k, const void *message);
void check_mirror_sync(struct check *k, const void *message);
void check_clean(struct check *k, const void *message);
void check_scrub(struct check *k, const void *message);
void check_cold(struct check *k, const void *message);
void check_access_list(struct check *k, const void *message);
void check_access_change(struct check *k, const void *message);

/* For request_type.describe */
void describe_metadata(const struct broker *b, const void *message, char *dest, size_t n);
void describe_topic_create(const struct broker *b, const void *message, char *dest, size_t n);
void describe_topic_alter(const struct broker *b, const void *message, char *dest, size_t n);
void describe_replicas_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_topic_delete(const struct broker *b, const void *message, char *dest, size_t n);
void describe_purge(const struct broker *b, const void *message, char *dest, size_t n);
void describe_group_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_group_alter(const struct broker *b, const void *message, char *dest, size_t n);
void describe_group_config(const struct broker *b, const void *message, char *dest, size_t n);
void describe_job_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_schedule_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_mirror_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_clean(const struct broker *b, const void *message, char *dest, size_t n);
void describe_scrub(const struct broker *b, const void *message, char *dest, size_t n);
void describe_cold(const struct broker *b, const void *message, char *dest, size_t n);
void describe_backup_create(const struct broker *b, const void *message, char *dest, size_t n);
void describe_backup_read(const struct broker *b, const void *message, char *dest, size_t n);
void describe_backup_delete(const struct broker *b, const void *message, char *dest, size_t n);
void describe_node_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_config_change(const struct broker *b, const void *message, char *dest, size_t n);
void describe_access_change(const struct broker *b, const void *message, char *dest, size_t n);
