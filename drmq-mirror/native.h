/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A DRMQ cluster, read over the native protocol. drmq-mirror uses it for a DRMQ source, and for the target. */

#include "client/call.h"
#include "drmq-mirror/source.h"
#include "proto/table.h"

struct native_partition {
        struct source_partition base;
        uint64_t id, shard;
        int64_t last_append_ms; /* set by refresh_offsets() */
        int64_t listed_stable,
                listed_end; /* likewise; the response to an earlier fetch cannot lower these */

        /* The rest is private to native.c. */
        struct map_node by_id;
        struct list link;     /* in its shard */
        int64_t asked_offset; /* in the fetch in flight; -1: it is not part of it */
        bool is_stale;        /* -ESTALE is yet to be reported */
};

static inline struct native_partition *native_of(struct source_partition *p) {
        return CONTAINER_OF(p, struct native_partition, base);
}

/* Takes @client, also on failure. Return: 0; -ENOMEM, logged. */
int native_source_new(drmq_client *client, struct source **ret);
struct roster *native_roster(const struct source *s);
/* Returns NULL if the id is not known. */
struct native_partition *native_partition_find(const struct source *s, uint64_t id);

/* Copies a message. Free the copy with message_free(). Return: 0; -ENOMEM. */
int native_copy(const ProtobufCMessage *m, void *ret);

/* Sends a request to the leader of @shard and blocks like an operation of @s. The caller frees the response with
 * message_free(). @ret_response may be NULL. */
int native_call(struct source *s,
                uint64_t shard,
                enum frame_type type,
                const void *request,
                void *ret_response);
/* Like native_call(), with up to NATIVE_CALLS_MAX requests at once. The caller frees all responses, also after a
 * failure. */
#define NATIVE_CALLS_MAX 512u
int native_calls(struct source *s,
                 uint64_t shard,
                 enum frame_type type,
                 const void *const *requests,
                 size_t n,
                 void **ret_responses);

/* Calls @visit with the partitions of each shard that @selects accepts, at most MIRROR_ROWS_MAX at a time. It goes
 * on after an error, and returns the last one. */
int native_visit(
        struct source *s,
        bool (*selects)(struct source_partition *p),
        int (*visit)(struct source *s, struct native_partition **all, size_t n, void *userdata),
        void *userdata);

/* Replaces list_groups(), which a native source lacks: it also reports lease groups and the marks of single jobs.
 * @on_groups may be called several times for a partition, and may reorder and shorten the lists in @groups. */
typedef int (*native_groups_t)(struct source_partition *p, Drmq__Proto__MirrorPartition *groups);
int native_list_groups(struct source *s, bool with_progress, native_groups_t on_groups);
