/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/settings.h"

#include "base/alloc.h"
#include "base/crc32c.h"

static bool is_copied(uint32_t tag) {
        return !(topic_setting_def(tag)->flags & SETTING_NOT_MIRRORED);
}

static const char *configs_of(const struct source_topic *t) {
        return t && t->configs ? t->configs : "";
}

uint32_t settings_crc(const struct source_topic *t) {
        uint32_t crc = 0;

        for (uint32_t tag = 0; tag < TOPIC_SETTINGS; tag++)
                if (is_copied(tag))
                        crc = crc32c(crc, t->settings + tag, sizeof(t->settings[0]));
        return crc32c(crc, configs_of(t), strlen(configs_of(t))) ?: 1;
}

/* Whether a line of @text begins with @start, followed by @next. */
static bool has_line(const char *text, const char *start, char next) {
        const size_t n = strlen(start);

        for (const char *at = text; (at = strstr(at, start)); at++)
                if ((at == text || at[-1] == '\n') && at[n] == next)
                        return true;
        return false;
}

static Drmq__Proto__TopicSetting *add(struct settings_change *c) {
        drmq__proto__topic_setting__init(c->all + c->n);
        c->pointers[c->n] = c->all + c->n;
        return c->all + c->n++;
}

int settings_change_init(struct settings_change *c,
                         const struct source_topic *source,
                         const struct source_topic *target,
                         bool with_all) {
        const char *wanted = configs_of(source), *present = configs_of(target);
        size_t n_max = TOPIC_SETTINGS + 2;
        bool has_settings;
        char *rest;

        *c = (struct settings_change){ .text = mem_asprintf("%s%s", present, wanted) };
        for (const char *at = c->text; at && *at; at++)
                n_max += *at == '\n';
        c->all = new (Drmq__Proto__TopicSetting, n_max);
        c->pointers = new (Drmq__Proto__TopicSetting *, n_max);
        if (!c->text || !c->all || !c->pointers)
                return -ENOMEM;

        for (uint32_t tag = 0; tag < TOPIC_SETTINGS; tag++)
                if ((with_all || is_copied(tag)) &&
                    source->settings[tag] != (target ? target->settings[tag] : 0)) {
                        Drmq__Proto__TopicSetting *s = add(c);

                        s->tag = tag;
                        s->value = source->settings[tag];
                }
        /* A changed setting makes the broker forget configs, so all are sent again after it. */
        has_settings = c->n > 0;
        for (char *line = strtok_r(c->text, "\n", &rest); line;
             line = strtok_r(NULL, "\n", &rest)) {
                const bool is_present = line < c->text + strlen(present);

                if (is_present)
                        line[strcspn(line, "=")] = '\0'; /* a name alone removes the config */
                if (is_present ? !has_line(wanted, line, '=')
                               : has_settings || !has_line(present, line, '\n'))
                        add(c)->config = line;
        }
        return 0;
}

void settings_change_done(struct settings_change *c) {
        mem_free(c->all);
        mem_free((void *) c->pointers);
        mem_free(c->text);
}
