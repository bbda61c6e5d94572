/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-gateway/sqs/attributes.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/settings.h"

#define RETENTION (topic_setting_def(DRMQ_SETTING_RETENTION_MS)->sqs)
#define REDRIVE "RedrivePolicy"
#define ALLOW "RedriveAllowPolicy"
#define ALLOW_KEY QUEUE_PREFIX ALLOW /* its value is compact JSON */
#define ALLOW_SIZE 4096u
#define ALLOWED_SOURCES_MAX 10u
#define KEY_REUSE "KmsDataKeyReusePeriodSeconds"
#define MODIFIED QUEUE_PREFIX "modified"
#define MAX_RECEIVES_DEFAULT 10u
#define MAX_RECEIVES_MAX 1000u
#define TAGS_MAX 50u
#define TAG_KEY_CHARACTERS_MAX 128u
#define TAG_VALUE_CHARACTERS_MAX 256u
/* A character has up to four bytes, and an escaped byte has three. */
#define TAG_ESCAPED_SIZE (TAG_VALUE_CHARACTERS_MAX * 12 + 1)

enum {
        DELAY,
        MESSAGE_SIZE,
        WAIT,
        VISIBILITY,
        ENCRYPTION,
        CONTENT_IDS, /* only FIFO queues have this one and the next ones */
        ID_SCOPE,
        THROUGHPUT,
        N_STORED,
};

/* Each of these is stored as a number. The words stand for 0 and 1. */
/* clang-format off */
static const struct {
        const char *key;
        uint32_t min, max, fallback;
        const char *words[2];
} stored[N_STORED] = {
        [DELAY] = { QUEUE_PREFIX "DelaySeconds", 0, SQS_DELAY_SEC_MAX, 0, { NULL } },
        [MESSAGE_SIZE] = { QUEUE_PREFIX "MaximumMessageSize", 1024, SQS_MESSAGE_BYTES_MAX, SQS_MESSAGE_BYTES_MAX, { NULL } },
        [WAIT] = { QUEUE_PREFIX "ReceiveMessageWaitTimeSeconds", 0, SQS_WAIT_SEC_MAX, 0, { NULL } },
        [VISIBILITY] = { QUEUE_VISIBILITY, 0, SQS_VISIBILITY_SEC_MAX, QUEUE_VISIBILITY_DEFAULT, { NULL } },
        [ENCRYPTION] = { QUEUE_PREFIX "SqsManagedSseEnabled", 0, 1, 0, { "false", "true" } },
        [CONTENT_IDS] = { QUEUE_PREFIX "ContentBasedDeduplication", 0, 1, 0, { "false", "true" } },
        [ID_SCOPE] = { QUEUE_PREFIX "DeduplicationScope", 0, 1, 0, { "queue", "messageGroup" } },
        [THROUGHPUT] = { QUEUE_PREFIX "FifoThroughputLimit", 0, 1, 0, { "perQueue", "perMessageGroupId" } },
};

/* These are accepted only if they are empty. */
static const struct {
        const char *name, *advice;
} unsupported[] = {
        { "Policy", "Grant permissions with drmqctl acl allow." },
        { "KmsMasterKeyId", "Encrypt the nodes' disks instead." },
};

static const char *const others[] = {
        REDRIVE, ALLOW, KEY_REUSE, "FifoQueue", "QueueArn", "CreatedTimestamp", "LastModifiedTimestamp",
};
/* clang-format on */

static const char *name_of(size_t i) {
        return stored[i].key + strlen(QUEUE_PREFIX);
}

static uint32_t value_of(const char *text, size_t i) {
        const uint64_t v = queue_config_number(text, stored[i].key, stored[i].fallback);

        return v >= stored[i].min && v <= stored[i].max ? (uint32_t) v : stored[i].fallback;
}

/* Returns 0 if the topic has no retention time. */
static uint32_t retention_sec_of(const struct queue_info *info) {
        const uint64_t sec = info->settings[DRMQ_SETTING_RETENTION_MS] / 1000;

        return sec <= UINT32_MAX ? (uint32_t) sec : 0;
}

bool sqs_is_fifo(const struct queue_info *info) {
        return queue_is_active(info->text) && queue_name_is_fifo(info->topic->name);
}

bool sqs_attribute_is_known(const char *name) {
        bool is_known = streq(name, RETENTION);

        for (size_t i = 0; i < N_STORED; i++)
                is_known |= streq(name, name_of(i));
        for (size_t i = 0; i < ELEMENTSOF(unsupported); i++)
                is_known |= streq(name, unsupported[i].name);
        for (size_t i = 0; i < ELEMENTSOF(others); i++)
                is_known |= streq(name, others[i]);
        return is_known;
}

