/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/topic-configs.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/settings.h"
#include "base/text/parse.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topic-policy.h"

#define REMOTE_ENABLE "remote.storage.enable"

const char *kafka_config_number(struct kafka_call *call, int64_t value) {
        char text[CONFIG_NUMBER_BYTES];

        (void) snprintf(text, sizeof(text), "%" PRId64, value);
        return arena_string(&call->arena, text, strlen(text));
}

static int64_t log_retention_ms(const struct kafka_call *call) {
        const usec_t usec = call->broker->shard_config.retention.max_age_usec;

        return usec > 0 ? (int64_t) (usec / USEC_PER_MSEC) : -1;
}

static int64_t quorum(const struct kafka_call *call, const struct topic *t) {
        return kafka_replication_factor(call, t) / 2 + 1;
}

/* ---- From settings to configs ---- */

/* Returns the value of a config that a Kafka client or a native one has set, or NULL. */
static const char *current_value(const struct topic_policy *tp,
                                 const char *name,
                                 char buffer[static CONFIG_TEXT_MAX + 1]) {
        if (config_get(tp->configs, name, buffer))
                return buffer;
        if (streq(name, REMOTE_ENABLE))
                return tp->policy.values[POLICY_LOCAL_RETENTION_MS] > 0 ? "true" : NULL;
        /* config_derive_policy() gives these cleanup policies a retention that nobody has set. */
        if (streq(name, "retention.ms") &&
            tp->policy.values[POLICY_RETENTION_MS] == RETENTION_FOREVER &&
            config_get(tp->configs, "cleanup.policy", buffer) &&
            (!buffer[0] || config_has_word(buffer, "compact")))
                return NULL;
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++)
                if (streq(name, policy_config_name(tag)))
                        return config_of_setting(&tp->policy, tag, buffer);
        return NULL;
}

/* Returns NULL if the config has no default, and so is listed only if it is set. */
static const char *default_value(const struct kafka_call *call,
                                 const struct topic *t,
                                 const struct policy *p,
                                 const struct config_def *def,
                                 char buffer[static CONFIG_NUMBER_BYTES]) {
        int64_t number;

        if (def->fallback)
                return def->fallback;
        if (streq(def->name, "retention.ms"))
                number = policy_is_set(p) ? -1 : log_retention_ms(call);
        else if (streq(def->name, "max.message.bytes"))
                number = (int64_t) call->broker->batch_bytes_max;
        else if (streq(def->name, "min.insync.replicas"))
                number = quorum(call, t);
        else
                return NULL;
        (void) snprintf(buffer, CONFIG_NUMBER_BYTES, "%" PRId64, number);
        return buffer;
}

int kafka_describe_topic_configs(struct kafka_call *call,
                                 const struct topic *t,
                                 const struct topic_policy *policy,
                                 struct kafka_config **ret,
                                 size_t *ret_n) {
        struct kafka_config *all = kafka_new(call, struct kafka_config, n_config_defs);
        char buffer[CONFIG_TEXT_MAX + 1];
        size_t n = 0;

        if (!all)
                return -ENOMEM;
        for (const struct config_def *def = config_defs; def < config_defs + n_config_defs; def++) {
                const char *own = current_value(policy, def->name, buffer);
                const char *value = own ?: default_value(call, t, &policy->policy, def, buffer);

                if (!value)
                        continue;
                all[n] = (struct kafka_config){
                        .name = def->name,
                        .value = value == buffer ? arena_string(&call->arena, value, strlen(value))
                                                 : value,
                        .type = def->type,
                        .source = own ? KAFKA_SOURCE_TOPIC : KAFKA_SOURCE_DEFAULT,
                        .is_default = !own,
                };
                if (!all[n++].value)
                        return -ENOMEM;
        }
        *ret = all;
        *ret_n = n;
        return 0;
}

/* ---- From configs to settings ---- */

/* This and the following functions return why the config is rejected, or NULL. */
static const char *set_config(char *configs, const char *name, const char *value) {
        char line[2 * CONFIG_TEXT_MAX];
        int r;

        (void) snprintf(line, sizeof(line), "%s%s%s", name, value ? "=" : "", value ?: "");
        r = config_text_change(configs, line);
        return r == -E2BIG ? "the configs of a topic may have 4096 bytes in all"
               : r < 0     ? "use printable ASCII characters"
                           : NULL;
}

