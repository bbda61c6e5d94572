/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The options of drmqctl that change topic settings, and how settings are shown. */

#include "cli/options.h"
#include "cli/output.h"
#include "drmq.h"

struct topic_settings {
        struct drmq_topic_setting items[DRMQ_SETTINGS_MAX];
        size_t n;
};

/* Parses the value of the current option. Return: 0; -EINVAL, logged. */
int topic_settings_parse(struct topic_settings *s,
                         const struct options *o,
                         enum drmq_setting key,
                         const char *value);
/* Returns why no topic can have these settings, or NULL. With @is_new, the missing ones are not set. */
const char *topic_settings_conflict(const struct topic_settings *s, bool is_new);

/* The columns that topic_settings_output() fills. */
/* clang-format off */
#define TOPIC_SETTINGS_COLUMNS(title)                                                              \
        { title, "policy", OUTPUT_TEXT },                                                          \
        { NULL, "cleanup", OUTPUT_TEXT },                                                          \
        { NULL, "retention_forever", OUTPUT_YES_NO },                                              \
        { NULL, "retention_ms", OUTPUT_NUMBER },                                                   \
        { NULL, "retention_bytes", OUTPUT_NUMBER },                                                \
        { NULL, "tombstone_retention_ms", OUTPUT_NUMBER },                                         \
        { NULL, "timestamps", OUTPUT_TEXT },                                                       \
        { NULL, "min_compaction_lag_ms", OUTPUT_NUMBER },                                          \
        { NULL, "max_compaction_lag_ms", OUTPUT_NUMBER },                                          \
        { NULL, "max_message_bytes", OUTPUT_NUMBER },                                              \
        { NULL, "timestamp_before_ms", OUTPUT_NUMBER },                                            \
        { NULL, "timestamp_after_ms", OUTPUT_NUMBER },                                             \
        { NULL, "local_retention_ms", OUTPUT_NUMBER }
/* clang-format on */
void topic_settings_output(struct output *o, const uint64_t settings[static DRMQ_SETTINGS_MAX]);
