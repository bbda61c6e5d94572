/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The contents of a file of drmq-apply(5), or of a cluster, as a sorted set of items. An item is a section or one
 * of its assignments.
 *
 *  I1  Two values mean the same if they have the same text, and parsing that text gives the same value again.
 *
 * If memory runs out, the program exits. That is safe, because an interrupted run can be repeated.
 */

#include "base/map.h"
#include "base/settings.h"
#include "state/topics/schedules.h"

/* Objects are added in this order. */
enum kind { KIND_CLUSTER, KIND_USER, KIND_ACL, KIND_TOPIC, KIND_GROUP, KIND_SCHEDULE, _KIND_MAX };
extern const char *const kind_names[_KIND_MAX + 1],
        *const role_words[], *const right_words[], *const resource_words[];

/* clang-format off */
enum key {
        KEY_SECTION,
        KEY_SETTING, /* any key of [cluster] */
        KEY_ROLE, KEY_PASSWORD, KEY_QUOTA /* plus enum drmq_quota */, KEY_RULE = KEY_QUOTA + DRMQ_QUOTA_CONNECTIONS + 1,
        KEY_DENY, KEY_ALLOW,
        KEY_PARTITIONS, KEY_REPLICAS, KEY_RACK_AWARE, KEY_GROUP,
        KEY_TOPIC, KEY_CRON, KEY_ZONE, KEY_EVERY, KEY_TTL, KEY_PARTITION, KEY_PRIORITY, KEY_PAUSED, KEY_OWNER,
        KEY_NO_OVERLAP, KEY_KEY, KEY_VALUE, KEY_TOMBSTONE, KEY_HEADER /* plus its position */,
        KEY_TOPIC_SETTING = KEY_HEADER + SCHEDULE_HEADERS_MAX, /* plus enum drmq_setting */
        KEY_GROUP_SETTING = KEY_TOPIC_SETTING + TOPIC_SETTINGS, /* plus enum drmq_group_key */
        _KEY_MAX = KEY_GROUP_SETTING + DRMQ_GROUP_KEYS,
};

enum value_type {
        /* The value is a number, and 0 is the same as no item. */
        VALUE_COUNT, VALUE_SIZE, VALUE_DURATION, VALUE_BOOL, VALUE_ROLE, VALUE_TOPIC_SETTING, VALUE_GROUP_SETTING,
        /* The value is data. */
        VALUE_TEXT, VALUE_BYTES, VALUE_HEADER,
        /* The key can be repeated. */
        VALUE_PERMISSION,
};
/* clang-format on */

struct key_def {
        enum kind kind;
        const char *name;
        enum value_type type;
        uint64_t min, max;
        bool is_kept;      /* even --prune leaves it alone if the file omits it */
        bool is_temporary; /* export omits it */
        bool only_grows;
        bool needs_bucket;
        bool defines_logins;    /* of the identity provider that its name begins with */
        const char *range;      /* of a duration, in words */
        const char *off_word;   /* how the file writes a number that is below min */
        const char *if_lowered; /* why a lower value needs --yes */
        const char
                *not_for_dev; /* why a node for development cannot have it, or only its minimum */
};

struct item {
        struct map_node node;
        enum kind kind;
        const char *name; /* of the section */
        enum key key;
        /* A group setting has its second number in the upper half. The section of a topic in the cluster has its version. */
        uint64_t number;
        const char *data;
        const char *header;  /* the name of a header, or the key of a cluster's setting */
        size_t size;         /* of data, without the NUL that follows it */
        struct drmq_acl acl; /* a rule has only resource, name and operation */
        const char *text;    /* I1 */
        const char *where;   /* FILE:LINE, if it is from a file */
        bool is_implied;     /* it is a default, which is neither exported nor pruned */
        bool is_foreign; /* SQS or a mirror manages this section, so all its items are implied */
        bool is_mirror;
};

struct items {
        struct map map;
        void **blocks;
        size_t n_blocks, n_allocated;
        bool has_kind[_KIND_MAX];
};

#define ITEMS_FOREACH(i, s)                                                                        \
        for (struct item * (i) = (void *) map_first(&(s)->map); (i);                               \
             (i) = (void *) map_next(&(i)->node))

struct key_def key_def(enum key key);
/* The same, but it also tells the settings of a cluster apart. */
struct key_def item_def(const struct item *i);
void items_done(struct items *s);
/* Takes @p, a new allocation or NULL, and frees it with the set. */
void *items_keep(struct items *s, void *p);
#define items_printf(s, ...) ((char *) items_keep((s), mem_asprintf(__VA_ARGS__)))
/* Returns the bytes as one word of the file, in quotes if necessary. */
const char *items_quote(struct items *s, const char *p, size_t n);
/* Returns the item's data as a path. It is relative to the item's file. */
const char *items_path(struct items *s, const struct item *i);

/* Adds a copy of @value to @section, or as a section if that is NULL. Returns the item with that identity, which may
 * be an earlier one. @value.size may be 0 if the data is a string. */
struct item *items_add(struct items *s, const struct item *section, struct item value);
/* The order of a set. @key is an item. */
int item_compare(const void *key, const struct map_node *node);
/* These return NULL or 0 if there is no such item. */
struct item *items_match(const struct items *s, const struct item *like);
struct item *items_find(const struct items *s, enum kind kind, const char *name, enum key key);
uint64_t items_number(const struct items *s, enum kind kind, const char *name, enum key key);
const char *items_data(const struct items *s, enum kind kind, const char *name, enum key key);

/* Adds the items of a file. Returns the number of its sections, or -EINVAL after logging its errors. */
int items_parse(struct items *s, const char *path, const char *text, size_t n);
/* Returns the set as a file. */
const char *items_format(struct items *s);