/* Replaces the items in @value with the list that results from appending or subtracting them. */
static const char *
combine_lists(const char *configs, const struct config_def *def, int8_t operation, char *value) {
        char old[CONFIG_TEXT_MAX + 1], given[CONFIG_TEXT_MAX + 1];
        const char *list = config_get(configs, def->name, old) ?: def->fallback;
        bool fits = true;
        size_t n;

        memcpy(given, value, strlen(value) + 1);
        value[0] = '\0';
        for (const char *item; (item = config_list_next(&list, &n));)
                if (operation == KAFKA_CONFIG_APPEND || !config_list_has(given, item, n))
                        fits = fits && config_list_add(value, item, n);
        list = operation == KAFKA_CONFIG_APPEND ? given : "";
        for (const char *item; (item = config_list_next(&list, &n));)
                fits = fits && config_list_add(value, item, n);
        return fits ? NULL : "the list is too long";
}

static const char *check_support(const struct kafka_call *call,
                                 const struct topic *t,
                                 const struct config_def *def,
                                 const char *value) {
        int64_t number;

        if (def->only && !streq(value, def->only))
                return "DRMQ supports only the default value";
        if (streq(def->name, "cleanup.policy") && config_has_word(value, "acked") &&
            !streq(value, "acked"))
                return "acked cannot be combined with another policy";
        if (streq(def->name, "min.insync.replicas") && parse_int64(value, &number) >= 0 &&
            number > quorum(call, t))
                return "a write waits for a majority of the replicas, and not for more";
        return NULL;
}

static void apply_config(struct kafka_call *call,
                         struct kafka_item *item,
                         const struct topic *t,
                         const struct kafka_config *c,
                         char *configs) {
        const struct config_def *def = config_def_find(c->name);
        const bool is_list_change = c->operation >= KAFKA_CONFIG_APPEND;
        char value[CONFIG_TEXT_MAX + 1], expected[128];
        const char *problem;

        if (c->operation < KAFKA_CONFIG_SET || c->operation > KAFKA_CONFIG_SUBTRACT)
                problem = "the operation is unknown";
        else if (!def)
                problem = "there is no such topic config";
        else if (is_list_change && def->type != KAFKA_CONFIG_LIST)
                problem = "it is not a list";
        else if (c->operation == KAFKA_CONFIG_DELETE || (!c->value && !is_list_change))
                problem = set_config(configs, c->name, /* value= */ NULL);
        else if (!config_normalize(def, c->value ?: "", value))
                problem = config_expected(def, expected, sizeof(expected));
        else {
                problem = is_list_change ? combine_lists(configs, def, c->operation, value) : NULL;
                problem = problem ?: check_support(call, t, def, value);
                problem = problem ?: set_config(configs, c->name, value);
        }
        if (problem)
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_CONFIG,
                                "Cannot set %.100s to \"%.100s\": %s",
                                c->name,
                                c->value ?: "",
                                problem);
}

static bool is_enabled(const char *configs, const char *name) {
        char buffer[CONFIG_TEXT_MAX + 1];

        return streq(config_get(configs, name, buffer) ?: "", "true");
}

/* These configs have no effect in Kafka either, unless remote storage is or was enabled. @t may be NULL. */
static const char *check_remote_storage(const struct topic *t, const char *configs) {
        char buffer[CONFIG_TEXT_MAX + 1];

        if (is_enabled(configs, "remote.log.delete.on.disable") &&
            (is_enabled(configs, REMOTE_ENABLE) || (t && t->policy.was_tiered)))
                return "remote.log.delete.on.disable is not supported; uploaded messages stay until "
                       "retention, DeleteRecords or the topic's deletion removes them";
        if (!is_enabled(configs, REMOTE_ENABLE))
                return NULL;
        if ((config_get(configs, "local.retention.bytes", buffer) ?: "-")[0] != '-')
                return "local.retention.bytes is not supported; use local.retention.ms";
        return is_enabled(configs, "remote.log.copy.disable")
                       ? "remote.log.copy.disable is not supported; set " REMOTE_ENABLE
                         " to false, which keeps the uploaded messages readable"
                       : NULL;
}

static Drmq__Proto__TopicSetting *add_setting(struct kafka_call *call,
                                              struct kafka_topic_change *change) {
        Drmq__Proto__TopicSetting *s = kafka_new(call, Drmq__Proto__TopicSetting, 1);

        if (!s)
                return NULL;
        drmq__proto__topic_setting__init(s);
        return change->settings[change->n_settings++] = s;
}

