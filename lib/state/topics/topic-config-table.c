/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/topic-config-table.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/settings.h"
#include "base/text/parse.h"

#define LONG_MAX_TEXT "9223372036854775807"
#define DIGITS "0123456789"

/* Two ranges are wider than in Kafka 4: segment.bytes has that of Kafka 3, and a delete.retention.ms of -1
 * means forever. */
/* clang-format off */
const struct config_def config_defs[] = {
        { "cleanup.policy", KAFKA_CONFIG_LIST, "delete", .choices = "compact,delete,acked" },
        { "compression.gzip.level", KAFKA_CONFIG_INT, "-1", .min = -1, .max = 9 },
        { "compression.lz4.level", KAFKA_CONFIG_INT, "9", .min = 1, .max = 17 },
        { "compression.type", KAFKA_CONFIG_STRING, "producer", .choices = "uncompressed,zstd,lz4,snappy,gzip,producer" },
        { "compression.zstd.level", KAFKA_CONFIG_INT, "3", .min = -131072, .max = 22 },
        { "dedup.scope", KAFKA_CONFIG_STRING, .choices = "user,topic" },
        { "delete.retention.ms", KAFKA_CONFIG_LONG, "86400000", .min = -1 },
        { "errors.deadletterqueue.group.enable", KAFKA_CONFIG_BOOLEAN, .fallback = "false" },
        { "file.delete.delay.ms", KAFKA_CONFIG_LONG, "60000", .min = 0 },
        { "flush.messages", KAFKA_CONFIG_LONG, LONG_MAX_TEXT, .min = 1 },
        { "flush.ms", KAFKA_CONFIG_LONG, LONG_MAX_TEXT, .min = 0 },
        { "follower.replication.throttled.replicas", KAFKA_CONFIG_LIST, .fallback = "" },
        { "index.interval.bytes", KAFKA_CONFIG_INT, "4096", .min = 0 },
        { "internal.segment.bytes", KAFKA_CONFIG_INT, .min = INT32_MIN },
        { "leader.replication.throttled.replicas", KAFKA_CONFIG_LIST, .fallback = "" },
        { "local.retention.bytes", KAFKA_CONFIG_LONG, "-2", .min = -2 },
        { "local.retention.ms", KAFKA_CONFIG_LONG, "-2", .min = -2 },
        { "max.compaction.lag.ms", KAFKA_CONFIG_LONG, LONG_MAX_TEXT, .min = 1 },
        { "max.decompressed.message.bytes", KAFKA_CONFIG_INT, "2147483639", .min = 1, .max = 2147483639, .only = "2147483639" },
        { "max.message.bytes", KAFKA_CONFIG_INT, .min = 0 },
        { "max.partition.bytes", KAFKA_CONFIG_LONG, .min = -1 },
        { "message.downconversion.enable", .type = KAFKA_CONFIG_BOOLEAN },
        { "message.format.version", .type = KAFKA_CONFIG_STRING },
        { "message.timestamp.after.max.ms", KAFKA_CONFIG_LONG, LONG_MAX_TEXT, .min = 0 },
        { "message.timestamp.before.max.ms", KAFKA_CONFIG_LONG, LONG_MAX_TEXT, .min = 0 },
        { "message.timestamp.difference.max.ms", KAFKA_CONFIG_LONG, .only = LONG_MAX_TEXT },
        { "message.timestamp.type", KAFKA_CONFIG_STRING, "CreateTime", .choices = "CreateTime,LogAppendTime" },
        { "min.cleanable.dirty.ratio", KAFKA_CONFIG_DOUBLE, "0.5", .max = 1 },
        { "min.compaction.lag.ms", KAFKA_CONFIG_LONG, "0", .min = 0 },
        { "min.insync.replicas", KAFKA_CONFIG_INT, .min = 1 },
        { "preallocate", KAFKA_CONFIG_BOOLEAN, .fallback = "false" },
        { "remote.copy.lag.bytes", KAFKA_CONFIG_LONG, "-1", .min = -1 },
        { "remote.copy.lag.ms", KAFKA_CONFIG_LONG, "0", .min = -1 },
        { "remote.log.copy.disable", KAFKA_CONFIG_BOOLEAN, .fallback = "false" },
        { "remote.log.delete.on.disable", KAFKA_CONFIG_BOOLEAN, .fallback = "false" },
        { "remote.storage.enable", KAFKA_CONFIG_BOOLEAN, .fallback = "false" },
        { "retention.bytes", KAFKA_CONFIG_LONG, "-1", .min = INT64_MIN },
        { "retention.ms", KAFKA_CONFIG_LONG, .min = -1 },
        { "segment.bytes", KAFKA_CONFIG_INT, "1073741824", .min = 14 },
        { "segment.index.bytes", KAFKA_CONFIG_INT, "10485760", .min = 4 },
        { "segment.jitter.ms", KAFKA_CONFIG_LONG, "0", .min = 0 },
        { "segment.ms", KAFKA_CONFIG_LONG, "604800000", .min = 1 },
        { "unclean.leader.election.enable", KAFKA_CONFIG_BOOLEAN, "false", .only = "false" },
};
/* clang-format on */
const size_t n_config_defs = ELEMENTSOF(config_defs);

