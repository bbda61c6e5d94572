/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/topic-configs.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/parse.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topic-policy.h"

#define LONG_MAX_TEXT "9223372036854775807"

/* The words of cleanup.policy, as bits. */
enum { WORD_DELETE = 1 << 0, WORD_COMPACT = 1 << 1, WORD_ACKED = 1 << 2 };

/* Configs with a value that cannot be changed. Setting them to that value is accepted. */
static const struct kafka_config fixed_configs[] = {
        { "compression.type", "producer", .type = KAFKA_CONFIG_STRING },
        { "max.compaction.lag.ms", LONG_MAX_TEXT, .type = KAFKA_CONFIG_LONG },
        { "message.timestamp.after.max.ms", LONG_MAX_TEXT, .type = KAFKA_CONFIG_LONG },
        { "message.timestamp.before.max.ms", LONG_MAX_TEXT, .type = KAFKA_CONFIG_LONG },
        { "message.timestamp.difference.max.ms", LONG_MAX_TEXT, .type = KAFKA_CONFIG_LONG },
        { "message.timestamp.type", "CreateTime", .type = KAFKA_CONFIG_STRING },
        { "min.compaction.lag.ms", "0", .type = KAFKA_CONFIG_LONG },
        { "remote.storage.enable", "false", .type = KAFKA_CONFIG_BOOLEAN },
        { "unclean.leader.election.enable", "false", .type = KAFKA_CONFIG_BOOLEAN },
};

/* Configs that only tune Kafka's storage. Any value is accepted and has no effect. */
static const char *const ignored_configs[] = {
        "compression.type",
        "file.delete.delay.ms",
        "flush.messages",
        "flush.ms",
        "index.interval.bytes",
        "message.downconversion.enable",
        "message.format.version",
        "min.cleanable.dirty.ratio",
        "preallocate",
        "segment.bytes",
        "segment.index.bytes",
        "segment.jitter.ms",
        "segment.ms",
};

const char *kafka_config_number(struct kafka_call *call, int64_t value) {
        char text[24];

        (void) snprintf(text, sizeof(text), "%" PRId64, value);
        return arena_string(&call->arena, text, strlen(text));
}

int64_t kafka_log_retention_ms(const struct kafka_call *call) {
        const usec_t usec = call->broker->shard_config.retention.max_age_usec;

        return usec > 0 ? (int64_t) (usec / USEC_PER_MSEC) : -1;
}

static int64_t quorum(const struct kafka_call *call, const struct topic *t) {
        return kafka_replication_factor(call, t) / 2 + 1;
}

