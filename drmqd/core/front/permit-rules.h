/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The permission checks and audit descriptions that the rows of proto/requests.def name. permit.c calls them. */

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

/* For request_type.partition_right */
void check_partitions(struct check *k, uint16_t type, unsigned right, const void *message);

/* For request_type.check */
#define DECLARE_ROLE(...)
#define DECLARE_PARTITIONS(...)
#define DECLARE_CHECK(text, role, function) void function(struct check *k, const void *message);
#define DECLARE_CHECK_TABLE DECLARE_CHECK
#define CLIENT_REQUEST(number, type, name, q, a, handler, permission, ...) DECLARE_##permission
#define PEER_REQUEST(...)
#define OTHER_FRAME(...)
#include "proto/requests.def"

/* For request_type.describe */
void describe_transaction(const struct broker *b, const void *message, char *dest, size_t n);
void describe_step_approval(const struct broker *b, const void *message, char *dest, size_t n);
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