const struct config_def *config_def_find(const char *name) {
        for (size_t i = 0; i < n_config_defs; i++)
                if (streq(config_defs[i].name, name))
                        return config_defs + i;
        return NULL;
}

const char *config_list_next(const char **list, size_t *ret_n) {
        const char *item = *list + strspn(*list, ", ");
        size_t n = strcspn(item, ",");

        *list = item + n;
        while (n > 0 && item[n - 1] == ' ')
                n--;
        *ret_n = n;
        return n > 0 ? item : NULL;
}

bool config_list_has(const char *list, const char *item, size_t n) {
        size_t size;

        for (const char *x; (x = config_list_next(&list, &size));)
                if (size == n && memcmp(x, item, n) == 0)
                        return true;
        return false;
}

bool config_list_add(char list[static CONFIG_TEXT_MAX + 1], const char *item, size_t n) {
        const size_t size = strlen(list);

        if (config_list_has(list, item, n))
                return true;
        if (size + n >= CONFIG_TEXT_MAX)
                return false;
        (void) snprintf(list + size, n + 2, "%s%.*s", size > 0 ? "," : "", (int) n, item);
        return true;
}

/* "PARTITION:BROKER" or "*". */
static bool is_replica(const char *item, size_t n) {
        const size_t first = strspn(item, DIGITS);

        return item[first] == ':' ? first + 1 + strspn(item + first + 1, DIGITS) == n
                                  : n == 1 && item[0] == '*';
}

static bool normalize_list(const struct config_def *def, const char *text, char *ret) {
        size_t n;

        ret[0] = '\0';
        for (const char *item; (item = config_list_next(&text, &n));)
                if (!(def->choices ? config_list_has(def->choices, item, n)
                                   : is_replica(item, n)) ||
                    !config_list_add(ret, item, n))
                        return false;
        return !strchr(ret, '*') || streq(ret, "*");
}

/* A number from 0 to 1, such as 0.5, 1.0 or 1.0E-4. */
static bool is_ratio(const char *text) {
        const char *whole = text + strspn(text, "0");
        const size_t n_whole = strspn(whole, DIGITS);
        const char *fraction = whole + n_whole + (whole[n_whole] == '.');
        const char *end = fraction + strspn(fraction, DIGITS);
        int64_t exponent = 0;

        if (strcspn(text, DIGITS) >= (size_t) (end - text) ||
            (end[0] && ((end[0] | ' ') != 'e' || parse_int64(end + 1, &exponent) < 0)))
                return false;
        return exponent <= -(int64_t) n_whole ||
               (exponent == 0 && n_whole == 1 && whole[0] == '1' &&
                fraction + strspn(fraction, "0") == end);
}

static int64_t maximum(const struct config_def *def) {
        return def->max ?: def->type == KAFKA_CONFIG_INT ? INT32_MAX : INT64_MAX;
}

