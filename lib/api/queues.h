/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Blocking calls for the queues and purges of drmq-gateway. They are not exported. Results are valid until the next
 * call on the client, and drmq_client_error() describes a failure. */

#include "base/queue-config.h"
#include "drmq.h"

struct queue_info {
        const struct drmq_topic_info *topic;
        const uint64_t *settings; /* by enum drmq_setting */
        const char *text;         /* base/queue-config.h */
        uint64_t version;         /* api/changes.h */
        unsigned
                disputed_settings; /* bits; not 0 if the Kafka configs disagree with the settings */
};

struct queue_counts {
        uint64_t n_visible, n_in_flight, n_delayed;
        bool is_group_taken; /* an ordered group or a standalone consumer has the name QUEUE_GROUP */
};

struct queue_change {
        const char *const *lines; /* "name=value", or only the name to remove it */
        size_t n_lines;
        uint64_t retention_ms; /* 0: no change */
        uint64_t version;      /* api/changes.h */
};

/* Describes any topic. Return: 0; -ENOENT. */
int client_queue_describe(drmq_client *c, const char *name, struct queue_info *ret);
/* Fails if the caller may not reset QUEUE_GROUP, which need not exist. It changes nothing, and leaves earlier
 * results valid. */
int client_queue_check_reset(drmq_client *c, const struct queue_info *q);
/* Call this before a purge changes anything. Return: 0; -EBUSY a transaction is open in the topic. */
int client_check_no_transaction(drmq_client *c, const char *name);
/* Purges a whole topic. A transaction that has begun since that check is kept, which is no error. */
int client_purge_stable(drmq_client *c, const char *name, uint64_t *ret_n_messages);
/* Lists all topics by name, without their tags. */
int client_queues_list(drmq_client *c, const struct queue_info **ret, size_t *ret_n);
/* It leaves earlier results valid. */
int client_queue_count(drmq_client *c, const struct queue_info *q, struct queue_counts *ret);

/* These two are atomic. They then wait for the queue's shards to follow, if those respond. */

/* @with: NULL, or a topic whose shard the new one shares. Return: 0; -EEXIST. */
int client_queue_create(drmq_client *c,
                        const char *name,
                        const char *with,
                        const struct queue_change *change);
int client_queue_alter(drmq_client *c, const char *name, const struct queue_change *change);

/* ---- Declared groups (state/groups/settings/reserved.h) ---- */

struct topic_options {
        const char *with;
        uint32_t n_replicas;
        bool is_rack_aware;
        const char *group; /* the one to declare, or NULL */
        bool is_sender;    /* the caller only sends */
        bool has_tasks; /* without @group, the topic gets a guess if the cluster's level allows it */
};

/* The general form of drmq_topics_create_configured() and drmq_topics_create_replicated(). */
int client_topics_create(drmq_client *c,
                         const char *const *names,
                         size_t n,
                         uint32_t n_partitions,
                         bool if_missing,
                         struct topic_options where,
                         const struct drmq_topic_setting *settings,
                         size_t n_settings,
                         int *ret_results);
/* Waits until the topic's shards have its declared group. Returns false if a shard does not respond
 * in time; that shard creates the group later by itself. If another group decides the topic's jobs,
 * its name is copied to the optional @rival, which has TOPIC_NAME_MAX + 1 bytes. */
bool client_await_group(drmq_client *c, const char *name, const char *group, char *rival);
/* Returns 1 if the group reads the topic, and is not known to be ordinary (state/groups/jobs/roles.h); 0; an error. */
int client_group_watches(drmq_client *c, const char *group, const char *topic);
/* Copies the name of the topic's declared group, or an empty string. It leaves earlier results valid. */
int client_declared_group(drmq_client *c, const char *name, char *dest, size_t size);
/* Like client_declared_group(), for the guessed group (base/guessed-group.h). */
int client_guessed_group(drmq_client *c, const char *name, char *dest, size_t size);
/* Like drmq_member_next_skip(). It also reports whether the messages were deleted before the group joined. */
int member_next_skip(drmq_member *m, struct drmq_skip *ret, bool *ret_is_missed);
/* Whether drmq_member_status() has found that the member cannot get some messages, because they are corrupt. */
bool member_lacks_corrupt(const drmq_member *m);