const char *sqs_topic_of_arn(const char *arn) {
        int n = 0;

        (void) sscanf(arn, "arn:%*[^:]:sqs:%*[^:]:%*[^:]:%n", &n);
        return n > 0 && topic_name_is_valid(arn + n) ? arn + n : NULL;
}

bool sqs_is_source_of(const struct queue_info *info, const char *target) {
        char name[TOPIC_NAME_MAX + 1];

        return queue_config_string(info->text, QUEUE_DEAD_TARGET, name, sizeof(name)) &&
               streq(name, target);
}

/* Returns whether a RedriveAllowPolicy allows the queue @source, or -EINVAL if it is not valid. */
static int policy_allows(const json_t *policy, const char *source) {
        const char *permission = sqs_string(policy, "redrivePermission") ?: "";
        const json_t *arns = json_object_get(policy, "sourceQueueArns");
        const size_t n = json_array_size(arns);
        bool is_allowed = streq(permission, "allowAll");

        if (json_object_size(policy) != 1u + json_is_array(arns) || n > ALLOWED_SOURCES_MAX ||
            (n > 0 ? !streq(permission, "byQueue") : !is_allowed && !streq(permission, "denyAll")))
                return -EINVAL;
        for (size_t i = 0; i < n; i++) {
                const char *name =
                        sqs_topic_of_arn(json_string_value(json_array_get(arns, i)) ?: "");

                if (!name)
                        return -EINVAL;
                is_allowed |= streq(name, source);
        }
        return is_allowed;
}

bool sqs_allows_source(const struct queue_info *info, const char *source) {
        const char *value = config_text_find(info->text, ALLOW_KEY);
        json_auto_t *policy = value ? json_loadb(value, strcspn(value, "\n"), 0, NULL) : NULL;

        return !value || policy_allows(policy, source) > 0;
}

/* ---- Changes ---- */

void sqs_change_done(struct sqs_change *c) {
        json_decref(TAKE_PTR(c->lines));
}

void sqs_change_add(struct sqs_change *c, const char *format, ...) {
        va_list ap;

        c->lines = c->lines ?: json_array();
        va_start(ap, format);
        c->lacks_memory |= json_array_append_new(c->lines, json_vsprintf(format, ap)) < 0;
        va_end(ap);
}

void sqs_change_clear(struct sqs_change *c, const char *text) {
        for (; text[0]; text = strchr(text, '\n') + 1)
                if (strncmp(text, QUEUE_PREFIX, strlen(QUEUE_PREFIX)) == 0)
                        sqs_change_add(c, "%.*s", (int) strcspn(text, "=\n"), text);
}

static int parse_number(const char *name,
                        const char *value,
                        uint32_t min,
                        uint32_t max,
                        uint32_t *ret,
                        struct sqs_error *error) {
        uint64_t v;

        if (parse_uint64_range(value, min, max, &v) < 0)
                return sqs_error_set(error,
                                     "InvalidAttributeValue",
                                     "%s must be an integer from %" PRIu32 " to %" PRIu32 ".",
                                     name,
                                     min,
                                     max);
        *ret = (uint32_t) v;
        return 0;
}

static int parse_stored(size_t i, const char *value, uint32_t *ret, struct sqs_error *error) {
        if (!stored[i].words[0])
                return parse_number(name_of(i), value, stored[i].min, stored[i].max, ret, error);
        *ret = strcasecmp(value, stored[i].words[1]) == 0;
        if (*ret || strcasecmp(value, stored[i].words[0]) == 0)
                return 0;
        return sqs_error_set(error,
                             "InvalidAttributeValue",
                             "%s must be %s or %s.",
                             name_of(i),
                             stored[i].words[0],
                             stored[i].words[1]);
}