bool config_normalize(const struct config_def *def,
                      const char *text,
                      char ret[static CONFIG_TEXT_MAX + 1]) {
        int64_t number;
        size_t n;

        if (strlen(text) > CONFIG_TEXT_MAX)
                return false;
        if (def->type == KAFKA_CONFIG_LIST)
                return normalize_list(def, text, ret);

        text += strspn(text, " ");
        for (n = strlen(text); n > 0 && text[n - 1] == ' ';)
                n--;
        (void) snprintf(ret, n + 1, "%s", text);

        switch (def->type) {
        case KAFKA_CONFIG_BOOLEAN:
                for (char *c = ret; *c; c++)
                        *c = (char) (*c >= 'A' && *c <= 'Z' ? *c - 'A' + 'a' : *c);
                return streq(ret, "true") || streq(ret, "false");
        case KAFKA_CONFIG_STRING:
                return !def->choices || config_list_has(def->choices, ret, n);
        case KAFKA_CONFIG_DOUBLE:
                if (!is_ratio(ret))
                        return false;
                if (n == 1)
                        memcpy(ret + 1, ".0", sizeof(".0"));
                return true;
        default:
                if (parse_int64(ret, &number) < 0 || number < def->min || number > maximum(def) ||
                    (number == 0 && streq(def->name, "compression.gzip.level")))
                        return false;
                (void) snprintf(ret, CONFIG_TEXT_MAX + 1, "%" PRId64, number);
                return true;
        }
}

const char *config_expected(const struct config_def *def, char *buffer, size_t size) {
        if (def->type == KAFKA_CONFIG_BOOLEAN)
                return "use true or false";
        if (def->choices)
                (void) snprintf(buffer, size, "the valid values are %s", def->choices);
        else if (def->type == KAFKA_CONFIG_LIST)
                return "use a list of PARTITION:BROKER, or *";
        else if (def->type == KAFKA_CONFIG_STRING)
                return "it is too long";
        else
                (void) snprintf(buffer,
                                size,
                                "use a number from %" PRId64 " to %" PRId64 "%s",
                                def->min,
                                maximum(def),
                                streq(def->name, "compression.gzip.level") ? ", except 0" : "");
        return buffer;
}

bool config_has_word(const char *list, const char *word) {
        return config_list_has(list, word, strlen(word));
}

const char *
config_get(const char *configs, const char *name, char ret[static CONFIG_TEXT_MAX + 1]) {
        const char *value = config_text_find(configs, name);

        if (!value)
                return NULL;
        (void) snprintf(ret, strcspn(value, "\n") + 1, "%s", value);
        return ret;
}

uint64_t config_setting(const char *configs, enum policy_setting tag) {
        char buffer[CONFIG_TEXT_MAX + 1];
        const char *text = config_get(configs, policy_config_name(tag), buffer);
        const bool is_age = topic_setting_def(tag)->flags & SETTING_KAFKA_FOREVER;
        int64_t number;

        if (!text || parse_int64(text, &number) < 0)
                return 0;
        if (number < 0)
                return is_age ? RETENTION_FOREVER : 0;
        if (!is_age && number == (tag == POLICY_MIN_LAG_MS ? 0 : INT64_MAX))
                return 0;
        return (uint64_t) MAX(number, INT64_C(1)); /* 0 would mean that it is not set */
}

