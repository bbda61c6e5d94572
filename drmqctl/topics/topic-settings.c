/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/topics/topic-settings.h"

#include <stdio.h>

#include "base/text/format.h"
#include "base/text/parse.h"
#include "state/topics/policy.h"

static const char *const cleanup_names[] = { "delete", "compact", "acked", NULL };
static const char *const timestamps_names[] = { "create", "append", NULL };

/* The settings that are shown only if they are set, in the order of their columns. */
static const struct {
        enum drmq_setting key;
        const char *option;
} limits[] = {
        { DRMQ_SETTING_MIN_COMPACTION_LAG_MS, "min-compaction-lag" },
        { DRMQ_SETTING_MAX_COMPACTION_LAG_MS, "max-compaction-lag" },
        { DRMQ_SETTING_MAX_MESSAGE_BYTES, "max-message-bytes" },
        { DRMQ_SETTING_TIMESTAMP_BEFORE_MS, "timestamp-before" },
        { DRMQ_SETTING_TIMESTAMP_AFTER_MS, "timestamp-after" },
        { DRMQ_SETTING_LOCAL_RETENTION_MS, "local-retention" },
};

static int
parse_age(const struct options *o, enum drmq_setting key, const char *value, uint64_t *ret) {
        const bool is_retention =
                key == DRMQ_SETTING_RETENTION_MS || key == DRMQ_SETTING_LOCAL_RETENTION_MS;
        usec_t usec;

        if (word_is(value, "forever") && is_retention) {
                *ret = DRMQ_RETENTION_FOREVER;
                return 0;
        }
        /* A bare number could be meant as days or milliseconds, and the wrong guess deletes messages. */
        if (parse_duration(value, &usec) < 0 || duration_lacks_unit(value) || usec < USEC_PER_SEC)
                return options_error(
                        o,
                        "Option --%s: '%s' is not a duration of at least 1s with a unit "
                        "(such as 12h or 7d)%s or default",
                        o->current->name,
                        value,
                        is_retention ? ", forever" : "");
        *ret = usec / USEC_PER_MSEC;
        return 0;
}

int topic_settings_parse(struct topic_settings *s,
                         const struct options *o,
                         enum drmq_setting key,
                         const char *value) {
        unsigned choice = 0;
        uint64_t v = 0;
        size_t i = 0;
        int r;

        if (word_is(value, "default"))
                r = 0;
        else if (key == DRMQ_SETTING_RETENTION_BYTES)
                r = options_size(o, value, 1024, INT64_MAX, &v);
        else if (key == DRMQ_SETTING_MAX_MESSAGE_BYTES)
                r = options_size(o, value, 100, INT32_MAX, &v);
        else if (key == DRMQ_SETTING_CLEANUP || key == DRMQ_SETTING_TIMESTAMPS) {
                r = options_choice(o,
                                   value,
                                   key == DRMQ_SETTING_CLEANUP ? cleanup_names : timestamps_names,
                                   &choice);
                v = choice;
        } else
                r = parse_age(o, key, value, &v);
        if (r < 0)
                return r;

        while (i < s->n && s->items[i].key != key)
                i++;
        s->items[i] = (struct drmq_topic_setting){ key, v };
        s->n = MAX(s->n, i + 1);
        return 0;
}

const char *topic_settings_conflict(const struct topic_settings *s, bool is_new) {
        uint64_t values[DRMQ_SETTINGS_MAX] = { 0 };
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
        if (values[DRMQ_SETTING_MIN_COMPACTION_LAG_MS] > 0 ||
            values[DRMQ_SETTING_MAX_COMPACTION_LAG_MS] > 0)
                return "a compaction lag needs --cleanup compact";
        return values[DRMQ_SETTING_TOMBSTONE_MS] > 0
                       ? "--tombstone-retention needs --cleanup compact"
                       : NULL;
}

static void append(char *text, size_t size, const char *name, const char *value) {
        const size_t n = strlen(text);

        (void) snprintf(text + n, size - n, "%s%s=%s", n > 0 ? ", " : "", name, value);
}

static const char *format_ms(char dest[static FORMAT_MAX], uint64_t ms) {
        return ms >= USEC_INFINITY / USEC_PER_MSEC ? "forever"
                                                   : format_duration(dest, ms * USEC_PER_MSEC);
}

static void output_if_set(struct output *o, uint64_t value) {
        if (value > 0)
                output_number(o, value);
        else
                output_none(o);
}

void topic_settings_output(struct output *o, const uint64_t settings[static DRMQ_SETTINGS_MAX]) {
        const uint64_t cleanup = settings[DRMQ_SETTING_CLEANUP],
                       retention_ms = settings[DRMQ_SETTING_RETENTION_MS],
                       n_bytes = settings[DRMQ_SETTING_RETENTION_BYTES];
        const uint64_t tombstone_ms =
                cleanup != DRMQ_CLEANUP_COMPACT
                        ? 0
                        : settings[DRMQ_SETTING_TOMBSTONE_MS] ?: TOMBSTONE_RETENTION_MS_DEFAULT;
        const char *name = cleanup <= DRMQ_CLEANUP_ACKED ? cleanup_names[cleanup] : "unknown";
        const char *timestamps = timestamps_names[settings[DRMQ_SETTING_TIMESTAMPS] != 0];
        char text[DRMQ_SETTINGS_MAX * (FORMAT_MAX + 24)] = "", value[FORMAT_MAX];

        if (cleanup != DRMQ_CLEANUP_DELETE)
                append(text, sizeof(text), "cleanup", name);
        if (retention_ms > 0)
                append(text, sizeof(text), "retention", format_ms(value, retention_ms));
        if (n_bytes > 0)
                append(text, sizeof(text), "retention-bytes", format_bytes(value, n_bytes));
        if (tombstone_ms > 0)
                append(text, sizeof(text), "tombstone-retention", format_ms(value, tombstone_ms));
        if (settings[DRMQ_SETTING_TIMESTAMPS] != 0)
                append(text, sizeof(text), "timestamps", timestamps);
        for (size_t i = 0; i < ELEMENTSOF(limits); i++) {
                const uint64_t n = settings[limits[i].key];

                if (n > 0)
                        append(text,
                               sizeof(text),
                               limits[i].option,
                               limits[i].key == DRMQ_SETTING_MAX_MESSAGE_BYTES
                                       ? format_bytes(value, n)
                                       : format_ms(value, n));
        }

        output_text(o, text[0] ? text : "default");
        output_text(o, name);
        output_number(o, retention_ms == DRMQ_RETENTION_FOREVER);
        output_if_set(o, retention_ms == DRMQ_RETENTION_FOREVER ? 0 : retention_ms);
        output_if_set(o, n_bytes);
        output_if_set(o, tombstone_ms);
        output_text(o, timestamps);
        for (size_t i = 0; i < ELEMENTSOF(limits); i++)
                output_if_set(o, settings[limits[i].key]);
}