static int parse_redrive(const char *value, struct sqs_change *c, struct sqs_error *error) {
        json_auto_t *policy = json_loads(value, 0, NULL);
        const json_t *count = json_object_get(policy, "maxReceiveCount");
        const char *target = sqs_topic_of_arn(sqs_string(policy, "deadLetterTargetArn") ?: "");
        uint64_t n = count ? (uint64_t) json_integer_value(count) : MAX_RECEIVES_DEFAULT;

        if (!value[0]) {
                sqs_change_add(c, QUEUE_DEAD_TARGET);
                sqs_change_add(c, QUEUE_MAX_RECEIVES);
                return 0;
        }
        if (json_is_string(count) && parse_uint64(json_string_value(count), &n) < 0)
                n = 0;
        if (!target || n < 1 || n > MAX_RECEIVES_MAX || json_object_size(policy) != 1u + !!count)
                return sqs_error_set(
                        error,
                        "InvalidParameterValue",
                        "RedrivePolicy must be a JSON object with the ARN of a queue as "
                        "deadLetterTargetArn, and a maxReceiveCount from 1 to %u.",
                        MAX_RECEIVES_MAX);
        (void) snprintf(c->dead_target, sizeof(c->dead_target), "%s", target);
        sqs_change_add(c, QUEUE_DEAD_TARGET "=%s", target);
        sqs_change_add(c, QUEUE_MAX_RECEIVES "=%" PRIu64, n);
        return 0;
}

static int parse_allow(const char *value, struct sqs_change *c, struct sqs_error *error) {
        json_auto_t *policy = json_loads(value, 0, NULL);
        char text[ALLOW_SIZE];
        const size_t n = json_dumpb(
                policy, text, sizeof(text), JSON_COMPACT | JSON_SORT_KEYS | JSON_ENSURE_ASCII);

        if (!value[0]) {
                sqs_change_add(c, ALLOW_KEY);
                return 0;
        }
        /* JSON does not escape DEL, which a line cannot hold. */
        if (policy_allows(policy, "") < 0 || n == 0 || n >= sizeof(text) || memchr(text, 0x7f, n))
                return sqs_error_set(error,
                                     "InvalidParameterValue",
                                     ALLOW
                                     " must be a JSON object whose redrivePermission is allowAll, "
                                     "denyAll, or byQueue with 1 to %u sourceQueueArns.",
                                     ALLOWED_SOURCES_MAX);
        sqs_change_add(c, ALLOW_KEY "=%.*s", (int) n, text);
        return 0;
}

static int parse_other(const char *name,
                       const char *value,
                       bool is_fifo,
                       struct sqs_change *c,
                       struct sqs_error *error) {
        if (streq(name, RETENTION))
                return parse_number(name, value, 60, 14 * 86400, &c->retention_sec, error);
        if (streq(name, REDRIVE))
                return parse_redrive(value, c, error);
        if (streq(name, ALLOW))
                return parse_allow(value, c, error);
        if (streq(name, KEY_REUSE)) /* SQS, too, ignores it without a KMS key */
                return value[0] ? parse_number(name, value, 60, 86400, &(uint32_t){ 0 }, error) : 0;
        if (streq(name, "FifoQueue"))
                return strcasecmp(value, is_fifo ? "true" : "false") == 0
                               ? 0
                               : sqs_error_set(error,
                                               "InvalidAttributeValue",
                                               "FifoQueue cannot be changed.");
        for (size_t i = 0; i < ELEMENTSOF(unsupported); i++)
                if (streq(name, unsupported[i].name))
                        return !value[0] ? 0
                                         : sqs_error_set(error,
                                                         "InvalidAttributeName",
                                                         "The attribute %s is not supported. %s",
                                                         name,
                                                         unsupported[i].advice);
        return sqs_error_set(error,
                             "InvalidAttributeName",
                             "%.100s is not an attribute that can be set on a %s queue.",
                             name,
                             is_fifo ? "FIFO" : "standard");
}

int sqs_attributes_parse(json_t *given,
                         const char *text,
                         bool is_fifo,
                         struct sqs_change *c,
                         struct sqs_error *error) {
        uint32_t values[N_STORED];
        const char *name;
        json_t *value;

        for (size_t i = 0; i < N_STORED; i++)
                values[i] = value_of(text, i);
        json_object_foreach(given, name, value) {
                size_t i = 0;

                while (i < N_STORED && !streq(name, name_of(i)))
                        i++;
                if (i == N_STORED || (i >= CONTENT_IDS && !is_fifo)) {
                        if (parse_other(name, json_string_value(value), is_fifo, c, error) < 0)
                                return -EINVAL;
                        continue;
                }
                if (parse_stored(i, json_string_value(value), values + i, error) < 0)
                        return -EINVAL;
                sqs_change_add(c, "%s=%" PRIu32, stored[i].key, values[i]);
                c->needs_encryption |= i == ENCRYPTION && values[i];
        }
        if (values[THROUGHPUT] && !values[ID_SCOPE])
                return sqs_error_set(error,
                                     "InvalidAttributeValue",
                                     "The FifoThroughputLimit perMessageGroupId needs the "
                                     "DeduplicationScope messageGroup.");
        sqs_change_add(c, MODIFIED "=%" PRId64, now_wall_ms() / 1000);
        return 0;
}

