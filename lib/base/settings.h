/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The settings of topics and of lease groups. The broker and every front end take their names, types and bounds
 * from these two tables. CONTRIBUTING.md describes how to add one. */

#include "base/macro.h"
#include "drmq.h"

#define TOPIC_SETTINGS 13u

enum setting_type {
        SETTING_DURATION, /* in milliseconds */
        SETTING_SIZE,
        SETTING_COUNT,
        SETTING_CHOICE, /* of topics: an index into the choices */
        SETTING_SWITCH, /* of groups: 1 or DRMQ_GROUP_OFF */
        SETTING_RANGE,  /* of groups: two durations, of which the second is not shorter */
        SETTING_RATE,   /* of groups: a count and a duration */
};

enum setting_flags {
        /* Of topics */
        SETTING_FOREVER = 1 << 0,       /* may be DRMQ_RETENTION_FOREVER */
        SETTING_KAFKA_FOREVER = 1 << 1, /* Kafka's -1 means forever, instead of not set */
        SETTING_DELETION = 1 << 2,      /* in Kafka, each of these can suspend the others */
        SETTING_COMPACTION = 1 << 3,    /* only for compacted topics */
        SETTING_NOT_MIRRORED = 1 << 4,  /* concerns the storage of one cluster */
        SETTING_BUCKET = 1 << 8, /* keeps messages in cold storage, which needs cleanup delete */
        /* Of groups */
        SETTING_JOIN = 1 << 5,    /* a worker requests it when it joins */
        SETTING_LIMIT = 1 << 6,   /* a worker may store it; may be DRMQ_GROUP_OFF */
        SETTING_DIVIDED = 1 << 7, /* each shard gets a share */
        SETTING_QUEUE = 1 << 9,   /* one queue of a group can have its own (base/queue-scope.h) */
        SETTING_BARE = 1 << 10,   /* a switch whose option needs no value */
};

struct setting_def {
        uint32_t key; /* enum drmq_setting or enum drmq_group_key */
        enum setting_type type;
        /* The value 0 always means "not set". For topics, only drmqctl enforces the minimum, because the
         * other interfaces have always accepted 1. */
        uint64_t min, max;
        unsigned flags;
        const char *name; /* of the option. A group setting is also stored under it. */
        const char *json, *kafka, *sqs; /* NULL: none. Every topic setting has a Kafka config. */
        const char *title, *help;
        const char *const *choices; /* ends with NULL */
        /* The JSON field of a range's end, or of a flag that stands for forever. */
        const char *second_json;
        uint32_t second_max, second_default;
};

/* The rate and the concurrency that a worker supplies for its queue, if any. */
struct queue_limits {
        struct drmq_group_setting settings[2];
        size_t n;
};

/* In the order in which they are shown. */
extern const struct setting_def topic_setting_defs[TOPIC_SETTINGS];
/* Indexed by key. */
extern const struct setting_def group_setting_defs[DRMQ_GROUP_KEYS];

#define SETTING_FOREACH(d, defs)                                                                   \
        for (const struct setting_def *(d) = (defs); (d) < (defs) + ELEMENTSOF(defs); (d)++)

/* Returns NULL if this version does not know the key. */
const struct setting_def *topic_setting_def(uint32_t key);
/* Returns "unknown" for a value of a later version. */
const char *setting_choice(const struct setting_def *d, uint64_t value);
/* The most that a message can have in its key, value and headers, and the default of limits.batch_size. */
#define SETTING_MESSAGE_BYTES_MAX (UINT64_C(8) << 20)
#define SETTING_BATCH_BYTES_MAX (UINT64_C(16) << 20)
/* Returns why a limit among a topic's @values will not work as its author expects, or NULL. */
const char *topic_settings_warning(const uint64_t values[static TOPIC_SETTINGS],
                                   uint64_t batch_bytes_max);
/* The same for the settings of a request, and a node with the default limits. */
const char *topic_request_warning(const struct drmq_topic_setting *settings, size_t n);
bool group_setting_is_valid(const struct setting_def *d, uint32_t value, uint32_t second);

/* How often a change starts over because another one came first (DRMQ_ERROR_CONFLICT). */
#define CONFLICT_RETRIES_MAX 100u

#define SETTING_TEXT_MAX 160u
/* Describes the valid values, as in "between 1s and 12h". */
const char *setting_expected(char dest[static SETTING_TEXT_MAX], const struct setting_def *d);
