/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What drmq-admin.c and drmq-policy.c both need. Results are kept by the client (client_keep()), and errors
 * are recorded with client_say(). */

#include "api/api.h"
#include "base/settings.h"

/* As in the message Topic. */
struct topic_configs {
        const char *text;
        uint64_t version;
        unsigned disputed_settings;
};

struct topics {
        drmq_client *client;
        struct drmq_topic_info *topics;
        uint64_t (*settings)[TOPIC_SETTINGS]; /* of each topic */
        struct topic_configs *configs;        /* of each topic, from client_ask_queues() */
        size_t n;
        bool is_current;
        bool is_for_reading; /* leaves out the topics that the caller may not read */
};

int client_check_topic_name(drmq_client *c, const char *name);
/* Looks up one topic, or all of them if @name is NULL. */
int client_ask_topics(drmq_client *c, const char *name, struct topics *ret);
/* The same, with their configs. */
int client_ask_queues(drmq_client *c, const char *name, struct topics *ret);
/* Looks up one topic, without its offsets. */
int client_find_topic(drmq_client *c, const char *name, struct drmq_topic_info **ret);
/* @group is NULL for a reader whose name the caller may not see. */
typedef void (*reader_visitor_t)(const char *group, void *userdata);
/* Like drmq_topic_describe(), and visits the groups and committed offsets of each partition. */
int client_topic_describe(drmq_client *c,
                          const char *name,
                          reader_visitor_t each_reader,
                          void *userdata,
                          const struct drmq_topic_info **ret);
/* Deletes the first of @names as client_topic_delete() does. The others are deleted by the same
 * entry, and need not exist. With @checks_letters, it returns -EPERM if there are dead letters that
 * the caller cannot see. */
int client_topics_delete(
        drmq_client *c, const char *const *names, size_t n, uint64_t version, bool checks_letters);
void client_take_partition(drmq_client *c,
                           const Drmq__Proto__PartitionStatus *s,
                           struct drmq_partition_info *p);
/* As drmq_topic_offsets(). @is_uncommitted: open transactions do not hold back the end. */
int client_topic_offsets(drmq_client *c,
                         const struct drmq_topic_info *topic,
                         enum drmq_from from,
                         int64_t value,
                         bool is_uncommitted,
                         struct drmq_offset_info **ret);
/* Converts settings for a request. If @group is not NULL, it adds the settings that declare it. */
int client_pack_settings(drmq_client *c,
                         const struct drmq_topic_setting *settings,
                         size_t *n_settings,
                         const char *group,
                         bool is_sender,
                         Drmq__Proto__TopicSetting ***ret);