/* Returns whether applying @line would change @key, whose value is @value, or "" if it is not set. */
static bool line_changes(const char *line, const char *key, const char *value) {
        const size_t n = strcspn(line, "=");

        return n == strlen(key) && memcmp(line, key, n) == 0 &&
               !streq(line + n + (line[n] == '='), value);
}

const char *sqs_attributes_differ(const struct queue_info *info, const struct sqs_change *c) {
        static const char *const redrive_keys[] = { QUEUE_DEAD_TARGET,
                                                    QUEUE_MAX_RECEIVES,
                                                    ALLOW_KEY };
        char value[ALLOW_SIZE];

        for (size_t k = 0; k < json_array_size(c->lines); k++) {
                const char *line = json_string_value(json_array_get(c->lines, k));

                for (size_t i = 0; i < N_STORED; i++) {
                        (void) snprintf(value, sizeof(value), "%" PRIu32, value_of(info->text, i));
                        if (line_changes(line, stored[i].key, value))
                                return name_of(i);
                }
                for (size_t i = 0; i < ELEMENTSOF(redrive_keys); i++) {
                        (void) queue_config_string(
                                info->text, redrive_keys[i], value, sizeof(value));
                        if (line_changes(line, redrive_keys[i], value))
                                return streq(redrive_keys[i], ALLOW_KEY) ? ALLOW : REDRIVE;
                }
        }
        return c->retention_sec > 0 && c->retention_sec != retention_sec_of(info) ? RETENTION
                                                                                  : NULL;
}

/* ---- Reading ---- */

struct sqs_queue sqs_attributes_summary(const struct queue_info *info) {
        return (struct sqs_queue){
                .id = info->topic->partitions[0].id,
                .visibility_sec = value_of(info->text, VISIBILITY),
                .delay_sec = value_of(info->text, DELAY),
                .wait_sec = value_of(info->text, WAIT),
                .max_message_bytes = value_of(info->text, MESSAGE_SIZE),
                .retention_sec = retention_sec_of(info),
                .max_receive_count =
                        (uint32_t) queue_config_number(info->text, QUEUE_MAX_RECEIVES, 0),
                .is_created = queue_state_of(info->text) == QUEUE_CREATED,
                .is_fifo = sqs_is_fifo(info),
                .has_content_deduplication = value_of(info->text, CONTENT_IDS),
                .deduplicates_per_group = value_of(info->text, ID_SCOPE),
        };
}

static int put_number(json_t *object, const char *name, uint64_t value) {
        return json_object_set_new(object, name, json_sprintf("%" PRIu64, value));
}

json_t *sqs_attributes_json(const struct queue_info *info) {
        const uint64_t created = (uint64_t) info->topic->created_ms / 1000;
        json_auto_t *all = json_pack("{ss+}", "QueueArn", SQS_ARN_PREFIX, info->topic->name);
        char target[TOPIC_NAME_MAX + 1], allow[ALLOW_SIZE];
        int r;

        r = put_number(all, "CreatedTimestamp", created);
        r |= put_number(
                all, "LastModifiedTimestamp", queue_config_number(info->text, MODIFIED, created));
        for (size_t i = 0; i < N_STORED; i++)
                if (!stored[i].words[0])
                        r |= put_number(all, name_of(i), value_of(info->text, i));
                else if (i < CONTENT_IDS || sqs_is_fifo(info))
                        r |= json_object_set_new(
                                all,
                                name_of(i),
                                json_string(stored[i].words[value_of(info->text, i)]));
        if (sqs_is_fifo(info))
                r |= json_object_set_new(all, "FifoQueue", json_string("true"));
        if (retention_sec_of(info) > 0)
                r |= put_number(all, RETENTION, retention_sec_of(info));
        if (queue_config_string(info->text, QUEUE_DEAD_TARGET, target, sizeof(target)) &&
            topic_name_is_valid(target))
                r |= json_object_set_new(
                        all,
                        REDRIVE,
                        json_sprintf("{\"deadLetterTargetArn\":\"" SQS_ARN_PREFIX
                                     "%s\",\"maxReceiveCount\":%" PRIu64 "}",
                                     target,
                                     queue_config_number(info->text, QUEUE_MAX_RECEIVES, 0)));
        if (queue_config_string(info->text, ALLOW_KEY, allow, sizeof(allow)))
                r |= json_object_set_new(all, ALLOW, json_string(allow));
        return r == 0 ? TAKE_PTR(all) : NULL;
}