void config_derive_policy(const char *configs, struct policy *ret) {
        char buffer[CONFIG_TEXT_MAX + 1];
        uint64_t *v = ret->values;
        const char *words;

        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++)
                v[tag] = config_setting(configs, tag);
        if (!streq(config_get(configs, "remote.storage.enable", buffer) ?: "", "true"))
                v[POLICY_LOCAL_RETENTION_MS] = 0;
        else if (v[POLICY_LOCAL_RETENTION_MS] == 0)
                v[POLICY_LOCAL_RETENTION_MS] = RETENTION_FOREVER;
        v[POLICY_TIMESTAMPS] =
                streq(config_get(configs, "message.timestamp.type", buffer) ?: "", "LogAppendTime")
                        ? TIMESTAMPS_APPEND
                        : TIMESTAMPS_CREATE;
        v[POLICY_SHARED_IDS] = streq(config_get(configs, "dedup.scope", buffer) ?: "", "topic");

        words = config_get(configs, "cleanup.policy", buffer) ?: "delete";
        v[POLICY_CLEANUP] = config_has_word(words, "compact") ? CLEANUP_COMPACT
                            : config_has_word(words, "acked") ? CLEANUP_ACKED
                                                              : CLEANUP_DELETE;
        SETTING_FOREACH(d, topic_setting_defs)
                if ((d->flags & SETTING_COMPACTION) && v[POLICY_CLEANUP] != CLEANUP_COMPACT)
                        v[d->key] = 0;
        if (!config_has_word(words, "delete") && !config_has_word(words, "acked")) {
                v[POLICY_RETENTION_MS] = words[0] ? 0 : RETENTION_FOREVER;
                v[POLICY_RETENTION_BYTES] = 0;
        } else if (v[POLICY_CLEANUP] == CLEANUP_COMPACT && v[POLICY_RETENTION_MS] == 0 &&
                   v[POLICY_RETENTION_BYTES] == 0)
                v[POLICY_RETENTION_MS] =
                        RETENTION_FOREVER; /* so that it reads back as "compact,delete" */
}

const char *config_of_setting(const struct policy *p,
                              enum policy_setting tag,
                              char buffer[static CONFIG_NUMBER_BYTES]) {
        const uint64_t *v = p->values;

        if (v[tag] == 0)
                return NULL;
        if (tag == POLICY_TIMESTAMPS)
                return "LogAppendTime";
        if (tag == POLICY_SHARED_IDS)
                return "topic";
        if (tag == POLICY_CLEANUP && v[tag] == CLEANUP_ACKED)
                return "acked";
        /* Kafka applies a retention to a compacted topic only if its policy includes "delete". */
        if (tag == POLICY_CLEANUP)
                return v[POLICY_RETENTION_MS] > 0 || v[POLICY_RETENTION_BYTES] > 0
                               ? "compact,delete"
                               : "compact";
        if (tag == POLICY_LOCAL_RETENTION_MS && v[tag] == RETENTION_FOREVER)
                return NULL; /* the default: as long as retention.ms */
        if (v[tag] == RETENTION_FOREVER && (topic_setting_def(tag)->flags & SETTING_KAFKA_FOREVER))
                return "-1";
        (void) snprintf(buffer, CONFIG_NUMBER_BYTES, "%" PRIu64, v[tag]);
        return buffer;
}

/* Writes the config of each setting as a Kafka client reads it: from @configs, or else from the setting. */
static void complete_configs(const char *configs, const struct policy *p, char *ret) {
        char value[CONFIG_TEXT_MAX + 1], line[2 * CONFIG_TEXT_MAX];

        ret[0] = '\0';
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++) {
                const char *name = policy_config_name(tag);
                const char *text =
                        config_get(configs, name, value) ?: config_of_setting(p, tag, value);

                if (!text)
                        continue;
                (void) snprintf(line, sizeof(line), "%s=%s", name, text);
                (void) config_text_change(ret, line);
        }
}

unsigned config_disagreeing_settings(const char *configs, const struct policy *p) {
        char complete[CONFIG_ALL_MAX + 1];
        struct policy derived;
        unsigned tags = 0;

        complete_configs(configs, p, complete);
        config_derive_policy(complete, &derived);
        SETTING_FOREACH(d, topic_setting_defs) {
                const uint64_t a = p->values[d->key], b = derived.values[d->key];
                /* Without a config, "no limit" may be stored as either of these. */
                const bool are_unlimited = !config_text_find(configs, d->kafka) && MIN(a, b) == 0 &&
                                           MAX(a, b) == RETENTION_FOREVER;

                /* A mirror copies the configs of a setting even if it does not copy the setting. */
                if (a != b && !are_unlimited && !(d->flags & SETTING_NOT_MIRRORED))
                        tags |= 1u << d->key;
        }
        return tags;
}
