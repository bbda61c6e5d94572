/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/topics/topic-settings.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "base/text/parse.h"
#include "cli/setting-option.h"
#include "state/topics/policy.h"

int topic_settings_parse(struct topic_settings *s,
                         const struct options *o,
                         enum drmq_setting key,
                         const char *value) {
        const struct setting_def *d = topic_setting_def(key);
        unsigned choice = 0;
        uint64_t v = 0;
        size_t i = 0;
        int r;

        if (word_is(value, "default"))
                r = 0;
        else if (d->type == SETTING_SIZE)
                r = options_size(o, value, d->min, d->max, &v);
        else if (d->type == SETTING_COUNT)
                r = options_uint(o, value, d->min, d->max, &v);
        else if (d->type == SETTING_CHOICE) {
                r = options_choice(o, value, d->choices, &choice);
                v = choice;
        } else
                r = setting_parse_age(o, d, value, &v);
        if (r < 0)
                return r;

        while (i < s->n && s->items[i].key != key)
                i++;
        s->items[i] = (struct drmq_topic_setting){ key, v };
        s->n = MAX(s->n, i + 1);
        return 0;
}

const char *topic_settings_conflict(const struct topic_settings *s, bool is_new) {
        static char text[SETTING_TEXT_MAX];
        uint64_t values[TOPIC_SETTINGS] = { 0 };
        bool knows_cleanup = is_new;

        for (size_t i = 0; i < s->n; i++) {
                values[s->items[i].key] = s->items[i].value;
                knows_cleanup |= s->items[i].key == DRMQ_SETTING_CLEANUP;
        }
        if (values[DRMQ_SETTING_MIN_COMPACTION_LAG_MS] >
            (values[DRMQ_SETTING_MAX_COMPACTION_LAG_MS] ?: UINT64_MAX))
                return "--min-compaction-lag exceeds --max-compaction-lag";
        if (values[DRMQ_SETTING_TIMESTAMPS] == DRMQ_TIMESTAMPS_APPEND &&
            (values[DRMQ_SETTING_TIMESTAMP_BEFORE_MS] > 0 ||
             values[DRMQ_SETTING_TIMESTAMP_AFTER_MS] > 0))
                return "--timestamp-before and --timestamp-after cannot be used with --timestamps append";
        if (!knows_cleanup || values[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT)
                return NULL;
        SETTING_FOREACH(d, topic_setting_defs)
                if ((d->flags & SETTING_COMPACTION) && values[d->key] > 0) {
                        (void) snprintf(
                                text, sizeof(text), "--%s needs --cleanup compact", d->name);
                        return text;
                }
        return NULL;
}

size_t
topic_settings_columns(const struct output_column *columns, size_t n, struct output_column *ret) {
        struct output_column *next = ret;

        for (size_t i = 0; i < n; i++) {
                *next++ = columns[i];
                if (!streq(columns[i].name ?: "", "policy"))
                        continue;
                SETTING_FOREACH(d, topic_setting_defs) {
                        if (d->second_json)
                                *next++ = (struct output_column){ NULL,
                                                                  d->second_json,
                                                                  OUTPUT_YES_NO };
                        *next++ = (struct output_column){
                                NULL, d->json, d->choices ? OUTPUT_TEXT : OUTPUT_NUMBER
                        };
                }
        }
        return (size_t) (next - ret);
}

static uint64_t shown_value(const struct drmq_topic_usage *u, const struct setting_def *d) {
        const uint64_t v = drmq_topic_usage_setting(u, d->key);

        if (d->key != DRMQ_SETTING_TOMBSTONE_MS)
                return v;
        return u->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT
                       ? v ?: TOMBSTONE_RETENTION_MS_DEFAULT
                       : 0;
}

static const char *
format_value(char dest[static FORMAT_MAX], const struct setting_def *d, uint64_t v) {
        if (d->type == SETTING_CHOICE)
                return setting_choice(d, v);
        if (d->type == SETTING_SIZE)
                return format_bytes(dest, v);
        if (d->type == SETTING_DURATION)
                return v >= USEC_INFINITY / USEC_PER_MSEC
                               ? "forever"
                               : format_duration(dest, v * USEC_PER_MSEC);
        (void) snprintf(dest, FORMAT_MAX, "%" PRIu64, v);
        return dest;
}

void topic_settings_output(struct output *o, const struct drmq_topic_usage *u) {
        char text[TOPIC_SETTINGS * SETTING_TEXT_MAX] = "", value[FORMAT_MAX];

        SETTING_FOREACH(d, topic_setting_defs)
                if (shown_value(u, d) > 0)
                        (void) snprintf(text + strlen(text),
                                        SETTING_TEXT_MAX,
                                        ", %s=%s",
                                        d->name,
                                        format_value(value, d, shown_value(u, d)));
        output_text(o, text[0] ? text + strlen(", ") : "default");

        SETTING_FOREACH(d, topic_setting_defs) {
                const uint64_t v = shown_value(u, d);
                const bool is_flagged = d->second_json && v == DRMQ_RETENTION_FOREVER;

                if (d->second_json)
                        output_number(o, is_flagged);
                if (d->choices)
                        output_text(o, setting_choice(d, v));
                else if (v > 0 && !is_flagged)
                        output_number(o, v);
                else
                        output_none(o);
        }
}