/* ---- Tags ---- */

/* Percent-encodes what a line cannot hold. Returns false if @s, which is UTF-8, has too many characters. */
static bool escape(const char *s, size_t n_max, char ret[static TAG_ESCAPED_SIZE]) {
        size_t n = 0;

        for (const uint8_t *p = (const uint8_t *) s; *p; p++) {
                n += (*p & 0xc0) != 0x80;
                if (n > n_max)
                        return false;
                if (*p < ' ' || *p > '~' || *p == '%' || *p == '=')
                        ret += snprintf(ret, 4, "%%%02x", *p);
                else
                        *ret++ = (char) *p;
        }
        *ret = '\0';
        return true;
}

/* Decodes up to the next "=" or newline, and returns where that is. */
static const char *unescape(const char *s, char ret[static TAG_ESCAPED_SIZE]) {
        const char *end = s + strcspn(s, "=\n");
        size_t n = 0;

        for (; s < end && n + 1 < TAG_ESCAPED_SIZE; s++)
                if (*s == '%' && end - s > 2) {
                        ret[n++] = (char) strtoul((char[]){ s[1], s[2], '\0' }, NULL, 16);
                        s += 2;
                } else
                        ret[n++] = *s;
        ret[n] = '\0';
        return end;
}

json_t *sqs_tags_json(const char *text) {
        char key[TAG_ESCAPED_SIZE], value[TAG_ESCAPED_SIZE];
        json_auto_t *tags = json_object();

        for (; text[0]; text = strchr(text, '\n') + 1) {
                const char *end;

                if (strncmp(text, QUEUE_TAG_PREFIX, strlen(QUEUE_TAG_PREFIX)) != 0)
                        continue;
                end = unescape(text + strlen(QUEUE_TAG_PREFIX), key);
                (void) unescape(end + (*end == '='), value);
                if (utf8_is_valid(key, strlen(key)) && utf8_is_valid(value, strlen(value)) &&
                    json_object_set_new(tags, key, json_string(value)) < 0)
                        return NULL;
        }
        return TAKE_PTR(tags);
}

static int escape_key(const char *key, char ret[static TAG_ESCAPED_SIZE], struct sqs_error *error) {
        if (key[0] && strncasecmp(key, "aws:", 4) != 0 && escape(key, TAG_KEY_CHARACTERS_MAX, ret))
                return 0;
        return sqs_error_set(
                error,
                "InvalidParameterValue",
                "A tag's key must have 1 to %u characters, and must not begin with aws:.",
                TAG_KEY_CHARACTERS_MAX);
}

int sqs_tags_parse(json_t *given, const char *text, struct sqs_change *c, struct sqs_error *error) {
        char escaped_key[TAG_ESCAPED_SIZE], escaped_value[TAG_ESCAPED_SIZE];
        json_auto_t *old = sqs_tags_json(text);
        size_t n = json_object_size(old);
        const char *key;
        json_t *value;

        c->lacks_memory |= !old;
        json_object_foreach(given, key, value) {
                if (escape_key(key, escaped_key, error) < 0)
                        return -EINVAL;
                if (!escape(json_string_value(value), TAG_VALUE_CHARACTERS_MAX, escaped_value))
                        return sqs_error_set(error,
                                             "InvalidParameterValue",
                                             "A tag's value can have at most %u characters.",
                                             TAG_VALUE_CHARACTERS_MAX);
                n += !json_object_get(old, key);
                if (n > TAGS_MAX)
                        return sqs_error_set(error,
                                             "InvalidParameterValue",
                                             "A queue can have at most %u tags.",
                                             TAGS_MAX);
                sqs_change_add(c, QUEUE_TAG_PREFIX "%s=%s", escaped_key, escaped_value);
        }
        return 0;
}

int sqs_tags_remove(json_t *keys, struct sqs_change *c, struct sqs_error *error) {
        char escaped[TAG_ESCAPED_SIZE];

        if (json_array_size(keys) > TAGS_MAX)
                return sqs_error_set(
                        error, "InvalidParameterValue", "Give at most %u keys.", TAGS_MAX);
        for (size_t i = 0; i < json_array_size(keys); i++) {
                if (escape_key(json_string_value(json_array_get(keys, i)), escaped, error) < 0)
                        return -EINVAL;
                sqs_change_add(c, QUEUE_TAG_PREFIX "%s", escaped);
        }
        return 0;
}