static int add_config(struct kafka_call *call,
                      struct kafka_topic_change *change,
                      const char *name,
                      const char *value) {
        const size_t size = strlen(name) + strlen(value ?: "") + 2;
        Drmq__Proto__TopicSetting *s = add_setting(call, change);

        if (!s)
                return -ENOMEM;
        s->config = kafka_new(call, char, size);
        if (!s->config)
                return -ENOMEM;
        (void) snprintf(s->config, size, "%s%s%s", name, value ? "=" : "", value ?: "");
        return 0;
}

/* Lists only the differences, so that concurrent changes to other configs are not undone. */
static int list_changes(struct kafka_call *call,
                        const struct topic *t,
                        const struct topic_draft *to,
                        struct kafka_topic_change *ret) {
        char a[CONFIG_TEXT_MAX + 1], b[CONFIG_TEXT_MAX + 1];
        struct topic_draft from;

        topic_draft_init(&from, t);
        ret->settings =
                kafka_new(call, Drmq__Proto__TopicSetting *, _POLICY_SETTING_MAX + n_config_defs);
        if (!ret->settings)
                return -ENOMEM;
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++) {
                Drmq__Proto__TopicSetting *s;

                if (from.policy.values[tag] == to->policy.values[tag])
                        continue;
                s = add_setting(call, ret);
                if (!s)
                        return -ENOMEM;
                s->tag = tag;
                s->value = to->policy.values[tag];
                config_text_forget(from.configs, tag);
        }
        for (size_t i = 0; i < n_config_defs; i++) {
                const char *name = config_defs[i].name;
                const char *was = config_get(from.configs, name, a),
                           *is = config_get(to->configs, name, b);

                if ((was && is ? !streq(was, is) : was != is) &&
                    add_config(call, ret, name, is) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* Any change derives all settings again, which would put a disputed rule of deletion into effect. */
static const char *
check_repair(const struct topic *t, const struct kafka_config *configs, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (streq(configs[i].name, "cleanup.policy") &&
                    configs[i].operation == KAFKA_CONFIG_SET)
                        return NULL;
        return settings_concern_deletion(topic_disputed_settings(t))
                       ? "the topic's configs disagree with its settings; check its retention, and set cleanup.policy"
                       : NULL;
}

int kafka_change_topic_configs(struct kafka_call *call,
                               struct kafka_item *item,
                               const struct topic *t,
                               const struct kafka_config *configs,
                               size_t n,
                               bool is_incremental,
                               struct kafka_topic_change *ret) {
        char buffer[CONFIG_TEXT_MAX + 1];
        const char *problem = t && is_incremental ? check_repair(t, configs, n) : NULL;
        struct topic_draft d;

        *ret = (struct kafka_topic_change){};
        topic_draft_init(&d, is_incremental ? t : NULL);
        /* Add the settings that native clients have made. */
        for (enum policy_setting tag = 0; t && is_incremental && tag < _POLICY_SETTING_MAX; tag++) {
                const char *name = policy_config_name(tag);

                problem = problem
                                  ?: set_config(d.configs,
                                                name,
                                                current_value(&t->policy, name, buffer));
        }
        if (t && is_incremental && !problem)
                problem = set_config(
                        d.configs, REMOTE_ENABLE, current_value(&t->policy, REMOTE_ENABLE, buffer));
        for (size_t i = 0; i < n && item->error == KAFKA_NONE; i++)
                apply_config(call, item, t, configs + i, d.configs);
        problem = problem ?: check_remote_storage(t, d.configs);
        if (config_setting(d.configs, POLICY_MIN_LAG_MS) >
            (config_setting(d.configs, POLICY_MAX_LAG_MS) ?: UINT64_MAX))
                problem = "min.compaction.lag.ms exceeds max.compaction.lag.ms";

        config_derive_policy(d.configs, &d.policy);
        /* The bucket is checked later, but not for a request that only validates. */
        if (policy_is_tiered(&d.policy) && !call->broker->io->bucket)
                problem = REMOTE_ENABLE " needs cold.url in the configuration of each node";
        if (list_changes(call, t, &d, ret) < 0)
                return -ENOMEM;

        topic_draft_init(&d, t);
        problem = problem ?: policy_change(&d, ret->settings, ret->n_settings);
        if (problem)
                kafka_item_fail(
                        call, item, KAFKA_INVALID_CONFIG, "Cannot set the configs: %s", problem);

        ret->result.policy = d.policy;
        ret->result.configs = (char *) arena_string(&call->arena, d.configs, strlen(d.configs));
        return ret->result.configs ? 0 : -ENOMEM;
}