/* Kafka applies a retention to a compacted topic only if its policy includes "delete". */
static unsigned cleanup_words(const struct policy *p) {
        if (p->values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                return WORD_COMPACT | (p->values[POLICY_RETENTION_MS] > 0 ? WORD_DELETE : 0);
        return p->values[POLICY_CLEANUP] == CLEANUP_ACKED ? WORD_ACKED : WORD_DELETE;
}

static struct kafka_config
describe_setting(struct kafka_call *call, const char *name, uint64_t value, int64_t fallback) {
        return (struct kafka_config){
                .name = name,
                .value = kafka_config_number(call,
                                             value == 0                   ? fallback
                                             : value == RETENTION_FOREVER ? -1
                                                                          : (int64_t) value),
                .type = KAFKA_CONFIG_LONG,
                .is_default = value == 0,
        };
}

int kafka_describe_topic_configs(struct kafka_call *call,
                                 const struct topic *t,
                                 const struct policy *policy,
                                 struct kafka_config **ret,
                                 size_t *ret_n) {
        static const char *const cleanups[] = {
                [WORD_DELETE] = "delete",
                [WORD_COMPACT] = "compact",
                [WORD_COMPACT | WORD_DELETE] = "compact,delete",
                [WORD_ACKED] = "acked",
        };
        const uint64_t *v = policy->values;
        const struct kafka_config own[] = {
                { "cleanup.policy",
                  cleanups[cleanup_words(policy)],
                  .type = KAFKA_CONFIG_LIST,
                  .is_default = v[POLICY_CLEANUP] == CLEANUP_DELETE },
                describe_setting(call,
                                 "retention.ms",
                                 v[POLICY_RETENTION_MS],
                                 policy_is_set(policy) ? -1 : kafka_log_retention_ms(call)),
                describe_setting(call, "retention.bytes", v[POLICY_RETENTION_BYTES], -1),
                describe_setting(call,
                                 "delete.retention.ms",
                                 v[POLICY_TOMBSTONE_MS],
                                 TOMBSTONE_RETENTION_MS_DEFAULT),
                { "max.message.bytes",
                  kafka_config_number(call, (int64_t) call->broker->batch_bytes_max),
                  .type = KAFKA_CONFIG_INT,
                  .is_read_only = true },
                { "min.insync.replicas",
                  kafka_config_number(call, quorum(call, t)),
                  .type = KAFKA_CONFIG_INT,
                  .is_read_only = true },
        };
        const size_t n = ELEMENTSOF(own) + ELEMENTSOF(fixed_configs);
        struct kafka_config *all = kafka_new(call, struct kafka_config, n);

        for (size_t i = 0; i < n; i++) {
                const bool is_own = i < ELEMENTSOF(own);

                if (!all || (is_own && !own[i].value))
                        return -ENOMEM;
                all[i] = is_own ? own[i] : fixed_configs[i - ELEMENTSOF(own)];
                all[i].is_read_only |= !is_own;
                all[i].is_default |= all[i].is_read_only;
                all[i].source = all[i].is_default ? KAFKA_SOURCE_DEFAULT : KAFKA_SOURCE_TOPIC;
        }
        *ret = all;
        *ret_n = n;
        return 0;
}

/* Returns 0 if a word is unknown. */
static unsigned parse_cleanup(const char *text) {
        static const char *const names[] = { "delete", "compact", "acked" };
        unsigned words = 0;

        while (*(text += strspn(text, ", "))) {
                const size_t n = strcspn(text, ", ");
                size_t i = 0;

                while (i < ELEMENTSOF(names) &&
                       (strlen(names[i]) != n || memcmp(text, names[i], n) != 0))
                        i++;
                if (i == ELEMENTSOF(names))
                        return 0;
                words |= 1u << i;
                text += n;
        }
        return words;
}

/* This and the following functions return why the config is rejected, or NULL. */
static const char *apply_cleanup(const struct kafka_config *c, unsigned *words) {
        const unsigned given = c->value ? parse_cleanup(c->value) : WORD_DELETE;

        *words = c->operation == KAFKA_CONFIG_APPEND     ? *words | given
                 : c->operation == KAFKA_CONFIG_SUBTRACT ? *words & ~given
                                                         : given;
        return given == 0 || *words == 0 || *words > WORD_ACKED
                       ? "use delete, compact, \"compact,delete\" or acked"
                       : NULL;
}

/* @unlimited: the setting for -1. */
static const char *apply_number(const char *text, uint64_t unlimited, uint64_t *value) {
        if (!text)
                *value = 0;
        else if (streq(text, "-1"))
                *value = unlimited;
        else if (parse_uint64(text, value) < 0 || *value > INT64_MAX)
                return "use a number, or -1 for no limit";
        else
                *value = MAX(*value, UINT64_C(1)); /* 0 would mean that it is not set */
        return NULL;
}

/* Checks a config that has no setting. */
static const char *
check_other(const struct kafka_call *call, const struct topic *t, const struct kafka_config *c) {
        uint64_t n = 0;
        const bool is_number = c->value && parse_uint64(c->value, &n) >= 0;

        for (size_t i = 0; i < ELEMENTSOF(ignored_configs); i++)
                if (streq(c->name, ignored_configs[i]))
                        return NULL;
        for (size_t i = 0; i < ELEMENTSOF(fixed_configs); i++)
                if (streq(c->name, fixed_configs[i].name))
                        return !c->value || streq(c->value, fixed_configs[i].value)
                                       ? NULL
                                       : "DRMQ supports only the default value";
        if (streq(c->name, "max.message.bytes"))
                return !c->value || n == call->broker->batch_bytes_max
                               ? NULL
                               : "all topics have the same limit, limits.batch_size";
        if (streq(c->name, "min.insync.replicas"))
                return !c->value || (is_number && n <= (uint64_t) quorum(call, t))
                               ? NULL
                               : "a write waits for a majority of the replicas, and not for more";
        return "DRMQ does not have this config";
}

static const char *apply_config(const struct kafka_call *call,
                                const struct topic *t,
                                struct kafka_config c,
                                unsigned *words,
                                uint64_t *values) {
        if (c.operation < KAFKA_CONFIG_SET || c.operation > KAFKA_CONFIG_SUBTRACT)
                return "the operation is unknown";
        if (c.operation == KAFKA_CONFIG_DELETE)
                c.value = NULL;
        if (streq(c.name, "cleanup.policy"))
                return apply_cleanup(&c, words);
        if (c.operation >= KAFKA_CONFIG_APPEND)
                return "it is not a list";
        if (streq(c.name, "retention.ms"))
                return apply_number(c.value, RETENTION_FOREVER, values + POLICY_RETENTION_MS);
        if (streq(c.name, "retention.bytes"))
                return apply_number(c.value, 0, values + POLICY_RETENTION_BYTES);
        if (streq(c.name, "delete.retention.ms"))
                return apply_number(c.value, RETENTION_FOREVER, values + POLICY_TOMBSTONE_MS);
        return check_other(call, t, &c);
}

void kafka_apply_topic_configs(struct kafka_call *call,
                               struct kafka_item *item,
                               const struct topic *t,
                               const struct kafka_config *configs,
                               size_t n,
                               struct policy *policy) {
        unsigned words = cleanup_words(policy);
        uint64_t *v = policy->values;

        for (size_t i = 0; i < n && item->error == KAFKA_NONE; i++) {
                const char *problem = apply_config(call, t, configs[i], &words, v);

                if (problem)
                        kafka_item_fail(call,
                                        item,
                                        KAFKA_INVALID_CONFIG,
                                        "Cannot set %.100s to \"%.100s\": %s",
                                        configs[i].name,
                                        configs[i].value ?: "",
                                        problem);
        }

        v[POLICY_CLEANUP] = words & WORD_COMPACT ? CLEANUP_COMPACT
                            : words & WORD_ACKED ? CLEANUP_ACKED
                                                 : CLEANUP_DELETE;
        /* Drop the settings that Kafka would not apply under this policy. */
        if (words == WORD_COMPACT)
                v[POLICY_RETENTION_MS] = v[POLICY_RETENTION_BYTES] = 0;
        else if (!(words & WORD_COMPACT))
                v[POLICY_TOMBSTONE_MS] = 0;
        else if (v[POLICY_RETENTION_MS] == 0)
                v[POLICY_RETENTION_MS] = RETENTION_FOREVER; /* for cleanup_words() */
}

int kafka_policy_changes(struct kafka_call *call,
                         struct kafka_item *item,
                         const struct policy *from,
                         const struct policy *to,
                         Drmq__Proto__TopicSetting ***ret,
                         size_t *ret_n) {
        Drmq__Proto__TopicSetting **settings =
                kafka_new(call, Drmq__Proto__TopicSetting *, _POLICY_SETTING_MAX);
        struct policy result = *from;
        const char *problem;
        size_t n = 0;

        if (!settings)
                return -ENOMEM;
        for (uint32_t tag = 0; tag < _POLICY_SETTING_MAX; tag++) {
                if (from->values[tag] == to->values[tag])
                        continue;
                settings[n] = kafka_new(call, Drmq__Proto__TopicSetting, 1);
                if (!settings[n])
                        return -ENOMEM;
                drmq__proto__topic_setting__init(settings[n]);
                settings[n]->tag = tag;
                settings[n++]->value = to->values[tag];
        }

        problem = policy_change(&result, settings, n);
        /* A leader of an older version would ignore the settings. */
        if (n > 0 &&
            broker_metadata_state(call->broker)->cluster.feature_level < FEATURE_LEVEL_POLICIES)
                problem = "the cluster is not at feature level 6 (see drmqctl nodes)";
        if (problem)
                kafka_item_fail(
                        call, item, KAFKA_INVALID_CONFIG, "Cannot set the configs: %s", problem);
        *ret = settings;
        *ret_n = n;
        return 0;
}
