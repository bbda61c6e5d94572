/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The options of drmqctl that change topic settings, and how settings are shown. */

#include "base/settings.h"
#include "cli/options.h"
#include "cli/output.h"
#include "drmq.h"

struct topic_settings {
        struct drmq_topic_setting items[TOPIC_SETTINGS];
        size_t n;
};

/* Parses the value of the current option. Return: 0; -EINVAL, logged. */
int topic_settings_parse(struct topic_settings *s,
                         const struct options *o,
                         enum drmq_setting key,
                         const char *value);
/* Returns why no topic can have these settings, or NULL. With @is_new, the missing ones are not set. */
const char *topic_settings_conflict(const struct topic_settings *s, bool is_new);

/* Copies @n columns to @ret, and inserts those of the settings after "policy". Returns the new number. */
#define TOPIC_SETTINGS_COLUMNS_MAX (TOPIC_SETTINGS + TOPIC_SETTINGS)
size_t
topic_settings_columns(const struct output_column *columns, size_t n, struct output_column *ret);
/* Fills "policy" and those columns. */
void topic_settings_output(struct output *o, const struct drmq_topic_usage *u);

/* Waits until the topic has its declared group, and warns if another group decides its jobs. */
void await_declaration(drmq_client *c, const char *name, const char *group);
