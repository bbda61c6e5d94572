/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Kafka's group configs, which shard 0 stores by group name. A group need not exist to have any, and
 * keeps them when it is deleted. Only the Kafka front end acts on them. The settings of
 * state/groups/settings/group-stored.h are stored in the same way, and override them.
 *
 * ADMIN_GROUP_CONFIG needs feature level 8. It holds three strings: the group, the key and
 * the value. An empty value deletes the config. Applying it does not validate the key or the value, so a
 * later version can add configs, and readers treat an invalid value as not set.
 */

#include "base/bytes.h"
#include "base/map.h"

#define GROUP_CONFIG_TEXT_MAX 100u /* of a key or a value */
#define GROUP_CONFIGS_MAX 65536u   /* in the cluster */
/* The numbers for share.auto.offset.reset. Any other is a duration in milliseconds. */
#define GROUP_START_EARLIEST (-2)
#define GROUP_START_LATEST (-1)

struct state;

enum group_config_key {
        CONFIG_CONSUMER_ASSIGNMENT_INTERVAL,
        CONFIG_CONSUMER_HEARTBEAT,
        CONFIG_CONSUMER_SESSION,
        CONFIG_SHARE_ASSIGNMENT_INTERVAL,
        CONFIG_SHARE_START,
        CONFIG_SHARE_TRIES,
        CONFIG_SHARE_HEARTBEAT,
        CONFIG_SHARE_ISOLATION,
        CONFIG_SHARE_LEASE,
        CONFIG_SHARE_RENEWAL,
        CONFIG_SHARE_SESSION,
        _GROUP_CONFIG_KEY_MAX,
};

struct group_config_type {
        const char *key;
        const char *fallback;
        int64_t min, max;     /* max is 0 unless the config is an integer */
        const char *words[2]; /* of any other config; they stand for min and min + 1 */
};
extern const struct group_config_type group_config_types[_GROUP_CONFIG_KEY_MAX];

struct group_config {
        struct map_node by_key; /* in state.group_configs, by group and key */
        char *group, *key, *value;
};

void group_configs_init(struct map *configs);
void group_configs_done(struct map *configs);

/* Returns _GROUP_CONFIG_KEY_MAX if the key is unknown. */
enum group_config_key group_config_find_key(const char *key);
/* Returns whether @text is valid for the config. */
bool group_config_parse(enum group_config_key key, const char *text, int64_t *ret);
/* Returns NULL if the config is not set. */
const char *group_config_text(const struct state *s, const char *group, enum group_config_key key);
/* Returns the default if the config is not set. */
int64_t group_config_number(const struct state *s, const char *group, enum group_config_key key);
/* A checksum of the group's configs. It is not 0. */
uint64_t group_config_version(const struct state *s, const char *group);

/* An empty @value deletes the config. Return: 0; -ENOMEM. */
int group_config_set(struct state *s, const char *group, const char *key, const char *value);
void group_config_write(struct byte_writer *w,
                        const char *group,
                        const char *key,
                        const char *value);

/* The checkpoint section (state/sections.h): a count, and the three strings of each config. */
bool group_configs_are_used(const struct state *s);
void group_configs_encode(const struct state *s, struct byte_writer *w);
int group_configs_decode(struct state *s, struct byte_reader *b);
