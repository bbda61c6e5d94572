/* SPDX-License-Identifier: Apache-2.0 */
/* Translates the configs of a Kafka topic. The effective values give the settings, so that a broker's default, such
 * as its retention, carries over. Only the topic's own configs are stored as text. */
#include <stdio.h>

#include "base/alloc.h"
#include "drmq-mirror/kafka/client.h"
#include "state/topics/topic-config-table.h"

static bool is_setting(const char *name) {
        for (enum policy_setting tag = 0; tag < _POLICY_SETTING_MAX; tag++)
                if (streq(name, policy_config_name(tag)))
                        return true;
        return false;
}

static bool add_config(char *configs, const struct wire_config *c) {
        const struct config_def *def = config_def_find(c->name);
        char value[CONFIG_TEXT_MAX + 1], line[2 * CONFIG_TEXT_MAX];

        /* Throttles name Kafka's brokers. */
        if (!def || !config_normalize(def, c->value, value) ||
            (def->only && !streq(value, def->only)) || (strstr(c->name, ".throttled.") && value[0]))
                return false;
        /* Whether the target has cold storage is the user's decision. */
        if (strncmp(c->name, "remote.", strlen("remote.")) == 0 ||
            strncmp(c->name, "local.", strlen("local.")) == 0)
                return streq(value, def->fallback ?: "");
        /* A write always waits for a majority. */
        if (streq(c->name, "min.insync.replicas"))
                return streq(value, "1") || streq(value, "2");
        (void) snprintf(line, sizeof(line), "%s=%s", def->name, value);
        return config_text_change(configs, line) >= 0;
}

static bool set_text(char **to, const char *text) {
        mem_free(*to);
        *to = text[0] ? mem_strdup(text) : NULL;
        return *to || !text[0];
}

int settings_map(struct source_topic *t, const struct wire_config *configs, size_t n) {
        char effective[CONFIG_ALL_MAX + 1] = "", own[CONFIG_ALL_MAX + 1] = "",
                                        ignored[SOURCE_TEXT_MAX] = "";
        struct policy policy;

        for (size_t i = 0; i < n; i++) {
                const struct wire_config *c = configs + i;
                const size_t used = strlen(ignored);

                if (c->value && ((is_setting(c->name) && !add_config(effective, c)) ||
                                 (c->source == WIRE_CONFIG_OF_TOPIC && !add_config(own, c))))
                        (void) snprintf(ignored + used,
                                        sizeof(ignored) - used,
                                        "%s%s=%.40s",
                                        used > 0 ? ", " : "",
                                        c->name,
                                        c->value);
        }
        config_derive_policy(effective, &policy);
        memcpy(t->settings, policy.values, sizeof(policy.values));
        return set_text(&t->configs, own) && set_text(&t->ignored, ignored) ? 0 : -ENOMEM;
}
